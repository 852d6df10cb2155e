package outage

import (
	"errors"
	"strings"
	"sync/atomic"

	"peregrine/internal/testworld/simfs"
	"peregrine/internal/vfs"
)

// Err is the error of a refused read. It says nothing about the file.
var Err = errors.New("the disk is out of order for a while")

// A Disk is a disk in memory. Any goroutine may use it.
type Disk struct {
	vfs.FS
	// Down makes each read and each mapping of a block's file fail. Writes go on.
	Down atomic.Bool
	// Refused counts these calls.
	Refused atomic.Int64
}

// New returns an empty disk that is up.
func New() *Disk {
	d := &Disk{}
	d.FS = simfs.NewFaulty(simfs.NewMem(), func(c simfs.Call) simfs.Fault {
		if d.Down.Load() && (c.Op == simfs.OpRead || c.Op == simfs.OpMap) && strings.HasSuffix(c.Name, ".blk") {
			d.Refused.Add(1)
			return simfs.Fault{Err: Err}
		}
		return simfs.Fault{}
	})
	return d
}

package outage

import (
	"errors"
	"strings"
	"sync/atomic"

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
	d.FS = vfs.NewFaulty(vfs.NewMem(), func(c vfs.Call) vfs.Fault {
		if d.Down.Load() && (c.Op == vfs.OpRead || c.Op == vfs.OpMap) && strings.HasSuffix(c.Name, ".blk") {
			d.Refused.Add(1)
			return vfs.Fault{Err: Err}
		}
		return vfs.Fault{}
	})
	return d
}

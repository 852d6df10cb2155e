package node

import (
	"strings"
	"time"

	"peregrine/internal/testworld/simfs"
)

// volume adds the delays of ext4 on a network disk. Each write takes Settings.WriteTime, and many can be in flight. A sync takes two
// more writes if it has to commit the journal: after a write to space that was never written, and for a directory.
type volume struct {
	files map[string]volumeFile
}

type volumeFile struct {
	written int64 // end of the written space
	grown   bool  // since the last sync
}

const journalWrites = 2

// writesOf returns the number of writes in a row that a call takes.
func (v *volume) writesOf(c simfs.Call) int {
	if v.files == nil {
		v.files = map[string]volumeFile{}
	}
	name := strings.TrimSuffix(c.Name, ".new") // a segment keeps its space when it gets its name
	f := v.files[name]
	n := writes(c)
	if n > 0 && c.Off+c.Len > f.written {
		f = volumeFile{written: c.Off + c.Len, grown: true}
	}
	if c.Op == simfs.OpSyncDir || (c.Op.Syncs() && f.grown) {
		n += journalWrites
		f.grown = false
	}
	v.files[name] = f
	return n
}

// awaitVolume lets a call wait for the writes of a cloud volume, if the disk is one and the caller may be suspended.
func (d *disk) awaitVolume(c simfs.Call) {
	n := d.node
	if n.settings.WriteTime == 0 {
		return
	}
	if count := d.volume.writesOf(c); count > 0 && n.s.MayBlock() {
		n.s.Sleep(time.Duration(count) * n.settings.WriteTime)
	}
}

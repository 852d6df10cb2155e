package node

import (
	"fmt"
	"path"
	"strings"
	"time"

	"peregrine/internal/base/machine"
	"peregrine/internal/testworld/sim/virtual"
	"peregrine/internal/testworld/simfs"
	"peregrine/internal/vfs"
	"peregrine/jetstream/engine"
)

// disk is the disk of a node. It outlives processes.
type disk struct {
	node      *Node
	random    virtual.Random
	devices   virtual.Random // draws the size of sectors for each process
	mem       *simfs.Mem
	foreign   int64 // bytes that another program has taken
	slowUntil int64
	heldUntil int64    // calls wait until then
	device    resource // makes work wait for earlier work
	lastRead  simfs.Call
	volume    volume // simulates the write time of a cloud volume

	endAt  Trigger
	ending Ending
	failAt Trigger
	failed func()
	// shutDown means that the sync of a directory has failed. A file system with a journal then needs
	// to be mounted again, so the end of the process is a power cut.
	shutDown bool
}

func newDisk(n *Node) *disk {
	return &disk{node: n, random: n.s.Random(n.name + " disk"), devices: n.s.Random(n.name + " device"), mem: simfs.NewMem()}
}

// mounted is the disk as one process sees it.
type mounted struct {
	vfs.FS
	disk *disk
}

// mount returns the file system for a process. It is dead after replace.
func (d *disk) mount(p *process) vfs.FS {
	mem := d.mem
	mem.SetSector(virtual.Pick[int64](d.devices, 512, 4096))
	return mounted{simfs.NewFaulty(mem, func(c simfs.Call) simfs.Fault {
		if d.mem != mem {
			return simfs.Fault{}
		}
		p.followSyncs()
		p.countDirectWrite(c)
		return d.decide(mem, c)
	}), d}
}

// countDirectWrite counts a write of the commit log to a block. The log makes such a write for a group only with a short entry.
func (p *process) countDirectWrite(c simfs.Call) {
	s := p.node.s
	if c.Op != simfs.OpWrite || path.Ext(c.Name) != ".blk" || p.engine == nil {
		return
	}
	if strings.HasSuffix(s.Task(), "log file writer") {
		s.Count("direct write beside the log")
	} else if !strings.HasSuffix(s.Task(), "log committer") {
		return
	}
	s.Count("direct write")
	for _, shard := range p.engine.Shards() {
		shard.Streams(func(st *engine.StreamAsset) {
			if st.Group() != nil && strings.Contains(c.Name, fmt.Sprintf("/%016x/", uint64(st.ID()))) {
				s.Count("short entry")
			}
		})
	}
}

// Space implements vfs.FS.
func (m mounted) Space() (vfs.Space, error) {
	if _, err := m.FS.Space(); err != nil {
		return vfs.Space{}, err
	}
	space := vfs.Space{Total: diskBytes, Free: m.disk.free()}
	if m.disk.node.settings.Roomy && m.disk.foreign == 0 {
		space.Total += roomyBytes
		space.Free += roomyBytes
	}
	return space, nil
}

// replace takes the disk away from its process. With powerCut, unsynced data survives by chance.
func (d *disk) replace(powerCut bool) {
	old := d.mem
	if !powerCut {
		d.mem = old.Clone()
	}
	options := simfs.CrashOptions{Survive: virtual.Pick(d.random, 0, 0, 0.2, 0.5, 0.9, 1), Sector: virtual.Pick(d.random, 512, 4096)}
	left := old.Crash(d.random.Rand, options)
	if powerCut {
		d.mem = left
		d.shutDown = false
		d.recordContent()
	}
}

// decide is the hook of the file system. A call takes time before it has an effect. A sync also
// takes time between the write and the moment at which the data is durable.
func (d *disk) decide(mem *simfs.Mem, c simfs.Call) simfs.Fault {
	n := d.node
	if c.Op != simfs.OpClose && c.Op != simfs.OpSize {
		d.wait(5*time.Microsecond, 200*time.Microsecond)
		d.occupy(c)
		d.awaitVolume(c)
	}
	if d.mem != mem {
		return simfs.Fault{}
	}
	if n.s.Recording() {
		n.s.Record(n.name+" "+c.Op.String(), c.Name, fmt.Appendf(nil, "%d+%d", c.Off, c.Len))
	}
	switch {
	case d.endAt.fires(c):
		n.s.Count(string(d.ending) + " in " + c.Op.String())
		return simfs.Fault{Crash: true, After: func() error {
			n.End(d.ending)
			return vfs.ErrCrashed
		}}
	case c.Op != simfs.OpOpen && d.failAt.fires(c): // an open may belong to a read
		n.record("I/O error")
		n.s.Count(map[bool]string{false: "I/O error", true: "failed read"}[c.Op == simfs.OpRead])
		d.failed()
		d.shutDown = d.shutDown || c.Op == simfs.OpSyncDir
		return simfs.Fault{Err: machine.ErrIO, Short: d.random.Int64N(c.Len+1) * int64(writes(c))}
	case d.foreign > 0 && d.growth(c) > d.free():
		n.record("no space")
		n.s.Count("write without space")
		return simfs.Fault{Err: machine.ErrFull}
	case n.plants.SkipCall != nil && n.plants.SkipCall(c):
		return simfs.Fault{Skip: true}
	case c.Op.Syncs():
		return simfs.Fault{Crash: true, After: func() error {
			d.wait(50*time.Microsecond, 2*time.Millisecond)
			return nil
		}}
	}
	return simfs.Fault{}
}

// writes returns 1 for a call that transfers bytes to the disk, else 0.
func writes(c simfs.Call) int {
	if c.Op == simfs.OpWrite || c.Op == simfs.OpWriteSync {
		return 1
	}
	return 0
}

// wait lets other actors run for the duration of a call, if the caller may be suspended.
func (d *disk) wait(low, high time.Duration) {
	s := d.node.s
	if !s.MayBlock() {
		return
	}
	if s.Now() < d.slowUntil && d.random.Percent(30) {
		low, high = time.Millisecond, 300*time.Millisecond
	}
	s.Sleep(d.random.Duration(low, high) + time.Duration(max(d.heldUntil-s.Now(), 0)))
}

// growth returns the space that a call needs.
func (d *disk) growth(c simfs.Call) int64 {
	if writes(c) == 0 && c.Op != simfs.OpAllocate {
		return 0
	}
	e, err := d.mem.Stat(c.Name)
	if err != nil {
		return 0 // the file was renamed, which happens only to complete files
	}
	return vfs.AlignUp(c.Off+c.Len) - vfs.AlignUp(e.Size)
}

func (d *disk) free() int64 { return max(diskBytes-d.foreign-d.used(), 0) }

// used returns the space that the files take.
func (d *disk) used() (n int64) {
	d.walk(".", func(_ string, size int64) { n += vfs.AlignUp(size) })
	return n
}

// recordContent adds the names and bytes of all files to the digest.
func (d *disk) recordContent() {
	if !d.node.s.Recording() {
		return
	}
	d.walk(".", func(name string, size int64) {
		content, err := vfs.ReadFile(d.mem, name, size)
		if err != nil {
			panic(err)
		}
		d.node.s.Record("file", name, nil, content)
	})
}

// walk visits the files below dir in the order of their names.
func (d *disk) walk(dir string, visit func(name string, size int64)) {
	entries, err := d.mem.List(dir)
	if err != nil {
		panic(err) // d.mem is never a crashed disk
	}
	for _, e := range entries {
		name := path.Join(dir, e.Name)
		if e.Dir {
			d.walk(name, visit)
		} else {
			visit(name, e.Size)
		}
	}
}

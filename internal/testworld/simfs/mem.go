package simfs

import (
	"fmt"
	"io"
	"io/fs"
	"path"
	"slices"
	"sync"

	"peregrine/internal/vfs"
	"peregrine/internal/vfs/memtree"
)

// Mem is a file system in memory that distinguishes durable data from pending
// changes; see Crash. The zero value is not usable; NewMem returns an empty
// file system.
type Mem struct {
	mu      sync.Mutex // guards all fields below, and every node
	root    *node
	locks   memtree.Locks
	crashed bool
	sector  int64 // of files that are opened from now on
}

// node is a file or a directory. Its durable state is the state at the last
// sync. Later changes are pending; each survives a crash by chance.
type node struct {
	dir bool

	data    contents // of a file, with pending changes
	durable contents
	pending []fileChange

	names        map[string]*node // of a directory, with pending changes
	durableNames map[string]*node
	pendingNames []nameChange
}

// fileChange is an unsynced write (data set) or change of length.
type fileChange struct {
	data []byte
	off  int64
	size int64 // new length if data is nil
	lost bool  // its sync failed, so later syncs do not make it durable
}

// nameChange is an unsynced change of one directory. It is atomic, as on file
// systems with a journal.
type nameChange struct {
	gone string // name that disappears, or ""
	name string // name that appears with node, or ""
	node *node
	move *move // set on both halves of a renaming across directories
	lost bool
}

// move connects the two changes of a renaming across directories: both survive
// a crash, or neither does.
type move struct{ durable bool }

func newDir() *node {
	return &node{dir: true, names: map[string]*node{}, durableNames: map[string]*node{}}
}

// NewMem returns an empty file system.
func NewMem() *Mem {
	return &Mem{root: newDir()}
}

// SetSector sets the Sector of the files that are opened from now on. A size that no device has means BlockSize.
// The results of Clone and Crash begin with BlockSize again, like a copy on another device.
func (m *Mem) SetSector(size int64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.sector = size
}

// enter locks m. It returns an error if m has crashed or the name is invalid.
func (m *Mem) enter(op, name string) error {
	if err := vfs.CheckName(op, name); err != nil {
		m.mu.Lock()
		return err
	}
	m.mu.Lock()
	if m.crashed {
		return fmt.Errorf("vfs: %s %s: %w", op, name, vfs.ErrCrashed)
	}
	return nil
}

// find returns the node of a name, or nil.
func (m *Mem) find(name string) *node { return memtree.LookUp(m.root, name) }

func (n *node) Children() map[string]*node { return n.names }
func (n *node) Length() int64              { return n.data.size }

// Open implements vfs.FS.
func (m *Mem) Open(name string, flag vfs.Flag) (vfs.File, error) {
	err := m.enter("open", name)
	defer m.mu.Unlock()
	if err != nil {
		return nil, err
	}
	dir, n, err := memtree.ToOpen(m.root, name, flag)
	if err != nil {
		return nil, err
	}
	if n == nil {
		n = &node{}
		dir.change(nameChange{name: path.Base(name), node: n})
	}
	return &memFile{fs: m, unit: m.sector, node: n, Handle: memtree.NewHandle(name, flag)}, nil
}

// change applies and records a change of names.
func (n *node) change(c nameChange) {
	c.apply(n.names)
	n.pendingNames = append(n.pendingNames, c)
}

func (c nameChange) apply(names map[string]*node) {
	if c.gone != "" {
		delete(names, c.gone)
	}
	if c.name != "" {
		names[c.name] = c.node
	}
}

// Remove implements vfs.FS.
func (m *Mem) Remove(name string) error {
	err := m.enter("remove", name)
	defer m.mu.Unlock()
	if err != nil {
		return err
	}
	dir, err := memtree.ToRemove(m.root, name)
	if err != nil {
		return err
	}
	dir.change(nameChange{gone: path.Base(name)})
	return nil
}

// Rename implements vfs.FS. A renaming across directories is atomic too.
func (m *Mem) Rename(from, to string) error {
	if err := vfs.CheckName("rename", to); err != nil {
		return err
	}
	err := m.enter("rename", from)
	defer m.mu.Unlock()
	if err != nil {
		return err
	}
	source, target, n, err := memtree.ToRename(m.root, from, to)
	if err != nil || n == nil {
		return err
	}
	if source == target {
		source.change(nameChange{gone: path.Base(from), name: path.Base(to), node: n})
		return nil
	}
	both := &move{}
	target.change(nameChange{name: path.Base(to), node: n, move: both})
	source.change(nameChange{gone: path.Base(from), move: both})
	return nil
}

// MkdirAll implements vfs.FS.
func (m *Mem) MkdirAll(dir string) error {
	err := m.enter("mkdir", dir)
	defer m.mu.Unlock()
	if err != nil || dir == "." {
		return err
	}
	return memtree.MakeAll(m.root, dir, func(parent *node, name string) *node {
		made := newDir()
		parent.change(nameChange{name: name, node: made})
		return made
	})
}

// List implements vfs.FS.
func (m *Mem) List(dir string) ([]vfs.Entry, error) {
	err := m.enter("list", dir)
	defer m.mu.Unlock()
	if err != nil {
		return nil, err
	}
	return memtree.List(m.root, dir)
}

// Stat implements vfs.FS.
func (m *Mem) Stat(name string) (vfs.Entry, error) {
	err := m.enter("stat", name)
	defer m.mu.Unlock()
	if err != nil {
		return vfs.Entry{}, err
	}
	return memtree.Stat(m.root, name)
}

// SyncDir implements vfs.FS.
func (m *Mem) SyncDir(dir string) error {
	err := m.enter("syncdir", dir)
	defer m.mu.Unlock()
	if err != nil {
		return err
	}
	n := m.find(dir)
	if n == nil || !n.dir {
		return vfs.PathError("syncdir", dir, fs.ErrNotExist)
	}
	n.syncNames()
	return nil
}

// syncNames makes pending changes durable. Changes that a failed sync has lost
// stay pending until a later change concerns the same name.
func (n *node) syncNames() {
	var kept []nameChange
	for _, c := range n.pendingNames {
		if c.lost {
			kept = append(kept, c)
			continue
		}
		c.apply(n.durableNames)
		if c.move != nil {
			c.move.durable = true
		}
		kept = slices.DeleteFunc(kept, func(o nameChange) bool {
			return o.touches(c.name) || o.touches(c.gone)
		})
	}
	n.pendingNames = kept
}

func (c nameChange) touches(name string) bool {
	return name != "" && (c.name == name || c.gone == name)
}

// Lock implements vfs.FS.
func (m *Mem) Lock(name string) (io.Closer, error) {
	f, err := m.Open(name, vfs.Create)
	if err != nil {
		return nil, err
	}
	return m.locks.Take(f)
}

// Space implements vfs.FS. It always returns 1 TiB.
func (m *Mem) Space() (vfs.Space, error) {
	err := m.enter("space", ".")
	defer m.mu.Unlock()
	return vfs.Space{Total: 1 << 40, Free: 1 << 40}, err
}

// Root implements vfs.FS. The file system is not a directory of the operating system.
func (*Mem) Root() string { return "" }

// Stamp implements vfs.FS.
func (*Mem) Stamp(string) vfs.Stamp { return vfs.Stamp{} }

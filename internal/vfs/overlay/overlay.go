package overlay

import (
	"fmt"
	"io"
	"path"
	"slices"
	"strings"
	"sync"

	"peregrine/internal/vfs"
	"peregrine/internal/vfs/memtree"
)

// An Overlay is a file system that starts with the content of another one and
// keeps every change in memory. So a program can work on a disk without changing
// it, and Changes lists what the program would have changed. The Overlay lists
// the tree below once, at the beginning; the tree must not change meanwhile.
type Overlay struct {
	below vfs.FS

	mu    sync.Mutex // guards all fields below, and every layered
	root  *layered
	first map[string]*layered // files by their names at the beginning
	locks memtree.Locks
}

// layered is a file or directory of an Overlay. A file consists of the blocks
// that were written here. All other blocks come from the file below, up to the
// length through.
type layered struct {
	names map[string]*layered // of a directory, nil for a file

	size    int64
	blocks  map[int64][]byte // by number; whole blocks
	below   string           // name of the file below; "": none
	through int64            // length up to which the file below is visible
	origin  int64            // original size of the file below
	source  vfs.File         // the file below, opened when it is first needed
}

// New lists the tree below and returns an overlay of it. Errors: the
// errors of List.
func New(below vfs.FS) (*Overlay, error) {
	o := &Overlay{below: below, root: newLayer(), first: map[string]*layered{}}
	if err := o.scan(".", o.root); err != nil {
		return nil, err
	}
	return o, nil
}

func newLayer() *layered { return &layered{names: map[string]*layered{}} }

func (o *Overlay) scan(dir string, into *layered) error {
	entries, err := o.below.List(dir)
	if err != nil {
		return err
	}
	for _, e := range entries {
		name := path.Join(dir, e.Name)
		if !e.Dir {
			n := &layered{size: e.Size, through: e.Size, origin: e.Size, below: name}
			into.names[e.Name], o.first[name] = n, n
			continue
		}
		sub := newLayer()
		into.names[e.Name] = sub
		if err := o.scan(name, sub); err != nil {
			return err
		}
	}
	return nil
}

// Close closes the open files of the file system below.
func (o *Overlay) Close() error {
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, n := range o.first {
		if n.source != nil {
			n.source.Close() // the file was only read, so an error has no meaning
			n.source = nil
		}
	}
	return nil
}

// A Change describes the change of one file.
type Change struct {
	Name string // name at the end; for a removed file, name at the beginning
	From string // name at the beginning; "" for a new file
	Kind ChangeKind
	Size int64 // size at the end
	// Ranges are the bytes that differ, in order. Only written blocks are
	// compared.
	Ranges []Range
}

// ChangeKind is the kind of a change. If several apply, the last one in the
// list below counts.
type ChangeKind uint8

// These are the kinds of changes.
const (
	Created ChangeKind = iota
	Written            // also cut or lengthened
	Renamed            // the content may have changed too
	Removed
)

// String returns a word for reports.
func (k ChangeKind) String() string {
	return [...]string{"create", "write", "rename", "remove"}[k]
}

// A Range is a range of bytes in a file, [From, To).
type Range struct{ From, To int64 }

// Changes returns the changes of all files that differ from the file system
// below, by name. A block that was overwritten with the same bytes is no
// change.
func (o *Overlay) Changes() ([]Change, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	left := map[*layered]bool{}
	var all []Change
	var walk func(dir string, n *layered) error
	walk = func(dir string, n *layered) error {
		for base, child := range n.names {
			name := path.Join(dir, base)
			if child.names != nil {
				if err := walk(name, child); err != nil {
					return err
				}
				continue
			}
			left[child] = true
			c, changed, err := o.changeOf(name, child)
			if err != nil {
				return err
			}
			if changed {
				all = append(all, c)
			}
		}
		return nil
	}
	if err := walk(".", o.root); err != nil {
		return nil, err
	}
	for name, n := range o.first {
		if !left[n] {
			all = append(all, Change{Name: name, From: name, Kind: Removed})
		}
	}
	slices.SortFunc(all, func(a, b Change) int {
		if c := strings.Compare(a.Name, b.Name); c != 0 {
			return c
		}
		return int(b.Kind) - int(a.Kind) // a removed file comes before a new one of the same name
	})
	return all, nil
}

// changeOf compares a file with its original state.
func (o *Overlay) changeOf(name string, n *layered) (Change, bool, error) {
	c := Change{Name: name, From: n.below, Size: n.size}
	ranges, err := o.differing(n)
	if err != nil {
		return c, false, err
	}
	c.Ranges = ranges
	switch {
	case n.below == "":
		c.Kind = Created
	case n.below != name:
		c.Kind = Renamed
	case len(ranges) > 0 || n.size != n.origin:
		c.Kind = Written
	default:
		return c, false, nil
	}
	return c, true, nil
}

// differing returns the ranges of blocks that differ from the file below.
func (o *Overlay) differing(n *layered) (ranges []Range, err error) {
	numbers := make([]int64, 0, len(n.blocks))
	for i := range n.blocks {
		numbers = append(numbers, i)
	}
	slices.Sort(numbers)
	was := vfs.Buffer(vfs.BlockSize)
	for _, i := range numbers {
		from, to := i*vfs.BlockSize, min((i+1)*vfs.BlockSize, n.size)
		if from >= to {
			continue
		}
		if n.below != "" {
			clear(was)
			if from < n.origin {
				if err := o.readBelow(n, was[:min(vfs.BlockSize, n.origin-from)], from); err != nil {
					return nil, err
				}
			}
			if string(was[:to-from]) == string(n.blocks[i][:to-from]) {
				continue
			}
		}
		if k := len(ranges); k > 0 && ranges[k-1].To == from {
			ranges[k-1].To = to
		} else {
			ranges = append(ranges, Range{from, to})
		}
	}
	return ranges, nil
}

// readBelow fills p from the file below. The caller holds o.mu.
func (o *Overlay) readBelow(n *layered, p []byte, off int64) error {
	if n.source == nil {
		f, err := o.below.Open(n.below, 0)
		if err != nil {
			return err
		}
		n.source = f
	}
	if k, err := n.source.ReadAt(p, off); k < len(p) {
		if err == io.EOF {
			err = io.ErrUnexpectedEOF // the file has become shorter since it was listed
		}
		return fmt.Errorf("vfs: read %s at %d: %w", n.below, off, err)
	}
	return nil
}

func (n *layered) Children() map[string]*layered { return n.names }
func (n *layered) Length() int64                 { return n.size }

// Open implements vfs.FS.
func (o *Overlay) Open(name string, flag vfs.Flag) (vfs.File, error) {
	if err := vfs.CheckName("open", name); err != nil {
		return nil, err
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	dir, n, err := memtree.ToOpen(o.root, name, flag)
	if err != nil {
		return nil, err
	}
	if n == nil {
		n = &layered{}
		dir.names[path.Base(name)] = n
	}
	return &overlayFile{fs: o, node: n, Handle: memtree.NewHandle(name, flag)}, nil
}

// Remove implements vfs.FS.
func (o *Overlay) Remove(name string) error {
	if err := vfs.CheckName("remove", name); err != nil {
		return err
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	dir, err := memtree.ToRemove(o.root, name)
	if err != nil {
		return err
	}
	delete(dir.names, path.Base(name))
	return nil
}

// Rename implements vfs.FS.
func (o *Overlay) Rename(from, to string) error {
	for _, name := range []string{from, to} {
		if err := vfs.CheckName("rename", name); err != nil {
			return err
		}
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	source, target, n, err := memtree.ToRename(o.root, from, to)
	if err != nil || n == nil {
		return err
	}
	delete(source.names, path.Base(from))
	target.names[path.Base(to)] = n
	return nil
}

// MkdirAll implements vfs.FS.
func (o *Overlay) MkdirAll(dir string) error {
	if err := vfs.CheckName("mkdir", dir); err != nil || dir == "." {
		return err
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	return memtree.MakeAll(o.root, dir, func(parent *layered, name string) *layered {
		made := newLayer()
		parent.names[name] = made
		return made
	})
}

// List implements vfs.FS.
func (o *Overlay) List(dir string) ([]vfs.Entry, error) {
	if err := vfs.CheckName("list", dir); err != nil {
		return nil, err
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	return memtree.List(o.root, dir)
}

// Stat implements vfs.FS.
func (o *Overlay) Stat(name string) (vfs.Entry, error) {
	if err := vfs.CheckName("stat", name); err != nil {
		return vfs.Entry{}, err
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	return memtree.Stat(o.root, name)
}

// SyncDir implements vfs.FS. An overlay has nothing to make durable.
func (o *Overlay) SyncDir(dir string) error {
	if err := vfs.CheckName("syncdir", dir); err != nil {
		return err
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	_, err := memtree.Directory("syncdir", o.root, dir)
	return err
}

// Lock implements vfs.FS. It does not lock the file below.
func (o *Overlay) Lock(name string) (io.Closer, error) {
	f, err := o.Open(name, vfs.Create)
	if err != nil {
		return nil, err
	}
	return o.locks.Take(f)
}

// Space implements vfs.FS. It returns the figures of the disk below.
func (o *Overlay) Space() (vfs.Space, error) { return o.below.Space() }

// Root implements vfs.FS. The file system is not a directory of the operating system.
func (*Overlay) Root() string { return "" }

// Stamp implements vfs.FS.
func (*Overlay) Stamp(string) vfs.Stamp { return vfs.Stamp{} }

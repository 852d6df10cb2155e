package memtree

import (
	"fmt"
	"io"
	"io/fs"
	"path"
	"slices"
	"strings"
	"sync"
	"syscall"

	"peregrine/internal/vfs"
)

// Node is a file or directory of a file system in memory.
type Node[N any] interface {
	comparable
	Children() map[string]N // nil for a file
	Length() int64          // in bytes, 0 for a directory
}

// LookUp returns the node of a name, or the zero value if there is none.
func LookUp[N Node[N]](root N, name string) N {
	n := root
	if name == "." {
		return n
	}
	var none N
	for part := range strings.SplitSeq(name, "/") {
		if n = n.Children()[part]; n == none {
			return none
		}
	}
	return n
}

// parentOf returns the directory that holds name.
func parentOf[N Node[N]](op string, root N, name string) (N, error) {
	var none N
	dir := LookUp(root, path.Dir(name))
	if dir == none || name == "." {
		return none, vfs.PathError(op, name, fs.ErrNotExist)
	}
	if dir.Children() == nil {
		return none, vfs.PathError(op, name, syscall.ENOTDIR)
	}
	return dir, nil
}

// ToOpen returns the node to open and its directory. If it returns neither a node
// nor an error, the caller has to create the file.
func ToOpen[N Node[N]](root N, name string, flag vfs.Flag) (dir, n N, err error) {
	var none N
	if dir, err = parentOf("open", root, name); err != nil {
		return none, none, err
	}
	n = dir.Children()[path.Base(name)]
	switch {
	case n == none && flag&vfs.Create == 0:
		err = fs.ErrNotExist
	case n == none:
	case n.Children() != nil:
		err = syscall.EISDIR
	case flag&vfs.Create != 0 && flag&vfs.Exclusive != 0:
		err = fs.ErrExist
	}
	if err != nil {
		return none, none, vfs.PathError("open", name, err)
	}
	return dir, n, nil
}

// ToRemove returns the directory from which the name must be removed.
func ToRemove[N Node[N]](root N, name string) (N, error) {
	var none N
	dir, err := parentOf("remove", root, name)
	if err != nil {
		return none, err
	}
	n := dir.Children()[path.Base(name)]
	if n == none {
		return none, vfs.PathError("remove", name, fs.ErrNotExist)
	}
	if len(n.Children()) > 0 {
		return none, vfs.PathError("remove", name, syscall.ENOTEMPTY)
	}
	return dir, nil
}

// ToRename returns the node to rename, its present directory and its new one. It
// returns no node if there is nothing to do.
func ToRename[N Node[N]](root N, from, to string) (source, target, n N, err error) {
	var none N
	if source, err = parentOf("rename", root, from); err != nil {
		return none, none, none, err
	}
	if target, err = parentOf("rename", root, to); err != nil {
		return none, none, none, err
	}
	n = source.Children()[path.Base(from)]
	if n == none {
		return none, none, none, vfs.PathError("rename", from, fs.ErrNotExist)
	}
	if from == to {
		return source, target, none, nil
	}
	if err := mayReplace(target.Children()[path.Base(to)], n); err != nil {
		return none, none, none, vfs.PathError("rename", to, err)
	}
	if n.Children() != nil && strings.HasPrefix(to, from+"/") {
		return none, none, none, vfs.PathError("rename", to, syscall.EINVAL)
	}
	return source, target, n, nil
}

// mayReplace reports whether a node may replace an existing one.
func mayReplace[N Node[N]](old, n N) error {
	var none N
	oldDir, dir := old != none && old.Children() != nil, n.Children() != nil
	switch {
	case old == none:
	case oldDir && !dir:
		return syscall.EISDIR
	case dir && !oldDir:
		return syscall.ENOTDIR
	case oldDir && len(old.Children()) > 0:
		return syscall.ENOTEMPTY
	}
	return nil
}

// MakeAll creates the missing directories of a path with add.
func MakeAll[N Node[N]](root N, dir string, add func(parent N, name string) N) error {
	n := root
	var none N
	for part := range strings.SplitSeq(dir, "/") {
		next := n.Children()[part]
		if next == none {
			next = add(n, part)
		}
		if next.Children() == nil {
			return vfs.PathError("mkdir", dir, syscall.ENOTDIR)
		}
		n = next
	}
	return nil
}

// List returns the sorted entries of a directory.
func List[N Node[N]](root N, dir string) ([]vfs.Entry, error) {
	n, err := Directory("list", root, dir)
	if err != nil {
		return nil, err
	}
	entries := make([]vfs.Entry, 0, len(n.Children()))
	for name, child := range n.Children() {
		entries = append(entries, describeNode(child, name))
	}
	slices.SortFunc(entries, func(a, b vfs.Entry) int { return strings.Compare(a.Name, b.Name) })
	return entries, nil
}

// Directory returns the node of a name, which must be a directory.
func Directory[N Node[N]](op string, root N, dir string) (N, error) {
	var none N
	n := LookUp(root, dir)
	if n == none {
		return none, vfs.PathError(op, dir, fs.ErrNotExist)
	}
	if n.Children() == nil {
		return none, vfs.PathError(op, dir, syscall.ENOTDIR)
	}
	return n, nil
}

func describeNode[N Node[N]](n N, name string) vfs.Entry {
	return vfs.Entry{Name: name, Size: n.Length(), Dir: n.Children() != nil}
}

// Stat describes the file or directory with the given name.
func Stat[N Node[N]](root N, name string) (vfs.Entry, error) {
	var none N
	n := LookUp(root, name)
	if n == none {
		return vfs.Entry{}, vfs.PathError("stat", name, fs.ErrNotExist)
	}
	return describeNode(n, path.Base(name)), nil
}

// Locks holds the names of locked files.
type Locks struct {
	mu   sync.Mutex
	held map[string]bool
}

// Take locks a file that the caller has opened for this purpose.
func (t *Locks) Take(f vfs.File) (io.Closer, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.held[f.Name()] {
		return nil, fmt.Errorf("vfs: lock %s: %w", f.Name(), vfs.ErrLocked)
	}
	if t.held == nil {
		t.held = map[string]bool{}
	}
	t.held[f.Name()] = true
	return &heldLock{f, t}, nil
}

// heldLock is a lock; Close releases it.
type heldLock struct {
	vfs.File
	table *Locks
}

func (l *heldLock) Close() error {
	l.table.mu.Lock()
	delete(l.table.held, l.Name())
	l.table.mu.Unlock()
	return l.File.Close()
}

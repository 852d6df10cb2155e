package vfs

import (
	"crypto/rand"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/sys/windows"
)

// An FS renames and removes files that are open. Windows has other rules:
//
//   - A directory cannot be renamed while a file below it is open, and an open file cannot be replaced.
//   - A removed file may keep its name until it is closed. That depends on the version and the file system.
//
// So a Disk closes the handles of this process for the moment of a rename, and gives an open file another name in the
// root before it removes that file. Each change of a name stays one atomic call.

// removedPrefix begins the name of a removed file that is still open. List hides such files.
const removedPrefix = ".removed-"

// opened has the open files of the process.
var opened = openFiles{byPath: map[string][]*systemFile{}}

type openFiles struct {
	moving sync.RWMutex // a rename holds it exclusively; opening and closing hold it shared
	mu     sync.Mutex   // guards byPath and systemFile.path
	byPath map[string][]*systemFile
}

func (o *openFiles) add(f *systemFile, path string) {
	o.mu.Lock()
	defer o.mu.Unlock()
	f.path = path
	o.byPath[path] = append(o.byPath[path], f)
}

func (o *openFiles) drop(f *systemFile) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.byPath[f.path] = slices.DeleteFunc(o.byPath[f.path], func(other *systemFile) bool { return other == f })
	if len(o.byPath[f.path]) == 0 {
		delete(o.byPath, f.path)
	}
}

func (o *openFiles) at(path string) []*systemFile {
	o.mu.Lock()
	defer o.mu.Unlock()
	return slices.Clone(o.byPath[path])
}

// below returns the open files at path and below it.
func (o *openFiles) below(path string) (all []*systemFile) {
	_ = filepath.WalkDir(path, func(name string, _ fs.DirEntry, _ error) error { // the rename reports a missing path
		all = append(all, o.at(name)...)
		return nil
	})
	return all
}

func (d *Disk) removedName() string { return filepath.Join(d.root, removedPrefix+rand.Text()) }

func (d *Disk) remove(name string) error {
	if len(opened.at(name)) > 0 {
		hidden := d.removedName()
		if err := d.rename(name, hidden); err != nil {
			return err
		}
		name = hidden
	}
	return retry(func() error { return os.Remove(name) })
}

func (d *Disk) rename(from, to string) error {
	if from == to {
		_, err := os.Lstat(from)
		return err
	}
	opened.moving.Lock()
	defer opened.moving.Unlock()
	moved, replaced, hidden := opened.below(from), opened.at(to), d.removedName()
	if len(replaced) > 0 {
		if err := os.Link(to, hidden); err != nil {
			return err
		}
		defer os.Remove(hidden) // if that fails, readDir tries again
	}
	for _, f := range slices.Concat(moved, replaced) {
		f.mu.Lock()
		defer f.mu.Unlock()
		_ = f.release() // a write that has failed shows at the next sync
	}
	err := retry(func() error { return moveFile(from, to) })
	if err != nil {
		return errors.Join(err, opened.reopen(moved, from, from), opened.reopen(replaced, to, to))
	}
	return errors.Join(opened.reopen(moved, from, to), opened.reopen(replaced, to, hidden))
}

// reopen opens released files whose paths began with from, and now begin with to.
func (o *openFiles) reopen(files []*systemFile, from, to string) (err error) {
	for _, f := range files {
		path := to + strings.TrimPrefix(f.path, from)
		o.drop(f)
		o.add(f, path)
		err = errors.Join(err, retry(func() error { return f.reopen(path) }))
	}
	return err
}

func moveFile(from, to string) error {
	source, sourceErr := windows.UTF16PtrFromString(from)
	target, targetErr := windows.UTF16PtrFromString(to)
	err := errors.Join(sourceErr, targetErr)
	if err == nil {
		err = windows.MoveFileEx(source, target, windows.MOVEFILE_REPLACE_EXISTING)
	}
	if err != nil {
		return &os.LinkError{Op: "rename", Old: from, New: to, Err: err}
	}
	return nil
}

// retry repeats a call for a second while a file seems to be in use. Virus scanners and indexers open new files for a moment.
func retry(call func() error) error {
	for pause := time.Millisecond; ; pause *= 2 {
		err := call()
		busy := errors.Is(err, windows.ERROR_SHARING_VIOLATION) || errors.Is(err, windows.ERROR_ACCESS_DENIED)
		if !busy || pause > 512*time.Millisecond {
			return err
		}
		time.Sleep(pause)
	}
}

// readDir hides the removed files, and removes those that a power cut has left.
func (d *Disk) readDir(name string) ([]fs.DirEntry, error) {
	entries, err := os.ReadDir(name)
	return slices.DeleteFunc(entries, func(e fs.DirEntry) bool {
		removed, full := strings.HasPrefix(e.Name(), removedPrefix), filepath.Join(name, e.Name())
		if removed && !d.options.ReadOnly {
			opened.moving.RLock()
			defer opened.moving.RUnlock()
			if len(opened.at(full)) == 0 {
				_ = os.Remove(full) // the next listing tries again
			}
		}
		return removed
	}), err
}

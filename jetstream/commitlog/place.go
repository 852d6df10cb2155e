package commitlog

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"

	"peregrine/internal/vfs"
)

// Abort stops the log for good, as a failed write does.
func (l *Log) Abort(err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.core.stop(err)
	l.commit.Ring()
}

// openFiles returns the files of the log by their paths, except for one that Prepare works on.
func (l *Log) openFiles() map[string]vfs.File {
	l.mu.Lock()
	defer l.mu.Unlock()
	c := l.core
	f := l.files
	all := map[string]vfs.File{f.path(metaName): f.metaFile}
	if f.staging != nil {
		all[f.path(stagingName)] = f.staging.file
	}
	for _, list := range [][]*segment{c.live, c.free, {c.ready}} {
		for _, s := range list {
			if s != nil {
				all[f.path(s.name)] = s.file
			}
		}
	}
	return all
}

// Verify returns vfs.ErrDisplaced if another program has removed, moved or replaced a file of
// the log. Writes to such a file succeed, but the next Open does not find them.
func (l *Log) Verify(disk *vfs.Disk) error {
	suspects := l.openFiles()
	maps.DeleteFunc(suspects, func(name string, f vfs.File) bool { return !disk.Displaced(f, name) })
	if len(suspects) == 0 {
		return nil
	}
	for name, f := range l.openFiles() { // the log itself may have removed one meanwhile
		if suspects[name] == f {
			return fmt.Errorf("file %s %w", name, vfs.ErrDisplaced)
		}
	}
	return nil
}

// Restore writes the missing files of a stopped log again. Their content is still there, because
// the log has them open. It does not touch files that have taken their places.
func (l *Log) Restore() error {
	f := l.files
	if err := vfs.MakeDirs(f.fs, f.dir); err != nil {
		return err
	}
	for name, from := range l.openFiles() {
		if _, err := f.fs.Stat(name); !errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err := vfs.CopyFile(f.fs, name, from); err != nil {
			return fmt.Errorf("commitlog: restore %s: %w", name, err)
		}
	}
	return nil
}

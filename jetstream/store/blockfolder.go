package store

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math"
	"path"
	"slices"
	"sync/atomic"

	"peregrine/internal/vfs"
	"peregrine/jetstream/store/internal/format"
)

// A blockSource opens the files of one stream's blocks for reading. Every read of a block begins here, on any goroutine.
type blockSource interface {
	// open returns a reader, which the caller closes. With vfs.Direct, the reads are aligned and may bypass the page cache.
	// Errors: fs.ErrNotExist if the file is gone, ErrUnavailable if a later attempt may succeed.
	open(file format.File, flag vfs.Flag) (blockReader, error)
	// discarded reports whether a file is removed, or is being overwritten before its removal.
	discarded(file format.File) bool
}

// A blockReader is an open file of a block. Errors of ReadAt: io.EOF, ErrUnavailable.
type blockReader interface {
	io.ReaderAt
	io.Closer
}

func (b *block) key() format.File { return format.File{Block: b.id, Generation: b.generation} }

// blockFolder is the blockSource on the local disk. It also creates and removes the files. Any goroutine may use it.
type blockFolder struct {
	files  *Files                       // only FS, Dir, PieceBytes and ReadFailed, which never change
	failed *atomic.Pointer[failedSync]  // holds the first one, or nil
	wiped  *atomic.Pointer[format.File] // the last file whose overwriting has begun, or nil
}

// failedSync is the error of a sync of a block's file.
type failedSync struct {
	file format.File
	err  error
}

func (f blockFolder) path(file format.File) string { return path.Join(f.files.Dir, file.Name()) }

func (f blockFolder) open(file format.File, flag vfs.Flag) (blockReader, error) {
	opened, err := f.files.FS.Open(f.path(file), flag)
	if err != nil {
		return nil, f.files.readError(err)
	}
	return localFile{opened, f.files}, nil
}

// create opens a file for aligned writes. The name of a new file is durable after a sync of the folder.
func (f blockFolder) create(file format.File) (vfs.File, error) {
	return f.files.FS.Open(f.path(file), vfs.Write|vfs.Create|vfs.Direct)
}

// write writes chunks to a file from create. It syncs each whole piece, because the next sync of any other file would
// otherwise have to flush that piece from the disk's cache.
func (f blockFolder) write(file format.File, opened vfs.File, b []byte, off int64) error {
	piece := 0
	if f.files.PieceBytes != nil {
		piece = f.files.PieceBytes()
	}
	for part := range slices.Chunk(b, cmp.Or(piece, math.MaxInt)) {
		_, err := opened.WriteAt(part, off)
		if err == nil && len(part) == piece {
			err = f.sync(file, opened)
		}
		if err != nil {
			return err
		}
		off += int64(len(part))
	}
	return nil
}

// sync syncs a file from create. The log and a job may both write to it, and a failed sync of one may lose the pages of both.
// Not every system tells that to the other, so its next sync gets the same error. Each of them stops at its first error.
func (f blockFolder) sync(file format.File, opened vfs.File) error {
	err := opened.SyncData()
	if err != nil {
		f.failed.CompareAndSwap(nil, &failedSync{file, err})
	} else if earlier := f.failed.Load(); earlier != nil && earlier.file == file {
		return earlier.err
	}
	return err
}

// missing reports whether a file is known not to exist.
func (f blockFolder) missing(file format.File) bool {
	_, err := f.files.FS.Stat(f.path(file))
	return errors.Is(err, fs.ErrNotExist)
}

func (f blockFolder) discarded(file format.File) bool {
	wiped := f.wiped.Load() // first, because it changes after the removal
	return (wiped != nil && *wiped == file) || f.missing(file)
}

func (f blockFolder) remove(file format.File) error { return f.files.FS.Remove(f.path(file)) }

// removeGarbage deletes files that are no longer needed, or moves them to quarantine.
func (f blockFolder) removeGarbage(list []garbage) error {
	for _, g := range list {
		name := f.path(g.file)
		if g.evidence && !g.wipe {
			if _, err := f.files.setAside(g.file.Name()); err != nil && !errors.Is(err, fs.ErrNotExist) {
				return fmt.Errorf("store: quarantine %s: %w", name, err)
			}
			continue
		}
		if g.wipe {
			f.wiped.Store(new(g.file))
			if err := wipe(f.files.FS, name); err != nil && !errors.Is(err, fs.ErrNotExist) {
				return fmt.Errorf("store: erase %s: %w", name, err)
			}
		}
		if err := f.remove(g.file); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("store: remove %s: %w", name, err)
		}
	}
	if len(list) == 0 {
		return nil
	}
	return f.files.FS.SyncDir(f.files.Dir)
}

// localFile is the blockReader of a blockFolder. Only such a file can be mapped, or read from the page cache without waiting.
type localFile struct {
	vfs.File
	files *Files
}

func (f localFile) ReadAt(p []byte, off int64) (int, error) {
	n, err := f.File.ReadAt(p, off)
	return n, f.files.readError(err)
}

// readError marks the error of a read as ErrUnavailable and reports it, unless it shows that the data are gone or damaged.
func (f *Files) readError(err error) error {
	if err == nil || err == io.EOF || isBroken(err) {
		return err
	}
	err = unavailableError{err}
	f.report(err)
	return err
}

// unavailableError is ErrUnavailable with the text of its cause.
type unavailableError struct{ cause error }

func (e unavailableError) Error() string   { return e.cause.Error() }
func (e unavailableError) Unwrap() []error { return []error{ErrUnavailable, e.cause} }

// wipe overwrites a file.
func wipe(fsys vfs.FS, name string) (err error) {
	f, err := fsys.Open(name, vfs.Write)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	size, err := f.Size()
	if err != nil {
		return err
	}
	zeros := make([]byte, min(size, writeBytes))
	for off := int64(0); off < size; off += int64(len(zeros)) {
		if _, err := f.WriteAt(zeros[:min(int64(len(zeros)), size-off)], off); err != nil {
			return err
		}
	}
	return f.Sync()
}

// permanentError is a former unavailableError that has stopped its stream.
type permanentError struct {
	text  string
	cause error
}

func (e permanentError) Error() string { return e.text }
func (e permanentError) Unwrap() error { return e.cause }

package memtree

import (
	"errors"
	"io/fs"
	"syscall"

	"peregrine/internal/vfs"
)

// Handle is the part of an open file that does not depend on the file's content.
type Handle struct {
	name   string
	flag   vfs.Flag
	closed bool
}

// NewHandle returns the handle of a file that was just opened.
func NewHandle(name string, flag vfs.Flag) Handle { return Handle{name: name, flag: flag} }

// Name implements vfs.File.
func (h *Handle) Name() string { return h.name }

// Direct implements vfs.File.
func (h *Handle) Direct() bool { return h.flag&vfs.Direct != 0 }

// Allocated implements vfs.File. The file takes no space on a disk.
func (*Handle) Allocated() (int64, error) { return 0, errors.ErrUnsupported }

// FirstHole implements vfs.File.
func (*Handle) FirstHole() (int64, error) { return 0, errors.ErrUnsupported }

// MarkClosed makes CheckOpen fail from now on.
func (h *Handle) MarkClosed() { h.closed = true }

// CheckOpen returns the error of the call op if the file is closed.
func (h *Handle) CheckOpen(op string) error {
	if h.closed {
		return vfs.PathError(op, h.name, fs.ErrClosed)
	}
	return nil
}

// CheckWritable returns the error of the call op if the file was opened only for reading.
func (h *Handle) CheckWritable(op string) error {
	if !h.flag.Writes() {
		return vfs.PathError(op, h.name, syscall.EBADF)
	}
	return nil
}

// Invalid returns the error of the call op for an offset or length that is out of range.
func (h *Handle) Invalid(op string) error { return vfs.PathError(op, h.name, syscall.EINVAL) }

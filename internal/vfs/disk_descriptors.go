package vfs

import (
	"io/fs"
	"sync/atomic"
	"syscall"
	"time"

	"peregrine/internal/base/machine/descriptors"
)

// An open that finds no free descriptor has changed nothing, so it may be repeated, unlike a failed write or sync. Reads fail
// instead of waiting, because their caller may be the one who has to close other files.
const (
	descriptorPauseMax = 100 * time.Millisecond
	shortageReportGap  = 10 * time.Second
)

// shortage is the time of the last call of DiskOptions.NoDescriptors, in Unix nanoseconds.
type shortage struct{ reportedAt atomic.Int64 }

// awaitDescriptor repeats open while descriptors are exhausted, if the options ask for that.
func awaitDescriptor[T any](d *Disk, open func() (T, error)) (T, error) {
	for pause := time.Millisecond; ; pause = min(2*pause, descriptorPauseMax) {
		opened, err := open()
		if err == nil || d.options.NoDescriptors == nil || !descriptors.Exhausted(err) {
			return opened, err
		}
		last, now := d.shortage.reportedAt.Load(), time.Now().UnixNano()
		if time.Duration(now-last).Abs() >= shortageReportGap && d.shortage.reportedAt.CompareAndSwap(last, now) {
			d.options.NoDescriptors(err)
		}
		time.Sleep(pause)
	}
}

// openForWriting is openMode that waits for a descriptor.
func (d *Disk) openForWriting(full string, mode int, wantDirect bool) (*systemFile, bool, error) {
	open := func(mode int) (*systemFile, error) {
		return awaitDescriptor(d, func() (*systemFile, error) { return openFile(full, mode) })
	}
	return d.openMode(full, mode, wantDirect, open)
}

// openForReading is openMode that leaves the last descriptors to writes.
func (d *Disk) openForReading(full string, mode int, wantDirect bool) (*systemFile, bool, error) {
	f, direct, err := d.openMode(full, mode, wantDirect, func(mode int) (*systemFile, error) { return openFile(full, mode) })
	if err == nil && d.options.NoDescriptors != nil && !descriptors.Reads.Allows(int(f.Fd())) {
		f.Close()
		return nil, false, &fs.PathError{Op: "open", Path: full, Err: syscall.EMFILE}
	}
	return f, direct, err
}

// keptFiles counts the files of the process that Keep has admitted.
var keptFiles atomic.Int64

// Keep reports whether a file may stay open between its uses. It then counts toward the bound of such files until its Close.
// Otherwise the caller closes it. No other goroutine may use the file at the same time.
func Keep(f File) bool {
	d, ok := f.(*diskFile)
	if !ok || d.kept {
		return true
	}
	d.kept = descriptors.MayCache(keptFiles.Add(1), d.fd)
	if !d.kept {
		keptFiles.Add(-1)
	}
	return d.kept
}

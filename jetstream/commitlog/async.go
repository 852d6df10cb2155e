package commitlog

import (
	"errors"
	"fmt"

	"peregrine/internal/base/machine/aio"
	"peregrine/internal/base/park"
	"peregrine/internal/vfs"
)

// Small batches are submitted, and the committer parks until their end. So the thread that has run the shard also
// writes, and no thread waits for the disk. Such a write syncs only its own bytes, which is enough without a sync
// interval: then all earlier batches are on disk (I2).

// descriptor is a file of the operating system.
type descriptor interface{ Fd() uintptr }

// openAsync prepares the submission of batches if that is possible, and records the reason if it is not.
func (l *Log) openAsync() {
	file, onDisk := l.files.metaFile.(descriptor)
	switch {
	case !park.Enabled() || !onDisk:
		l.blocking = errors.New("asynchronous writes need the program peregrine with epoll or io_uring, and a GOMAXPROCS above its loops")
	case l.core.options.SyncInterval > 0:
		l.blocking = errors.New("there is a sync interval")
	case !l.files.metaFile.Direct():
		l.blocking = errors.New("the file system has no direct I/O")
	default:
		l.async, l.blocking = aio.New(file.Fd(), l.commit)
	}
}

func (l *Log) closeAsync() {
	if l.async != nil {
		l.commit.Leave() // io_destroy waits
		l.async.Close()
		l.async = nil
	}
}

// Blocking returns the reason why a thread waits for each write, or nil. It is valid after Start.
func (l *Log) Blocking() error { return l.blocking }

// submit does a small transfer without blocking a thread. It returns false if the transfer remains to be done.
func (l *Log) submit(t transfer) (done bool, err error) {
	if l.async == nil || t.buf == nil || len(t.buf) >= largeBatch || len(t.directs) > 0 || !t.target.file.Direct() {
		return false, nil
	}
	if !l.commit.Light() && !l.commit.MaySpin() { // a submitted write would wake two threads, and a blocking one wakes one
		return false, nil
	}
	done, err = l.async.WriteSync(t.target.file.(descriptor).Fd(), t.buf, t.off)
	if vfs.NoRoom(err) { // a direct write leaves nothing in memory that a second one could take for written
		return false, nil
	}
	if err != nil {
		err = fmt.Errorf("commitlog: %s at %d: %w", t.target.file.Name(), t.off, err)
	}
	return done, err
}

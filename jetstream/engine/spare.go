package engine

import (
	"errors"
	"io/fs"

	"peregrine/internal/vfs"
)

// The spare file only reserves space, in case another program fills the disk. That program may also take the space that the
// file returns. So the file shrinks in steps, and keeps an eighth for work that ends the shortage:
//
//	any write finds no space       the file shrinks to an eighth
//	a start, or a checkpoint that  the file shrinks to an eighth, or else to half of its size
//	would remove files
const (
	spareName  = "spare"
	spareKept  = 8
	spareLeast = 16 << 10 // a smaller file is removed
)

// spareSize returns the size of the whole spare file.
func (e *Engine) spareSize() int64 {
	return vfs.AlignDown(min(e.options.SpareBytes, e.room.bytes.Load()/reservePart))
}

// tendSpare adapts the spare file to a measurement. It reports whether that has freed space.
func (e *Engine) tendSpare(free, reserve int64, short bool) (freed bool) {
	r := &e.room
	whole := e.spareSize()
	switch urgent := r.urgent.Swap(false); {
	case r.spare > 0 && (urgent || (short && r.spare > whole/spareKept)):
		return e.releaseSpare() == nil
	case r.spare > whole:
		return e.shrinkSpare(whole) == nil
	case r.spare < whole && !short && free >= reserve+reserve/2+whole-r.spare:
		_ = e.makeSpare(whole) // the next measurement tries again
	}
	return false
}

// openSpare makes room for startup.
func (e *Engine) openSpare() error {
	file, err := e.fs.Stat(spareName)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	e.room.spare = file.Size
	if err != nil || e.releaseSpare() != nil {
		return e.shrinkSpare(0)
	}
	return nil
}

// releaseSpare takes the next step of shrinking.
func (e *Engine) releaseSpare() error {
	size := vfs.AlignDown(min(e.room.spare/2, e.spareSize()/spareKept))
	if size < spareLeast {
		size = 0
	}
	return e.shrinkSpare(size)
}

// shrinkSpare cuts the spare file. It removes the file if that fails, as it may on a full disk with copy-on-write.
func (e *Engine) shrinkSpare(size int64) error {
	if size > 0 {
		if f, err := e.fs.Open(spareName, vfs.Write); err == nil && errors.Join(f.Truncate(size), f.Close()) == nil {
			e.room.spare = size
			return nil
		}
	}
	e.room.spare = 0
	if err := e.fs.Remove(spareName); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// makeSpare creates or enlarges the spare file. After an error the file has its old size, or is gone.
// It syncs the file, because the start after a power cut needs that space too.
func (e *Engine) makeSpare(size int64) error {
	f, err := e.fs.Open(spareName, vfs.Write|vfs.Create)
	if err != nil {
		return err
	}
	if err = errors.Join(vfs.Reserve(f, size), f.Sync(), f.Close()); err != nil {
		return errors.Join(err, e.shrinkSpare(e.room.spare))
	}
	if e.room.spare == 0 {
		if err = e.fs.SyncDir("."); err != nil {
			e.log.Abort(err) // the failure may have lost the name of another file, and no later fsync would report that
		}
	}
	e.room.spare = size
	return err
}

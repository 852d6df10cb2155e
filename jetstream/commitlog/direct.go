package commitlog

import (
	"cmp"
	"errors"
	"math"
	"slices"

	"peregrine/internal/vfs"
)

// The data of a Direct are on disk before their record is written (I7). There are two ways:
//
//	Append ─▶ committer: the files, then the batch           all writers wait for the files
//	WriteDirects: the files ─▶ Append ─▶ committer: the batch   only this writer waits
//
// The first way also works before Start, in a full log and without disk space. On both ways, a started log
// writes and syncs the files of different owners in parallel.

// ownedDirect is a Direct with the owner of its file.
type ownedDirect struct {
	Direct
	owner OwnerID
}

// Started reports whether Start has been called.
func (l *Log) Started() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.timer != nil
}

// WriteDirects writes and syncs the Directs of the batches on another goroutine, and removes them from the batches. Then it calls done,
// which must not block. Until then the caller may only read the batches' records and sizes. Without disk space the Directs
// stay, so the committer repeats them after Append. Any other error stops the log.
//
// A file has one user at a time. So an earlier call must be done, and the writer's earlier batches with Directs must be committed.
// WriteDirects returns false, and does nothing, unless the log is running.
func (w *Writer) WriteDirects(batches []*Batch, done func()) bool {
	batches = slices.Clone(batches)
	l := w.log
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.timer == nil || l.closing || l.core.stopped != nil {
		return false
	}
	l.spawn(w, func() {
		defer done()
		var list []ownedDirect
		for _, b := range batches {
			list = append(list, b.directs...)
		}
		switch err := l.putDirects(list); {
		case err == nil:
			for _, b := range batches {
				clear(b.directs)
				b.directs = b.directs[:0]
			}
		case !vfs.NoRoom(err):
			l.Abort(err)
		}
	})
	return true
}

// putDirects writes data and makes them durable. It changes the order of the list.
func (l *Log) putDirects(list []ownedDirect) error {
	for owners := range slices.Chunk(byOwner(list), cmp.Or(l.core.options.DirectOwnersMax, math.MaxInt)) {
		if err := l.putDirectsOf(owners); err != nil {
			return err
		}
	}
	return nil
}

// putDirectsOf does all writes before the first sync, because a file system with a journal then commits the sizes of all files at once.
func (l *Log) putDirectsOf(owners [][]ownedDirect) error {
	errs := make([]error, len(owners))
	l.each(len(owners), func(i int) {
		for _, d := range owners[i] {
			if errs[i] = d.Write(); errs[i] != nil {
				return
			}
		}
	})
	if err := worstError(errs); vfs.NoRoom(err) {
		return err // everything is written again when there is space
	}
	l.each(len(owners), func(i int) {
		for _, d := range owners[i] {
			errs[i] = errors.Join(errs[i], d.Sync())
		}
	})
	return worstError(errs)
}

// byOwner divides a list into those of its owners. The Directs of one owner keep their order.
func byOwner(list []ownedDirect) (owners [][]ownedDirect) {
	slices.SortStableFunc(list, func(a, b ownedDirect) int { return cmp.Compare(a.owner, b.owner) })
	for from, i := 0, 1; i <= len(list); i++ {
		if i == len(list) || list[i].owner != list[from].owner {
			owners = append(owners, list[from:i])
			from = i
		}
	}
	return owners
}

// worstError returns one of the errors. A lack of space, after which the log tries again, must not hide another failure.
func worstError(errs []error) (found error) {
	for _, err := range errs {
		if err != nil && (found == nil || vfs.NoRoom(found)) {
			found = err
		}
	}
	return found
}

// each calls f for 0 to n-1, in parallel if the log has goroutines.
func (l *Log) each(n int, f func(i int)) {
	if n > 1 && l.helpers != nil {
		inParallel(l.helpers, n, f)
		return
	}
	for i := range n {
		f(i)
	}
}

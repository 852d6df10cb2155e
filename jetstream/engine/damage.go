package engine

import (
	"errors"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"peregrine/jetstream/store"
)

// damageWatch receives every failed read of the blocks of a shard's streams. It reports each damaged file once, and scrubs its
// block at once. That scrub gives up the damaged messages, or lets a replica fetch them. Their readers wait meanwhile.
type damageWatch struct {
	shard *Shard

	mu       sync.Mutex   // guards incoming
	incoming []failedRead // one for each file, and one for all transient errors
	arrived  atomic.Bool  // incoming is not empty

	// Owned by the shard.
	suspects  []*suspect
	reported  map[string]int64 // by file: the time of its report
	transient int64            // the time of the last report of a transient error
}

type failedRead struct {
	stream ID
	file   string // empty for a transient error
	seq    store.Seq
	err    error
}

// A suspect is a block that a reader has found damaged.
type suspect struct {
	failedRead
	scrub   *store.Scrub
	endedAt int64 // 0 until the scrub has ended
}

const (
	// failedReadsMax bounds incoming and suspects. Further failures are dropped; the next read of their blocks reports them.
	failedReadsMax = 1024
	// A block is scrubbed at most once per suspectRest, even if its reads keep failing.
	suspectRest = int64(time.Second)
	// A problem that lasts is reported again after these times.
	damageReminder    = int64(24 * time.Hour)
	transientReminder = int64(time.Minute)
)

// ReadErrors returns the number of reads of blocks that have failed with an I/O error. Any goroutine may call it.
func (e *Engine) ReadErrors() uint64 { return e.readErrors.Load() }

// readFailed is store.Files.ReadFailed. Any goroutine may call it.
func (w *damageWatch) readFailed(stream ID, err error) {
	f := failedRead{stream: stream, err: err}
	if block, ok := errors.AsType[*store.BlockError](err); ok {
		f.file = block.File
		f.seq = block.Seq
	} else {
		w.shard.engine.readErrors.Add(1)
	}
	w.mu.Lock()
	known := slices.ContainsFunc(w.incoming, func(other failedRead) bool { return other.file == f.file })
	if !known && len(w.incoming) < failedReadsMax {
		w.incoming = append(w.incoming, f)
	}
	w.mu.Unlock()
	if !w.arrived.Swap(true) {
		w.shard.bell.Ring()
	}
}

// step runs before the shard starts other jobs, so that a busy stream does not starve its scrub.
func (w *damageWatch) step(now int64) {
	if len(w.suspects) == 0 && !w.arrived.Load() {
		return
	}
	w.arrived.Store(false)
	w.mu.Lock()
	incoming := w.incoming
	w.incoming = nil
	w.mu.Unlock()
	for _, f := range incoming {
		w.receive(f, now)
	}
	w.suspects = slices.DeleteFunc(w.suspects, func(x *suspect) bool { return w.examine(x, now) })
}

func (w *damageWatch) receive(f failedRead, now int64) {
	s := w.shard
	switch {
	case s.streams[f.stream] == nil:
	case f.file != "":
		w.report(Damage{ID: f.stream, Errors: []error{f.err}})
		known := slices.ContainsFunc(w.suspects, func(x *suspect) bool { return x.file == f.file })
		if !known && len(w.suspects) < failedReadsMax {
			w.suspects = append(w.suspects, &suspect{failedRead: f, scrub: store.ScrubAround(f.seq)})
		}
	case w.transient == 0 || now-w.transient >= transientReminder:
		w.transient = now
		s.engine.options.Unavailable(f.stream, f.err)
	}
}

// examine starts the next job for a suspect if its stream is free, and reports whether the suspect can be forgotten.
func (w *damageWatch) examine(x *suspect, now int64) (forget bool) {
	s := w.shard
	st := s.streams[x.stream]
	switch {
	case st == nil || s.closing || (s.failed != nil && st.group != nil):
		return true
	case x.endedAt != 0:
		return now-x.endedAt >= suspectRest
	case st.group != nil:
		if g := st.group; g.repairs() && !g.Examining() { // a leader's own reads have asked already
			g.Examine(x.seq)
		}
		x.endedAt = now
	case st.busy || st.paused() || st.growth != nil || s.running >= s.engine.options.Workers:
	default:
		if j := st.scrub(x.scrub); j != nil {
			s.runScrub(&st.asset, j, x.scrub, func() {})
		} else if x.scrub.Done() {
			x.endedAt = now
		}
	}
	return false
}

// report passes damage to Options.Damaged, without the errors about files that were reported before.
func (w *damageWatch) report(d Damage) {
	now := w.shard.stepped
	maps.DeleteFunc(w.reported, func(_ string, at int64) bool { return now-at >= damageReminder })
	var fresh []error
	for _, err := range d.Errors {
		if block, ok := errors.AsType[*store.BlockError](err); ok {
			if _, known := w.reported[block.File]; known {
				continue
			}
			w.reported[block.File] = now
		}
		fresh = append(fresh, err)
	}
	d.Errors = fresh
	if len(d.Errors)+len(d.Lost) > 0 {
		w.shard.engine.options.Damaged(d)
	}
	if app := w.shard.app; app != nil && len(d.Lost) > 0 {
		app.Lost(d.ID)
	}
}

package engine

import "peregrine/jetstream/commitlog"

// awaiter is an App or GroupApp that knows what its output waits for. The records of other applications never linger.
type awaiter interface {
	// Awaited returns the highest mark that held output has needed.
	Awaited() Mark
}

// callerCounter is an App or GroupApp that counts the clients whose answers wait for its records, see package gather.
type callerCounter interface {
	// TakeCallers returns their number since the last call.
	TakeCallers() int
}

func takeCallers(app any) int {
	if counter, ok := app.(callerCounter); ok {
		return counter.TakeCallers()
	}
	return 0
}

// logPacer is the part of a logWriter that tells the log who waits for a batch. On a slow disk, the record of a delivery would otherwise
// occupy the disk just when the acknowledgement arrives.
type logPacer struct {
	lazyRecords int  // of consumers, and end markers, since the log has last taken a batch
	lazyFrom    Mark // the oldest record that the log may be delaying; 0: none
}

// countCallers follows the turns of a step.
func (w *logWriter) countCallers(app App) {
	callers := takeCallers(app)
	if n := len(w.batches); n > 0 {
		w.batches[n-1].Callers += callers
	}
}

// isLazy reports whether the shard's first batch has only records that may be lazy, and no output waits for them.
func (w *logWriter) isLazy(app App) bool {
	if len(w.batches) > 1 || w.pace.lazyRecords != w.batches[0].Len() {
		return false
	}
	waiter, ok := app.(awaiter)
	return ok && waiter.Awaited() <= w.handed
}

// taken notes that the log has taken a batch, whose first record has this mark.
func (p *logPacer) taken(b *commitlog.Batch, first Mark) {
	p.lazyRecords = 0
	if !b.Lazy {
		p.lazyFrom = 0
	} else if p.lazyFrom == 0 {
		p.lazyFrom = first
	}
}

// hurry ends the wait of lazy records when output needs them.
func (w *logWriter) hurry(app App) {
	if w.pace.lazyFrom != 0 && app.(awaiter).Awaited() >= w.pace.lazyFrom {
		w.pace.lazyFrom = 0
		w.log.Hurry()
	}
}

package overlap

import "peregrine/jetstream/internal/base/timers"

// flush is Stream.AfterFlush for a step that needs all messages. AfterFlush leaves out a silent route, although the server behind
// it may have been late for only a moment. So flush waits for that route, too, unless a server stays down.
type flush struct {
	*Handover
	far      bool
	done     func() // nil after the end
	answered bool   // all routes have answered a fence
	allUpAt  int64  // the last look that found no server down, or else the end of AfterFlush
	timer    timers.Timer
}

// beginFlush runs done as a task, unless stop is called before.
func (h *Handover) beginFlush(far bool, done func()) *flush {
	f := &flush{Handover: h, far: far, done: done}
	f.timer = timers.New(f)
	h.stream.Fence(func() { f.answered = true })
	h.stream.AfterFlush(far, func() {
		if f.answered {
			f.end()
		} else if f.done != nil {
			f.allUpAt = h.replica.Now()
			h.stream.ArmIn(&f.timer, reviewInterval)
		}
	})
	return f
}

func (f *flush) end() {
	if done := f.done; done != nil {
		f.done = nil
		done()
	}
}

// stop ends the wait. f may be nil.
func (f *flush) stop() {
	if f != nil {
		f.done = nil
		f.stream.Disarm(&f.timer)
	}
}

// Fire implements timers.Owner.
func (f *flush) Fire() (more bool) {
	now := f.replica.Now()
	if f.replica.AllUp() {
		f.allUpAt = now
	}
	if f.answered || now-f.allUpAt >= int64(absenceTimeout) {
		f.stream.AfterFlush(f.far, f.end)
	} else {
		f.stream.ArmIn(&f.timer, reviewInterval)
	}
	return false
}

// Title implements timers.Owner.
func (f *flush) Title() string { return f.stream.Title() }

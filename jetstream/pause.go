package jetstream

import (
	"bytes"
	"iter"
	"runtime"
	"slices"

	"peregrine/jetstream/engine"
	"peregrine/jetstream/stream"
)

// One request can cost a walk of millions of subjects. So that other streams of the shard do not
// wait for it, all work of a stream runs as an errand on a coroutine. The store counts its steps,
// and suspends the coroutine when the stream has had its part of a turn. The stream is then paused:
// nothing else touches it, so the request sees and leaves the same state as without a pause.
//
//	errand ─▶ stream paused? ─ yes ─▶ backlog ─▶ in order, in a turn after the pause
//	              │ no
//	              ▼
//	          coroutine ─▶ part used up: paused ─▶ Proceed: one more part in each step ─▶ done
//
// Only one of the shard and its coroutines runs at any time, so they need no lock.
type pauses struct {
	current *runner        // runs now; nil if the shard itself does
	idle    *runner        // has no errand; may be nil
	busy    []*streamAsset // paused or with a backlog; the first one proceeds next
	hurried bool           // errands run to their end
	step    uint64         // number of this step of the engine
	spent   int            // periods of all streams in this step, see store.Messages.Pace
}

// pausing is a stream's part of pauses.
type pausing struct {
	runner  *runner // has the suspended errand; nil if the stream is not paused
	backlog []errand
	listed  bool   // in pauses.busy
	step    uint64 // the step that spent is about
	spent   int
}

// An errand is a unit of work of one stream. Exactly one of items, consumer, ticker and do is set.
type errand struct {
	items    []item
	consumer *consumerAsset // delivers at most budget messages
	budget   int
	ticker   ticker
	due      int64 // in a backlog: the time for ticker, see shard.tick; 0: the present
	do       func()
	bytes    int64 // in a backlog: its part of Stream.backlog
}

const (
	// A stream pauses after streamPeriods in one step, about a millisecond. When all streams
	// together have had shardPeriods, they pause after sharedPeriods.
	streamPeriods, shardPeriods, sharedPeriods = 4, 8, 2
	// backlogItems is the number of items from backlogs that one turn handles. It is more than
	// turnItems, so that a backlog shrinks while publishers go on.
	backlogItems = 2 * turnItems
	// backlogMax is the size of a stream's backlog in bytes at which its clients are not read.
	backlogMax = 8 << 20
)

// runner is a coroutine for errands.
type runner struct {
	next    func() (struct{}, bool)
	stop    func()
	yield   func(struct{}) bool
	stream  *streamAsset // nil when the errand is done
	errand  errand
	more    bool           // result of the errand
	effects stream.Effects // shard.effects while it is suspended
	awaited chan struct{}  // it cannot go on before this is closed; may be nil
}

var _ engine.Pauser = (*shard)(nil)

func (s *shard) newRunner() *runner {
	w := new(runner)
	w.next, w.stop = iter.Pull(func(yield func(struct{}) bool) {
		for w.yield = yield; ; {
			w.more = s.execute(&w.errand)
			w.stream, w.errand = nil, errand{}
			if !yield(struct{}{}) {
				return
			}
		}
	})
	return w
}

// execute does an errand. more is the result of a consumer or ticker.
func (s *shard) execute(e *errand) (more bool) {
	switch {
	case e.consumer != nil:
		return s.runConsumer(e.consumer, e.budget)
	case e.ticker != nil:
		return e.ticker.tick()
	case e.do != nil:
		e.do()
	}
	for k := range e.items {
		if i := &e.items[k]; i.isGet() {
			s.get(i)
		} else {
			s.handle(i)
		}
	}
	return false
}

// paused reports whether the stream is in the middle of an errand that is not running now.
func (a *streamAsset) paused() bool { return a.pause.runner != nil }

// behind reports whether a new request has to wait for earlier work of the stream.
func (a *streamAsset) behind() bool { return a.paused() || len(a.pause.backlog) > 0 }

// submit does an errand after all earlier requests of the stream. It returns true if the errand
// has begun and is paused; then it still uses e.items. Otherwise they are borrowed.
func (s *Stream) submit(e errand) (paused bool) {
	switch a := s.asset; {
	case a == nil:
		s.shard.execute(&e)
	case a.behind():
		a.postpone(e)
	default:
		a.perform(e)
		return a.paused()
	}
	return false
}

// perform begins an errand, or postpones it if the stream is paused. more is the errand's result
// if it is done, and false otherwise.
func (a *streamAsset) perform(e errand) (more bool) {
	s, p := a.shard, &a.shard.pauses
	if a.paused() {
		a.postpone(e)
		return false
	}
	if p.current != nil {
		return s.execute(&e)
	}
	w := p.idle
	if p.idle = nil; w == nil {
		w = s.newRunner()
	}
	w.stream, w.errand = a, e
	return a.proceed(w)
}

// proceed runs the stream's runner until its errand is done or paused.
func (a *streamAsset) proceed(w *runner) (more bool) {
	s, p := a.shard, &a.shard.pauses
	p.current, a.pause.runner = w, nil
	w.next()
	p.current = nil
	if w.stream != nil {
		w.effects, s.effects = s.effects, w.effects
		a.pause.runner = w
		a.enlist()
		return false
	}
	if more = w.more; p.idle != nil {
		p.idle.stop()
	}
	p.idle = w
	return more
}

// resume is proceed for a paused stream. It waits if the runner awaits something.
func (a *streamAsset) resume() {
	s, w := a.shard, a.pause.runner
	if w.awaited != nil {
		<-w.awaited
		w.awaited = nil
	}
	w.effects, s.effects = s.effects, w.effects
	a.proceed(w)
}

// pace is the stream's function for store.Messages.Pace.
func (a *streamAsset) pace(periods int) {
	p, own := &a.shard.pauses, &a.pause
	if p.current == nil || p.current.stream != a || p.hurried {
		return
	}
	if own.step != p.step {
		own.step, own.spent = p.step, 0
	}
	own.spent += periods
	p.spent += periods
	if own.spent >= streamPeriods || own.spent >= sharedPeriods && p.spent >= shardPeriods {
		p.current.yield(struct{}{})
	}
}

// aside runs f on another goroutine, and pauses the stream until f has returned. It is for long
// work that cannot pause. f may use what belongs to this stream alone.
func (a *streamAsset) aside(f func()) {
	s, w := a.shard, a.shard.pauses.current
	if w == nil || w.stream != a || s.pauses.hurried {
		f()
		return
	}
	done := make(chan struct{})
	go func() {
		f()
		close(done)
		s.engine.Ring()
	}()
	w.awaited = done
	w.yield(struct{}{})
}

// waiting reports whether the runner cannot go on yet.
func (w *runner) waiting() bool {
	select {
	case <-w.awaited:
		return false
	default:
		return w.awaited != nil
	}
}

func (a *streamAsset) enlist() {
	if p := &a.shard.pauses; !a.pause.listed {
		a.pause.listed, p.busy = true, append(p.busy, a)
	}
}

// postpone adds an errand to the backlog. It copies the items.
func (a *streamAsset) postpone(e errand) {
	e.items, e.bytes = slices.Clone(e.items), itemBytes
	for k := range e.items {
		i := &e.items[k]
		i.data = bytes.Clone(i.data)
		e.bytes += i.size()
	}
	if e.consumer != nil {
		e.consumer.ready = true // so that it is in no other list
	}
	a.handle.backlog.Add(e.bytes)
	a.pause.backlog = append(a.pause.backlog, e)
	a.enlist()
}

// verdict returns TakenFull if the stream's backlog is full, else the verdict of its shard. Any
// goroutine may call it.
func (s *Stream) verdict(ofShard Verdict) Verdict {
	if s.backlog.Load() >= backlogMax {
		return TakenFull
	}
	return ofShard
}

// catchUp begins the first errand of the backlog, and returns its size in items.
func (a *streamAsset) catchUp() int {
	s, own := a.shard, &a.pause
	e := own.backlog[0]
	own.backlog[0], own.backlog = errand{}, own.backlog[1:]
	if left := a.handle.backlog.Add(-e.bytes); left <= backlogMax/2 && left+e.bytes > backlogMax/2 {
		s.js.core.Room()
	}
	switch {
	case e.ticker != nil && streamOf(e.ticker) == nil:
	case e.consumer != nil && s.flying.Load() > s.js.budget.flying():
		s.ready = append(s.ready, e.consumer)
	case e.due != 0:
		now := s.now
		s.now = e.due
		a.perform(e)
		s.now = now
	default:
		a.perform(e)
	}
	return max(len(e.items), int(e.bytes/(turnBytes/turnItems)), e.budget/4, 1)
}

// serveBacklogs does errands that have waited for the end of a pause. more means that some are left.
func (s *shard) serveBacklogs() (more bool) {
	p := &s.pauses
	if len(p.busy) == 0 {
		return false
	}
	share := max(backlogItems/len(p.busy), 1)
	for _, a := range p.busy {
		for n := 0; n < share && !a.paused() && !a.expiring() && len(a.pause.backlog) > 0; {
			n += a.catchUp()
		}
		more = more || !a.paused() && len(a.pause.backlog) > 0
	}
	p.prune()
	return more
}

// expiring reports whether overdue messages are being removed. A backlog waits for that, because
// long requests would leave too little time for it.
func (a *streamAsset) expiring() bool {
	return a.engine != nil && !a.gone && a.engine.Expiring(a.shard.now)
}

// prune removes the streams from busy that have caught up.
func (p *pauses) prune() {
	p.busy = slices.DeleteFunc(p.busy, func(a *streamAsset) bool {
		if !a.behind() {
			a.pause = pausing{}
		}
		return !a.pause.listed
	})
}

// Proceed implements engine.Pauser. The backlog of a stream waits for the next turn, so the
// engine gets to its own work between two long errands.
func (s *shard) Proceed(now int64, closing bool) (more bool) {
	p := &s.pauses
	if len(p.busy) > 0 {
		s.now, p.hurried = now, closing
		s.turn++
		more = s.resumeSome()
		s.endTurn()
		runtime.Gosched() // goroutines that this turn has woken may wait for this processor
	}
	if closing && p.idle != nil {
		p.idle.stop()
		p.idle = nil
	}
	p.step, p.spent = p.step+1, 0
	return more
}

// resumeSome lets paused streams go on, in turn. more means that another step has work.
func (s *shard) resumeSome() (more bool) {
	p, served := &s.pauses, 0
	for k, a := range p.busy {
		w := a.pause.runner
		if w == nil || w.waiting() && !p.hurried {
			continue
		}
		more = true
		if p.hurried || a.pause.step != p.step && (served == 0 || p.spent < shardPeriods) {
			a.resume()
			served = k + 1
		}
	}
	slices.Reverse(p.busy[:served]) // three reversals move those that were served to the end
	slices.Reverse(p.busy[served:])
	slices.Reverse(p.busy)
	return more
}

// endPauses does the errands that are paused, however long that takes. Backlogs stay.
func (s *shard) endPauses() {
	p := &s.pauses
	p.hurried = true
	for _, a := range p.busy {
		if a.paused() {
			a.resume()
			s.engine.Ring() // for its backlog
		}
	}
	p.hurried = false
}

// owner returns the stream that an item is for.
func (i *item) owner() *Stream {
	switch i.kind {
	case itemCall:
		return i.call.stream
	case itemOrigin:
		return i.origin.stream.handle
	}
	return i.stream
}

// handleWaiting answers a get that has waited for other gets. i owns its memory.
func (s *shard) handleWaiting(i item) {
	switch a := i.owner().asset; {
	case a == nil:
		s.handle(&i)
	case a.paused():
		a.postpone(errand{items: []item{i}}) // so the limits of gets apply again afterwards
	default:
		a.perform(errand{do: func() { s.handle(&i) }})
	}
}

// streamOf returns the stream of a ticker, or nil if the ticker has ended.
func streamOf(t ticker) *streamAsset {
	switch t := t.(type) {
	case *streamAsset:
		if !t.gone {
			return t
		}
	case *consumerAsset:
		if !t.gone {
			return t.stream
		}
	case *originLink:
		if !t.gone {
			return t.stream
		}
	}
	return nil
}

// tick calls a ticker whose time has come, as an errand of its stream. Consumers and links tick
// after the messages in the backlog, with the present time. Otherwise they would miss
// acknowledgements, pull requests and heartbeats that have arrived in time.
func (s *shard) tick(t ticker) (more bool) {
	switch a := streamOf(t); {
	case a == nil:
		return t.tick()
	case a.behind() && t != ticker(a):
		a.postpone(errand{ticker: t, due: s.now})
		return false
	default:
		return a.perform(errand{ticker: t})
	}
}

// do runs f on the stream's shard, after the stream's earlier work. f may use only this stream.
// Any goroutine may call do.
func (s *Stream) do(f func()) { s.shard.soon(func() { s.submit(errand{do: f}) }) }

// do runs f on the shard in its next turn, when no stream is paused. So f may use all streams, but
// it makes them wait for a long request, and overtakes their backlogs. Stream.do is for work on one
// stream. Any goroutine may call do.
func (s *shard) do(f func()) {
	s.soon(func() {
		s.endPauses()
		f()
	})
}

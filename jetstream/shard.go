package jetstream

import (
	"slices"
	"sync"
	"sync/atomic"

	"peregrine/jetstream/consumer"
	"peregrine/jetstream/engine"
	"peregrine/jetstream/stream"
)

// shard runs the streams and consumers of one shard of the engine. All fields
// except inbox and the atomic ones belong to the shard's goroutine.
type shard struct {
	js     *JetStream
	engine *engine.Shard
	index  int

	inbox   inbox
	gets    gets
	pauses  pauses
	fetches fetches

	now      int64
	turn     uint64   // number of this turn
	work     []*batch // batches from the inbox
	at       int      // index of the next item in work[0]
	ready    []*consumerAsset
	touched  []*consumerAsset // consumers with changes to store
	moved    []*originLink    // sources that have copied messages
	warm     []*consumerAsset // hold memory for deliveries
	coolAt   int64            // when to look at them, if there are any
	timers   timers
	effects  stream.Effects
	open     *segment
	tells    bool
	segments []*segment
	spare    []*segment   // empty ones
	flying   atomic.Int64 // bytes that loops have not delivered yet
	assets   map[engine.ID]*streamAsset
	failed   error       // set when nothing can be stored any more
	lost     engine.Mark // with failed: the mark of the last turn

	streams atomic.Int64 // number of streams; the controller reads it to place new ones
}

// inbox holds the work that loops and readers send to a shard.
type inbox struct {
	mu      sync.Mutex // guards batches and calls
	batches []*batch
	calls   []func()

	bytes, msgs atomic.Int64
	full        atomic.Bool
}

const (
	turnItems  = 256 // items that one turn handles: the log writes them while the next turn works
	turnBytes  = 1 << 20
	turnOut    = 1024 // messages that a turn delivers, if few consumers are ready
	readyItems = 256  // messages that a consumer may deliver in any turn
)

// Publishers wake the shard at once if its inbox has so many messages or bytes, because the disk
// would otherwise wait while the shard handles them.
const (
	wakeItems = 32
	wakeBytes = 32 << 10
)

// post sends a batch to the shard. Any goroutine may call it.
func (s *shard) post(b *batch) {
	bytes, msgs := s.inbox.bytes.Add(int64(b.bytes)), s.inbox.msgs.Add(int64(len(b.items)))
	patient := msgs < wakeItems && bytes < wakeBytes && b.onlyForLog()
	s.inbox.mu.Lock()
	s.inbox.batches = append(s.inbox.batches, b)
	s.inbox.mu.Unlock()
	if patient {
		s.engine.RingForLog()
	} else {
		s.engine.Ring()
	}
}

// soon runs f on the shard in its next turn. Streams may be paused then, see do. Any goroutine may call it.
func (s *shard) soon(f func()) {
	s.inbox.mu.Lock()
	s.inbox.calls = append(s.inbox.calls, f)
	s.inbox.mu.Unlock()
	s.engine.Ring()
}

// verdict returns TakenFull if publishers have to wait, else Taken.
func (s *shard) verdict() Verdict { return s.verdictAt(1) }

// readerVerdict is the verdict for acknowledgements, pull requests and gets. Their limit is
// higher, so that consumers go on while publishers wait.
func (s *shard) readerVerdict() Verdict { return s.verdictAt(2) }

// verdictAt returns TakenFull if the inbox has so many times its limit.
func (s *shard) verdictAt(times int64) Verdict {
	o := &s.js.options
	if s.inbox.bytes.Load()/times < s.js.bufferedBytes() && s.inbox.msgs.Load()/times < o.BufferedMsgs {
		return Taken
	}
	s.inbox.full.Store(true)
	return TakenFull
}

// took is called when a batch was handled.
func (s *shard) took(b *batch) {
	o := &s.js.options
	bytes, msgs := s.inbox.bytes.Add(-int64(b.bytes)), s.inbox.msgs.Add(-int64(len(b.items)))
	b.release()
	if bytes <= s.js.bufferedBytes()/2 && msgs <= o.BufferedMsgs/2 && s.inbox.full.CompareAndSwap(true, false) {
		s.js.core.Room()
	}
}

// Turn implements engine.App.
func (s *shard) Turn(now int64) (more bool) {
	s.now = now
	s.turn++
	s.inbox.mu.Lock()
	s.work = append(s.work, s.inbox.batches...)
	clear(s.inbox.batches)
	s.inbox.batches = s.inbox.batches[:0]
	calls := s.inbox.calls
	s.inbox.calls = nil
	s.inbox.mu.Unlock()
	more = s.serveBacklogs()
	for _, f := range calls {
		f()
	}
	more = s.items() || more
	more = s.serveGets() || more
	more = s.fire() || more
	more = s.deliver() || more
	s.endTurn()
	return more
}

// endTurn stores and sends the results of a turn.
func (s *shard) endTurn() {
	s.commit()
	s.savePlaces()
	s.limitFetches()
	s.cool()
	s.seal()
	s.alarm()
}

// items handles messages from loops. more means that some are left.
func (s *shard) items() (more bool) {
	items, bytes := 0, 0
	for len(s.work) > 0 && items < turnItems && bytes < turnBytes {
		b := s.work[0]
		from, owner := s.at, b.items[s.at].owner()
		for ; s.at < len(b.items) && items < turnItems && bytes < turnBytes && b.items[s.at].owner() == owner; s.at++ {
			items, bytes = items+1, bytes+int(b.items[s.at].size())
		}
		if owner.submit(errand{items: b.items[from:s.at]}) {
			b.kept = true
		}
		if s.at < len(b.items) {
			continue
		}
		s.at = 0
		s.work[0] = nil
		s.work = s.work[1:]
		s.took(b)
	}
	return len(s.work) > 0
}

func (s *shard) handle(i *item) {
	switch i.kind {
	case itemCall:
		s.serve(i.call)
		return
	case itemOrigin:
		i.origin.take(i)
		return
	}
	a := i.stream.asset
	if a == nil || a.gone {
		s.absent(i)
		return
	}
	switch i.kind {
	case itemPublish:
		a.publish(i)
	case itemDirect:
		a.direct(i)
	default:
		if c := i.consumer.asset; c != nil && !c.gone {
			c.take(i)
			return
		}
		s.absent(i)
	}
}

// noResponders is what clients get when nobody is behind a subject.
var noResponders = []byte("NATS/1.0 503\r\n\r\n")

// absent answers a message whose stream or consumer was deleted while it was on its way, as if
// it had come a moment later.
func (s *shard) absent(i *item) {
	if _, reply, _, _ := i.parts(); len(reply) > 0 {
		o := s.box(int(i.loop))
		o.add(Outgoing{Place: i.stream.acc.place, To: reply, Header: noResponders})
	}
}

// deliver runs the consumers that are ready. more means that some have more to
// deliver.
func (s *shard) deliver() (more bool) {
	if len(s.ready) == 0 {
		return false
	}
	room := s.js.budget.flying() - s.unsent()
	if room < 0 {
		return false // landed and Durable wake the shard again
	}
	ready := s.ready
	s.ready = nil
	budget := max(readyItems, turnOut/max(len(ready), 1))
	for i, c := range ready {
		if i > 0 && s.open.bytes() > room {
			s.ready = append(ready[i:], s.ready...) // the others come first in the next turn
			return true
		}
		more = c.stream.perform(errand{consumer: c, budget: budget}) || more
	}
	if s.ready == nil {
		s.ready = ready[:0]
	}
	return more
}

// runConsumer lets a consumer deliver at most budget messages. more means that it has others.
func (s *shard) runConsumer(c *consumerAsset, budget int) (more bool) {
	c.ready = false
	if c.gone {
		return false
	}
	s.warmUp(c)
	if more = c.core.Run(s.now, budget); more {
		c.wake()
	}
	c.after()
	return more
}

// coolAfter is how long a consumer is unused before it gives memory back.
const coolAfter = int64(2e9)

// warmUp notes that a consumer may hold memory for deliveries.
func (s *shard) warmUp(c *consumerAsset) {
	if !c.warm {
		if len(s.warm) == 0 {
			s.coolAt = s.now + coolAfter
		}
		c.warm = true
		s.warm = append(s.warm, c)
	}
}

// cool takes memory from consumers that nobody has used for a while.
func (s *shard) cool() {
	if len(s.warm) == 0 || s.now < s.coolAt {
		return
	}
	s.coolAt = s.now + coolAfter
	s.warm = slices.DeleteFunc(s.warm, func(c *consumerAsset) bool {
		if c.stream.paused() || !c.gone && (c.core.LastUsed() > s.now-coolAfter || !c.core.Cool()) {
			return false
		}
		c.dropFetch()
		c.settled, c.warm = nil, false
		return true
	})
	if len(s.warm) == 0 {
		s.warm, s.ready = nil, slices.Clip(s.ready)
	}
}

// commit stores the changes of consumers.
func (s *shard) commit() {
	for _, c := range s.touched {
		c.touched = false
		if c.gone {
			continue
		}
		// If the consumer has stopped, Failed reports that.
		_ = c.core.Commit()
	}
	clear(s.touched)
	s.touched = s.touched[:0]
}

// Durable implements engine.App.
func (s *shard) Durable(engine.Mark) { s.send() }

// Failed implements engine.App.
func (s *shard) Failed(st *engine.StreamAsset, c *engine.ConsumerAsset, err error) {
	if st == nil && c == nil {
		s.stop(err)
	}
	s.js.failed(st, c, err)
}

var _ consumer.Port = (*consumerAsset)(nil)

// Expired implements engine.App. The engine has removed messages because of their age,
// and the stream may have to add markers for them.
func (s *shard) Expired(st *engine.StreamAsset, now int64) {
	if a := s.assets[st.ID()]; a != nil && !a.gone {
		s.now = now
		a.core.Expired(now, &s.effects) // not as an errand, so that markers are logged with the removals
		if !a.memory {
			s.waits()
		}
		a.after(0)
	}
}

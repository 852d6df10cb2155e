package host

import (
	"bytes"
	"errors"
	"sync/atomic"
	"time"

	"peregrine/internal/base/memory"
	"peregrine/internal/seams/peers"
	"peregrine/jetstream/internal/base/port"
	"peregrine/jetstream/internal/state/reads"
	"peregrine/jetstream/store"
)

// gets are requests for stored messages: direct gets and STREAM.MSG.GET. A request of a few
// bytes may cost megabytes, so a shard works only on a few at a time. The others wait here,
// where they do not delay publishers.
//
//	inbox ─▶ waiting ─▶ a page is sent, or read and sent ─▶ done
//	                        ▲            │
//	                        └── begun ◀──┘
type gets struct {
	// Owned by the shard.
	waiting []Item         // oldest first; they own their memory
	begun   []func()       // each sends the next page of an answer
	reading memory.Counter // bytes that reads from disk need now

	// Written by the shard, read by loops.
	size    backlogSize // of waiting
	stalled atomic.Bool // the log is full, so no turn runs

	paused atomic.Int32 // batches that wait for their readers
}

const (
	GetsWaitingMax = 1 << 20 // bytes of queued requests at which reading from their clients pauses, if memory is plentiful
	GetsReadingMax = 8 << 20 // bytes of running reads at which no other read begins
	getsBegunMax   = 32      // incomplete answers at which no other answer begins
	getsPausedMax  = 1024    // batches that wait for their readers; further ones do not wait
	getsPause      = 10 * time.Millisecond
	readBytes      = 8 << 10 // memory overhead of a read, excluding its messages
)

// LeavesGet reports whether a follower leaves a direct get of its server's client to the other replicas, because its shard
// runs no turn. It runs on a loop.
func (st *Stream) LeavesGet(in *port.Incoming) bool {
	return st.shard.gets.stalled.Load() && st.replicated.Load() && !st.Leads() && OwnGet(in)
}

// OwnGet reports whether a get comes from a client of this server.
func OwnGet(in *port.Incoming) bool {
	c, ok := in.Client.(peers.OwnClient)
	return ok && c.Own()
}

// get answers i, which is borrowed, or queues it.
func (s *Shard) get(i *Item) {
	if i.Kind == ItemDirect && i.stream.grouped && i.stream.guard.Hold(i) {
		return
	}
	g := &s.gets
	if len(g.waiting)+len(g.begun) == 0 && s.mayGet() {
		i.stream.serve(i)
		return
	}
	own := *i
	own.Data = bytes.Clone(i.Data)
	g.waiting = append(g.waiting, own)
	s.addBacklog(&g.size, own.Size())
}

// serveGets alternates between incomplete answers and queued requests. more means that the next turn has work to do.
func (s *Shard) serveGets() (more bool) {
	g := &s.gets
	s.schedule.commonBegan = 0
	for n := 0; n < TurnItems && len(g.waiting)+len(g.begun) > 0 && ((n == 0 && s.roomForGets()) || s.mayGet()); n++ {
		if s.commonSliceEnds() {
			break
		}
		if len(g.begun) > 0 {
			next := g.begun[0]
			g.begun[0] = nil
			g.begun = g.begun[1:]
			next()
		}
		if len(g.waiting) > 0 && len(g.begun) < getsBegunMax {
			i := &g.waiting[0]
			g.waiting = g.waiting[1:]
			s.addBacklog(&g.size, -i.Size())
			i.stream.serveWaitingGet(*i)
			*i = Item{}
		}
	}
	return len(g.waiting)+len(g.begun) > 0 && s.roomForGets()
}

// serveWaitingGet answers a get that has waited for other gets. i owns its memory.
func (st *Stream) serveWaitingGet(i Item) {
	if !st.mayBegin() {
		st.postpone(task{items: []Item{i}}) // so the limits of gets apply again afterwards
		return
	}
	st.perform(task{do: func() { st.serve(&i) }})
}

// mayGet reports whether this turn may send more answers to gets.
func (s *Shard) mayGet() bool { return s.output.TurnBytes() < TurnBytes && s.roomForGets() }

// roomForGets reports whether the reads and the undelivered output of the shard are within their
// limits. The shard is woken when either shrinks.
func (s *Shard) roomForGets() bool {
	return s.output.Room() >= 0 && s.gets.reading.Load() < min(s.config.Budget.Output(), GetsReadingMax)
}

// ReadForGet implements leader.Host.
//
// A chunk stays in memory if it is popular, or if it had to be decoded for a small part of its content.
func (st *Stream) ReadForGet(views []store.View, done func([]store.Message, error)) {
	messages := st.asset.Messages
	if len(views) == 1 {
		var m [1]store.Message
		messages.Attach(&views[0])
		if messages.Peek(views[0].Seq(), &m[0]) {
			done(m[:], nil)
			return
		}
		st.prefetchBlock(&views[0])
	} else if msgs := messages.PeekAll(views); msgs != nil {
		done(msgs, nil)
		return
	}
	g := &st.shard.gets
	j := reads.Job{Views: views, Keep: store.Reusable(views, st.shard.config.Budget.Decoded())}
	if len(views) == 1 && messages.Missed(&views[0]) {
		j.Keep = store.ChunkOf(&views[0])
	}
	size := j.Size() + readBytes
	g.reading.Add(size)
	r := &retriedRead{stream: st, epoch: st.epoch, views: views, deadline: st.shard.leaders.Now() + int64(scrubTimeout)}
	r.done = func(msgs []store.Message) {
		g.reading.Add(-size)
		done(msgs, st.unreadable(views, msgs, r.failure))
	}
	j.Failure, j.Done = &r.failure, r.finish
	st.read(j, st.doFirst)
}

// prefetchBlock brings a block with many gets into the page cache, if the whole stream would fit there.
func (st *Stream) prefetchBlock(v *store.View) {
	st.asset.Messages.PrefetchBlock(v, st.shard.config.Budget.Free()/2)
}

// scrubTimeout is the time for which a get waits for the scrub of a damaged block.
const scrubTimeout = 2 * time.Second

// unreadable returns failure if a read has missed a message that the stream still has. A client must not conclude that such
// a message was removed. If the missed messages are lost, the result is a store.LostError.
func (st *Stream) unreadable(views []store.View, msgs []store.Message, failure error) error {
	if !st.grouped && !st.stores() {
		return nil
	}
	var lost error
	for i := range msgs {
		if msgs[i].Seq != 0 {
			continue
		}
		if !st.stores() {
			return failure
		}
		if _, err := st.asset.Messages.View(views[i].Seq()); store.IsLost(err) {
			lost = err
		} else if !errors.Is(err, store.ErrNotFound) {
			return failure
		}
	}
	return lost
}

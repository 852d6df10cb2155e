package fabric

import (
	"sync"
	"sync/atomic"
	"time"

	"peregrine/internal/base/memory"
	"peregrine/internal/seams/peers"
	"peregrine/raft"
)

// A Shard is the raft of one engine shard, with its inboxes. Each turn of that shard calls Receive first and Step last,
// also while the log is full.
type Shard struct {
	Raft *raft.Shard

	fabric *Fabric
	index  int

	progressAt atomic.Int64 // on Options.Clock: the last step in which no record waited for a disk that did nothing
	steppedAt  atomic.Int64

	control inbox // changes of peers, and the messages of the control lane
	entries inbox // the other messages
	first   inbox // all messages of raft.Options.First

	// Owned by the shard; the values at the last step.
	synced   raft.Mark
	progress uint64

	tidyAt time.Duration
	spare  memory.Counter // unused capacity of the inboxes and of raft
}

// An inbox is a queue from any goroutine to the shard.
type inbox struct {
	// The bytes of the items that raft has not got. An item uses the reserve if the main pool is full.
	main, reserve memory.Counter

	mu     sync.Mutex // guards posted
	posted batch

	// Owned by the shard.
	taken batch
	next  int  // index in taken.items
	used  bool // since the last call of tidy
}

// batch holds messages and changes of peers in their order.
type batch struct {
	items  []item
	bodies []byte
}

// item is a message, whose body ends at end in batch.bodies, or else a change of a peer.
type item struct {
	message raft.Message
	end     int
	state   raft.PeerState // Server is 0 for a message

	inReserve bool
	trimmed   bool // only the head of the body is left
}

const (
	itemBytes  = 96       // the memory of an item
	spareBytes = 64 << 10 // a larger batch is kept only while it is needed
	smallBytes = 1 << 10  // the reserve takes a message up to this size whole

	// These bound the part of an inbox that one step takes. A shard with a backlog still runs short steps, which show that
	// it is not stuck, send the answers so far, and serve its clients.
	stepItems, stepBytes = 512, 4 << 20
)

func newShard(f *Fabric, index int, r *raft.Shard) *Shard {
	s := &Shard{Raft: r, fabric: f, index: index}
	budget := f.options.Memory
	s.spare.Attach(budget.Pool(memory.Replication))
	s.control.main.Attach(budget.Pool(memory.Votes))
	for _, in := range []*inbox{&s.first, &s.entries} {
		in.main.Attach(budget.Pool(memory.Entries))
		in.reserve.Attach(budget.Pool(memory.SmallEntries))
	}
	return s
}

// receiveMessages never refuses a frame, because that would stop the messages of all shards on its connection.
func (f *Fabric) receiveMessages(from peers.ServerID, lane peers.Lane, frame []byte) error {
	return raft.Unpack(from, frame, func(m raft.Message) {
		s := f.shards[f.ShardOf(m.Group)]
		it := item{message: raft.Message{From: m.From, Run: m.Run, Group: m.Group}}
		in := &s.control
		if m.Group == f.options.Raft.First {
			in = &s.first
		} else if lane != peers.LaneControl {
			in = &s.entries
		}
		switch {
		case in.main.HasRoom(len(f.shards)):
		case in == &s.control || !in.reserve.HasRoom(len(f.shards)):
			return
		case len(m.Body) > smallBytes:
			it.inReserve = true
			it.trimmed = true
			m.Body = m.Body[:raft.TrimmedBytes]
		default:
			it.inReserve = true
		}
		s.post(in, it, m.Body)
	})
}

// size returns the bytes of the items that raft has not got.
func (in *inbox) size() int64 { return in.main.Load() + in.reserve.Load() }

// post adds an item with a copy of body.
func (s *Shard) post(in *inbox, it item, body []byte) {
	in.mu.Lock()
	b := &in.posted
	first := len(b.items) == 0
	b.bodies = append(b.bodies, body...)
	it.end = len(b.bodies)
	b.items = append(b.items, it)
	q := &in.main
	if it.inReserve {
		q = &in.reserve
	}
	q.Add(int64(itemBytes + len(body)))
	in.mu.Unlock()
	if first {
		s.fabric.options.Ring(s.index)
	}
}

// Receive passes the oldest items of the inboxes to raft.
func (s *Shard) Receive() {
	s.Raft.SetOverflow(s.entries.reserve.Load() > 0)
	s.take(&s.control)
	s.take(&s.first)
	s.take(&s.entries)
}

func (s *Shard) take(in *inbox) {
	if in.size() == 0 {
		return
	}
	in.used = true
	if in.next == 0 {
		in.mu.Lock()
		in.taken, in.posted = in.posted, in.taken
		in.mu.Unlock()
	}
	b := &in.taken
	start := 0
	bytes := 0
	inReserve := 0
	if in.next > 0 {
		start = b.items[in.next-1].end
	}
	for last := min(in.next+stepItems, len(b.items)); in.next < last && bytes < stepBytes; in.next++ {
		it := b.items[in.next]
		it.message.Body = b.bodies[start:it.end]
		start = it.end
		bytes += itemBytes + len(it.message.Body)
		if it.inReserve {
			inReserve += itemBytes + len(it.message.Body)
		}
		if err := s.pass(&it); err != nil {
			s.fabric.Disconnect(it.message.From, err)
		}
	}
	if in.next == len(b.items) {
		in.next = 0
		b.reset()
	}
	in.main.Add(int64(inReserve - bytes))
	in.reserve.Add(int64(-inReserve))
	if in.size() > 0 {
		s.fabric.options.Ring(s.index)
	}
}

// pass gives an item to raft.
func (s *Shard) pass(it *item) error {
	switch {
	case it.state.Server != 0:
		s.Raft.SetPeer(it.state)
		return nil
	case it.trimmed:
		return s.Raft.ReceiveTrimmed(it.message)
	}
	return s.Raft.Receive(it.message)
}

// tidy frees the memory of an inbox that is out of use. It returns the unused bytes that are left.
func (in *inbox) tidy() int64 {
	in.mu.Lock()
	defer in.mu.Unlock()
	if !in.used && in.size() == 0 {
		in.posted.reset()
		in.taken.reset()
	}
	in.used = false
	return int64(in.posted.capacity()+in.taken.capacity()) - in.size()
}

func (b *batch) capacity() int { return cap(b.bodies) + cap(b.items)*itemBytes }

// reset empties a batch, and frees its memory if most of it was unused.
func (b *batch) reset() {
	if room := b.capacity(); room > spareBytes && len(b.bodies)+len(b.items)*itemBytes < room/16 {
		*b = batch{}
	}
	b.items = b.items[:0]
	b.bodies = b.bodies[:0]
}

// Step steps raft, and returns the time after which the shard needs another turn. That is at most a second, and these
// turns prove to the peers that the shard is not stuck.
func (s *Shard) Step() (wait time.Duration) {
	o := &s.fabric.options
	now := o.Clock()
	progress := s.progress
	if o.Progress != nil {
		progress = o.Progress()
	}
	if written, synced := s.Raft.Marks(); synced >= written || synced > s.synced || progress != s.progress {
		s.synced = synced
		s.progress = progress
		s.progressAt.Store(int64(now))
	}
	s.steppedAt.Store(int64(now))
	if now >= s.tidyAt {
		s.tidyAt = now + time.Second
		s.spare.Set(s.control.tidy() + s.first.tidy() + s.entries.tidy() + int64(s.Raft.BufferBytes()))
		if o.Sizes != nil {
			s.Raft.Resize(o.Sizes())
		}
	}
	next := s.Raft.Step(now)
	if o.Memory.Scarce() {
		raft.DropLargeFrames(s.Raft)
	}
	return min(next-now, time.Second-now%time.Second) // together with the heartbeats
}

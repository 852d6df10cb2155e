package fabric

import (
	"sync"
	"sync/atomic"
	"time"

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

	control inbox // changes of peers, and the messages of the control lane
	entries inbox // the other messages
	first   inbox // all messages of raft.Options.First

	// Owned by the shard; the values at the last step.
	synced   raft.Mark
	progress uint64

	tidyAt time.Duration
}

// An inbox is a queue from any goroutine to the shard.
type inbox struct {
	size atomic.Int64 // of the items that raft has not got, in bytes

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
}

const (
	inboxBytes = 16 << 20
	itemBytes  = 80       // the memory of an item
	spareBytes = 64 << 10 // a larger batch is kept only while it is needed

	// These bound the part of an inbox that one step takes. A shard with a backlog still runs short steps, which show that
	// it is not stuck, send the answers so far, and serve its clients.
	stepItems, stepBytes = 512, 4 << 20
)

func (f *Fabric) receiveMessages(from peers.ServerID, lane peers.Lane, frame []byte) error {
	for _, s := range f.shards {
		if lane != peers.LaneControl && s.entries.size.Load() >= inboxBytes {
			return peers.ErrFull
		}
	}
	return raft.Unpack(from, frame, func(m raft.Message) {
		s, it := f.shards[f.ShardOf(m.Group)], item{message: raft.Message{From: m.From, Run: m.Run, Group: m.Group}}
		in := &s.control
		if m.Group == f.options.Raft.First {
			in = &s.first
		} else if lane != peers.LaneControl {
			in = &s.entries
		}
		if in == &s.entries || in.size.Load() < inboxBytes {
			s.post(in, it, m.Body)
		}
	})
}

// post adds an item with a copy of body.
func (s *Shard) post(in *inbox, it item, body []byte) {
	in.mu.Lock()
	b := &in.posted
	first := len(b.items) == 0
	b.bodies = append(b.bodies, body...)
	it.end = len(b.bodies)
	b.items = append(b.items, it)
	in.size.Add(int64(itemBytes + len(body)))
	in.mu.Unlock()
	if first {
		s.fabric.options.Ring(s.index)
	}
}

// Receive passes the oldest items of the inboxes to raft.
func (s *Shard) Receive() {
	s.take(&s.control)
	s.take(&s.first)
	s.take(&s.entries)
}

func (s *Shard) take(in *inbox) {
	if in.size.Load() == 0 {
		return
	}
	in.used = true
	if in.next == 0 {
		in.mu.Lock()
		in.taken, in.posted = in.posted, in.taken
		in.mu.Unlock()
	}
	b, start, bytes := &in.taken, 0, 0
	if in.next > 0 {
		start = b.items[in.next-1].end
	}
	for last := min(in.next+stepItems, len(b.items)); in.next < last && bytes < stepBytes; in.next++ {
		it := b.items[in.next]
		it.message.Body, start = b.bodies[start:it.end], it.end
		bytes += itemBytes + len(it.message.Body)
		if it.state.Server != 0 {
			s.Raft.SetPeer(it.state)
		} else if err := s.Raft.Receive(it.message); err != nil {
			s.fabric.Disconnect(it.message.From, err)
		}
	}
	if in.next == len(b.items) {
		in.next = 0
		b.reset()
	}
	if in.size.Add(-int64(bytes)) > 0 {
		s.fabric.options.Ring(s.index)
	}
}

// tidy frees the memory of an inbox that is out of use.
func (in *inbox) tidy() {
	in.mu.Lock()
	defer in.mu.Unlock()
	if !in.used && in.size.Load() == 0 {
		in.posted.reset()
		in.taken.reset()
	}
	in.used = false
}

// reset empties a batch, and frees its memory if most of it was unused.
func (b *batch) reset() {
	if room := cap(b.bodies) + cap(b.items)*itemBytes; room > spareBytes && len(b.bodies)+len(b.items)*itemBytes < room/16 {
		*b = batch{}
	}
	b.items, b.bodies = b.items[:0], b.bodies[:0]
}

// Step steps raft, and returns the time after which the shard needs another turn. That is at most a second, and these
// turns prove to the peers that the shard is not stuck.
func (s *Shard) Step() (wait time.Duration) {
	o := &s.fabric.options
	now, progress := o.Clock(), s.progress
	if o.Progress != nil {
		progress = o.Progress()
	}
	if written, synced := s.Raft.Marks(); synced >= written || synced > s.synced || progress != s.progress {
		s.synced, s.progress = synced, progress
		s.progressAt.Store(int64(now))
	}
	if now >= s.tidyAt {
		s.tidyAt = now + time.Second
		s.control.tidy()
		s.first.tidy()
		s.entries.tidy()
	}
	return min(s.Raft.Step(now)-now, time.Second-now%time.Second) // together with the heartbeats
}

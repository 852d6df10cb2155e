package fabric

import (
	"sync"
	"sync/atomic"
	"time"

	"peregrine/internal/seams/peers"
	"peregrine/raft"
)

// A Shard is the raft of one engine shard, with its inbox. Each turn of that shard calls Receive first and Step last,
// also while the log is full.
type Shard struct {
	Raft *raft.Shard

	fabric *Fabric
	index  int

	progressAt atomic.Int64 // on Options.Clock: the last step in which no record waited in vain for the disk
	size       atomic.Int64 // of inbox, in bytes

	mu    sync.Mutex // guards inbox
	inbox batch

	// Owned by the shard.
	spare  batch
	synced raft.Mark // at the last step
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
)

func (f *Fabric) receiveMessages(from peers.ServerID, lane peers.Lane, frame []byte) error {
	for _, s := range f.shards {
		if lane != peers.LaneControl && s.size.Load() >= inboxBytes {
			return peers.ErrFull
		}
	}
	return raft.Unpack(from, frame, func(m raft.Message) {
		if s := f.shards[f.ShardOf(m.Group)]; s.size.Load() < 2*inboxBytes {
			s.post(item{message: raft.Message{From: m.From, Run: m.Run, Group: m.Group}}, m.Body)
		}
	})
}

// post adds an item with a copy of body.
func (s *Shard) post(it item, body []byte) {
	s.mu.Lock()
	first := len(s.inbox.items) == 0
	s.inbox.bodies = append(s.inbox.bodies, body...)
	it.end = len(s.inbox.bodies)
	s.inbox.items = append(s.inbox.items, it)
	s.size.Add(int64(itemBytes + len(body)))
	s.mu.Unlock()
	if first {
		s.fabric.options.Ring(s.index)
	}
}

// Receive passes the inbox to raft.
func (s *Shard) Receive() {
	if s.size.Load() == 0 {
		return
	}
	s.mu.Lock()
	b := s.inbox
	s.inbox = s.spare
	s.size.Store(0)
	s.mu.Unlock()
	start := 0
	for _, it := range b.items {
		if it.state.Server != 0 {
			s.Raft.SetPeer(it.state)
			continue
		}
		it.message.Body, start = b.bodies[start:it.end], it.end
		if err := s.Raft.Receive(it.message); err != nil {
			s.fabric.Disconnect(it.message.From, err)
		}
	}
	s.spare = batch{b.items[:0], b.bodies[:0]}
	if room := cap(b.bodies) + cap(b.items)*itemBytes; room > spareBytes && len(b.bodies)+len(b.items)*itemBytes < room/16 {
		s.spare = batch{}
	}
}

// Step steps raft, and returns the time after which the shard needs another turn. That is at most a second, and these
// turns prove to the peers that the shard is not stuck.
func (s *Shard) Step() (wait time.Duration) {
	now := s.fabric.options.Clock()
	if written, synced := s.Raft.Marks(); synced >= written || synced > s.synced {
		s.synced = synced
		s.progressAt.Store(int64(now))
	}
	return min(s.Raft.Step(now)-now, time.Second-now%time.Second) // together with the heartbeats
}

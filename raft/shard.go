package raft

import (
	"math/rand/v2"
	"slices"
	"time"

	etcd "go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"

	"peregrine/internal/base/minheap"
)

// A Shard runs the replicas of many groups. One goroutine owns it and its replicas.
//
// All methods of Shard and Replica only change state. Step calls the machines and sends the frames, so it must
// follow each series of other calls.
type Shard struct {
	options Options
	random  *rand.Rand
	now     time.Duration // of the current or the last step

	replicas map[GroupID]*Replica
	list     []*Replica // the same replicas, in an order determined by the seed
	peers    map[ServerID]*peer
	unsent   []*peer // peers with a frame that has begun
	lingering
	disk diskPace

	fullDisks []ServerID // the servers without space for growing machines
	overflow  bool       // the queue in front of the shard has dropped entries

	written Mark
	synced  Mark
	full    bool
	usage   usage
	replay  replayMemory
	buffers bufferPool
	budget  int         // bytes that this step may still apply
	applied *pb.Message // scratch for reportApplied
	head    []byte      // scratch for records

	// The message that the library handles now.
	repairing  bool // the answer to a tick
	unanswered bool // an append that needs no answer

	// An idle replica is in none of these lists.
	dirty     []*Replica // have work for the next step
	spare     []*Replica // the other array of dirty
	postponed []*Replica // have entries left that exceeded the budget
	waiting   []*Replica // hold messages until an fsync
	blocked   []*Replica // wait for room in the shard before they may propose
	busy      []*Replica // leaders that may need a tick
	campaigns minheap.Heap[*campaignTimer]
	underWay  campaignSlots

	tickAt      time.Duration
	exchangeAt  time.Duration
	framesAgeAt time.Duration
	exchanged   int // the next index in list for the slow exchange
	stats       Stats
}

// Stats holds the sizes of a shard, and counters since its creation.
type Stats struct {
	Replicas    int
	Busy        int // leaders that may need a tick
	WindowBytes int // applied entries in memory
	OpenBytes   int // unapplied entries

	Ticks     uint64
	Campaigns uint64
	Reloads   uint64
	Records   uint64 // given to logs
	Frames    uint64 // sent
	Bytes     uint64 // of these frames
	Dropped   uint64 // received messages that were dropped because of their sender or a limit
}

// peer is another server that is up.
type peer struct {
	id     ServerID
	run    uint64
	frames [LaneSnapshots][]byte // by lane
	unsent bool

	largest [LaneSnapshots]int // frame of each lane since the last call of age

	roundTrip time.Duration
}

// roundsMax bounds the passes of a step over replicas that get new work from each other's machines.
const roundsMax = 8

// NewShard returns a shard without replicas, for which all other servers are down. Errors: ErrInvalid.
func NewShard(o Options) (*Shard, error) {
	if err := o.check(); err != nil {
		return nil, err
	}
	return &Shard{options: o.withDefaults(), random: rand.New(rand.NewPCG(o.Seed, uint64(o.Identity.Server))),
		applied:  &pb.Message{Type: pb.MsgStorageApplyResp.Enum(), From: new(etcd.LocalApplyThread)},
		replicas: map[GroupID]*Replica{}, peers: map[ServerID]*peer{}}, nil
}

// Resize applies Options.WindowBytes and Options.ShardBytes of o.
func (s *Shard) Resize(o Options) {
	o = o.withDefaults()
	s.options.WindowBytes = o.WindowBytes
	s.options.ShardBytes = o.ShardBytes
}

// Replica returns the local replica of a group, or nil.
func (s *Shard) Replica(group GroupID) *Replica { return s.replicas[group] }

// Stats returns sizes and counters.
func (s *Shard) Stats() Stats {
	stats := s.stats
	stats.Replicas = len(s.list)
	stats.Busy = len(s.busy)
	stats.WindowBytes = s.usage.kept
	stats.OpenBytes = s.usage.open
	return stats
}

// Synced reports that all records up to m are on disk. Records that are only written do not count.
func (s *Shard) Synced(m Mark) {
	if m <= s.synced {
		return
	}
	s.synced = m
	s.waiting = slices.DeleteFunc(s.waiting, func(r *Replica) bool {
		if len(r.held) > 0 && r.held[0].mark > m {
			return false
		}
		r.waits = false
		r.touch()
		return true
	})
}

// Marks returns the marks of the newest record and of the newest synced record.
func (s *Shard) Marks() (written, synced Mark) { return s.written, s.synced }

// SetFull reports whether the log is full. Then leaders may not propose, and followers accept no data. Step must
// still be called, because commits allow the checkpoints that free the log.
func (s *Shard) SetFull(full bool) { s.full = full }

// SetPeer passes on a report of the server's Liveness. Each shard needs each report, in order.
func (s *Shard) SetPeer(state PeerState) {
	old := s.peers[state.Server]
	if state.Server == s.options.Identity.Server {
		return
	}
	if old != nil && state.Up && old.run == state.Run {
		old.roundTrip = state.RoundTrip
		return
	}
	if old != nil {
		delete(s.peers, old.id)
		clear(old.frames[:])
		cause := CauseUnreachable
		if state.Run != old.run {
			cause = CauseRestarted
		}
		for _, r := range s.list {
			r.peerDown(old.id, cause)
		}
	}
	if state.Up {
		s.peers[state.Server] = &peer{id: state.Server, run: state.Run, roundTrip: state.RoundTrip}
		for _, r := range s.list {
			r.peerUp(state.Server)
		}
	}
}

// Step does the work that is due, calls the machines and sends one frame for each peer and lane. now is the time
// of a monotonic clock. Step returns the time at which it must be called again, if no other method is called before.
func (s *Shard) Step(now time.Duration) (next time.Duration) {
	s.now = now
	s.budget = s.options.StepBytes
	s.disk.watch(s)
	s.postponed = s.resume(s.postponed, func(r *Replica) { r.postponed = false })
	s.startCampaigns()
	s.tick()
	for range roundsMax {
		if !s.crowded() {
			s.blocked = s.resume(s.blocked, func(r *Replica) { r.blocked = false })
		}
		if len(s.dirty) == 0 {
			break
		}
		s.advance()
	}
	s.exchange()
	s.evict()
	s.replay.limit(s)
	s.flush()
	return s.next()
}

// resume gives work to all replicas of a list, and returns the empty list.
func (s *Shard) resume(list []*Replica, unlist func(*Replica)) []*Replica {
	for _, r := range list {
		unlist(r)
		r.touch()
	}
	clear(list)
	return list[:0]
}

func (s *Shard) advance() {
	list := s.dirty
	s.dirty = s.spare
	for _, r := range list {
		r.dirty = false
		r.advance()
	}
	clear(list)
	s.spare = list[:0]
}

func (s *Shard) next() time.Duration {
	if len(s.dirty) > 0 || len(s.postponed) > 0 || (len(s.blocked) > 0 && !s.crowded()) {
		return s.now
	}
	next := s.exchangeAt
	if s.sendBy != 0 && !s.held {
		next = min(next, s.sendBy)
	}
	if len(s.busy) > 0 {
		next = min(next, s.tickAt)
	}
	if len(s.campaigns) > 0 {
		next = min(next, s.nextCampaign())
	}
	return next
}

// crowded reports whether the shard as a whole limits proposals. The entries of a group without a leader do not count:
// they stay for as long as its quorum is down, and they do not grow.
func (s *Shard) crowded() bool {
	return s.full || s.usage.open-s.usage.leaderless >= s.options.ShardBytes
}

// send adds a message to the frame for its server. It drops the message if that server is down.
func (s *Shard) send(group GroupID, b *body) {
	p := s.peers[b.to.Server()]
	if p == nil {
		return
	}
	lane := b.kind.lane()
	s.prompt = s.prompt || (lane == LaneEntries && !s.mayLinger(b))
	if len(p.frames[lane]) == 0 {
		p.frames[lane] = appendFrameHead(p.frames[lane], frameMessages, s.options.Identity.Run)
	}
	p.frames[lane] = appendMessage(p.frames[lane], group, b)
	if len(p.frames[lane]) >= frameBytes {
		s.sendFrame(p, lane)
	} else if !p.unsent {
		p.unsent = true
		s.unsent = append(s.unsent, p)
	}
}

func (s *Shard) sendFrame(p *peer, lane Lane) {
	frame := p.frames[lane]
	if len(frame) == 0 {
		return
	}
	p.largest[lane] = max(p.largest[lane], len(frame))
	s.stats.Frames++
	s.stats.Bytes += uint64(len(frame))
	s.options.Transport.Send(p.id, lane, frame)
	p.frames[lane] = frame[:0]
	if cap(frame) > 2*appendBytes {
		p.frames[lane] = nil
	}
}

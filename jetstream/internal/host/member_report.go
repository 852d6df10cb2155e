package host

import (
	"maps"
	"slices"

	"peregrine/jetstream/api"
	"peregrine/jetstream/engine"
	"peregrine/jetstream/internal/assignment"
	"peregrine/jetstream/internal/leader"
	"peregrine/jetstream/internal/nanos"
	"peregrine/jetstream/store"
	"peregrine/raft"
)

// Copy describes a member that does not lead, as its store has it.
type Copy struct {
	Account   string
	Config    *api.StreamConfig
	State     api.StreamState  // without the number of consumers
	Cluster   *api.ClusterInfo // only with details
	Consumers []CopiedConsumer
}

// CopiedConsumer is a consumer, or the position of a source. The shard leaves the decoding of Entry to the caller.
type CopiedConsumer struct {
	ID                  engine.ID
	Entry               []byte // immutable; see replica.ReadConsumer
	Delivered, AckFloor store.Position
	AckPending          int
}

// Gathered is the result of GatherMembers for one stream. Neither part is set for a stream that was deleted meanwhile.
type Gathered[T any] struct {
	Leads bool
	Led   T
	Copy  *Copy
}

// GatherMembers is like Gather, but it also describes the members that do not lead. Details may need the disk.
func GatherMembers[T any](streams []*Stream, details bool, ask func(*leader.Stream) T, done func([]Gathered[T])) {
	gather(streams, func(st *Stream) (g Gathered[T]) {
		if g.Leads = st.Leads(); g.Leads {
			g.Led = ask(st.leader)
		} else if m := st.member; m != nil && !m.closed {
			g.Copy = m.copy(details)
		}
		return g
	}, done)
}

func (m *member) copy(details bool) *Copy {
	st := m.stream
	c := &Copy{Account: m.wanted.Account, Config: st.handle.Config()}
	if m.wanted.Transition != nil {
		c.Config = m.wanted.Config
	}
	if details {
		c.Cluster = m.Info()
	}
	if st.asset == nil {
		return c
	}
	st.asset.Consumers(func(a *engine.ConsumerAsset) {
		c.Consumers = append(c.Consumers, CopiedConsumer{a.ID(), a.Meta(), a.State.Delivered(), a.State.AckFloor(), a.State.NumPending()})
	})
	messages := st.asset.Messages
	c.State.Msgs, c.State.Bytes = messages.Held()
	if first, last := messages.Bounds(); last > 0 {
		c.State.FirstSeq, c.State.LastSeq = uint64(first), uint64(last)
	}
	if details && m.follows() && m.group.Readable() {
		if s, err := messages.State(); err == nil {
			c.State.FirstTime, c.State.LastTime = nanos.Time(s.FirstTime), nanos.Time(s.LastTime)
			c.State.NumSubjects, c.State.NumDeleted = s.Subjects, int(s.NumDeleted)
		}
	}
	return c
}

// Elections returns the number of elections that this server has won. Any goroutine may call it.
func (c *Cluster) Elections() uint64 { return c.elections.Load() }

// Repairs returns the number of times that a stream in files has needed data from its peers because of damage. Any goroutine
// may call it.
func (c *Cluster) Repairs() uint64 { return c.repairs.Load() }

// MemberStatus describes the local member of a stream, for monitoring and health checks.
type MemberStatus struct {
	ID            assignment.ID
	Account, Name string
	Leads         bool
	// Current is true for a leader, and for a follower that has a leader and all that is known to be committed.
	Current bool
	Err     error       // reason why the member has stopped or could not be opened
	Raft    raft.Status // zero for a stream without a group
	Cluster *api.ClusterInfo

	Messages, Bytes   uint64
	FirstSeq, LastSeq uint64
}

// surveyPiece is the number of members that a survey describes in one turn of a shard.
const surveyPiece = 256

// Survey describes all open members, ordered by id. done runs on the controller.
func (c *Cluster) Survey(done func([]MemberStatus)) {
	ids := slices.Sorted(maps.Keys(c.replicas))
	all, left := make([]MemberStatus, len(ids)), len(c.config.Shards)
	members, byShard := make([]*member, len(ids)), make([][]int, len(c.config.Shards))
	for i, id := range ids {
		members[i] = c.replicas[id].member
		shard := members[i].shard.Index()
		byShard[shard] = append(byShard[shard], i)
	}
	var visit func(s *Shard, rest []int)
	visit = func(s *Shard, rest []int) {
		s.post(func() {
			n := min(len(rest), surveyPiece)
			for _, i := range rest[:n] {
				all[i] = members[i].status()
			}
			if n < len(rest) {
				visit(s, rest[n:])
				return
			}
			s.config.Controller(func() {
				if left--; left == 0 {
					done(all)
				}
			})
		})
	}
	for _, s := range c.config.Shards {
		visit(s, byShard[s.Index()])
	}
}

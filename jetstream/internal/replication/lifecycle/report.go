package lifecycle

import (
	"maps"
	"math"
	"slices"

	"peregrine/jetstream/api"
	"peregrine/jetstream/engine"
	"peregrine/jetstream/internal/base/nanos"
	"peregrine/jetstream/internal/shard/host"
	"peregrine/jetstream/internal/shard/leader"
	"peregrine/jetstream/internal/state/assignment"
	"peregrine/jetstream/store"
	"peregrine/raft"
)

// Copy describes a replica that does not lead, as its store has it.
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

// Gathered is the result of Gather for one stream. Neither part is set for a stream that was deleted meanwhile.
type Gathered[T any] struct {
	Leads bool
	Led   T
	Copy  *Copy
}

// Depth says how much Gather has to find out.
type Depth int

// Each depth includes the earlier ones.
const (
	Totals    Depth = iota
	Details         // may need the disk
	Consumers       // may have to count their messages
)

// Gather is like host.Gather, but it also describes the replicas that do not lead.
func Gather[T any](streams []*host.Stream, depth Depth, ask func(*leader.Stream) T, done func([]Gathered[T])) {
	host.GatherStreams(streams, depth == Consumers, func(st *host.Stream) (g Gathered[T]) {
		g.Leads = st.Leads()
		if g.Leads {
			g.Led = ask(st.Leader())
		} else if r := replicaOf(st); r != nil && !r.Closed() {
			g.Copy = r.copy(depth >= Details)
		}
		return g
	}, done)
}

func (r *Replica) copy(details bool) *Copy {
	st := r.stream
	c := &Copy{Account: r.wanted.Account, Config: st.Handle().Config()}
	if r.wanted.Transition != nil {
		c.Config = r.wanted.Config
	}
	if details {
		c.Cluster = leaderPort{r}.Info()
	}
	if st.Asset() == nil {
		return c
	}
	st.Asset().Consumers(func(a *engine.ConsumerAsset) {
		c.Consumers = append(c.Consumers, CopiedConsumer{a.ID(), a.Meta(), a.State.Delivered(), a.State.AckFloor(), a.State.NumPending()})
	})
	messages := st.Asset().Messages
	c.State.Msgs, c.State.Bytes = messages.Held()
	if first, last := messages.Bounds(); last > 0 {
		c.State.FirstSeq, c.State.LastSeq = uint64(first), uint64(last)
	}
	if details && r.Follows() && r.group.Readable() {
		if s, err := messages.State(); err == nil {
			c.State.FirstTime = nanos.Time(s.FirstTime)
			c.State.LastTime = nanos.Time(s.LastTime)
			c.State.NumSubjects = s.Subjects
			c.State.NumDeleted = int(min(s.NumDeleted, math.MaxInt))
		}
	}
	return c
}

// Elections returns the number of elections that this server has won. Any goroutine may call it.
func (c *Cluster) Elections() uint64 { return c.elections.Load() }

// Repairs returns the number of times that a file-backed stream has needed data from its peers because of damage. Any
// goroutine may call it.
func (c *Cluster) Repairs() uint64 { return c.repairs.Load() }

// Status describes the local replica of a stream, for monitoring and health checks.
type Status struct {
	ID            assignment.ID
	Account, Name string
	Leads         bool
	// Current is true for a leader, and for a follower that has a leader and all that is known to be committed.
	Current bool
	Err     error            // reason why the replica has stopped or could not be opened
	Raft    raft.Status      // zero for a stream without a group
	Cluster *api.ClusterInfo // only with details
	// CurrentOn has the names of the servers whose replicas a leader calls current.
	CurrentOn []string

	Messages, Bytes   uint64
	FirstSeq, LastSeq uint64
}

// surveyPiece is the number of replicas that a survey describes in one turn of a shard.
const surveyPiece = 256

// Survey describes all open replicas, ordered by id. done runs on the controller. Details take most of the time.
func (c *Cluster) Survey(details bool, done func([]Status)) {
	ids := slices.Sorted(maps.Keys(c.replicas))
	all := make([]Status, len(ids))
	left := len(c.shards)
	replicas := make([]*Replica, len(ids))
	byShard := make([][]int, len(c.shards))
	for i, id := range ids {
		replicas[i] = c.replicas[id].replica
		shard := replicas[i].shard.Index()
		byShard[shard] = append(byShard[shard], i)
	}
	var visit func(s *shard, rest []int)
	visit = func(s *shard, rest []int) {
		s.Post(func() {
			n := min(len(rest), surveyPiece)
			for _, i := range rest[:n] {
				all[i] = replicas[i].status(details)
			}
			if n < len(rest) {
				visit(s, rest[n:])
				return
			}
			s.toController(func() {
				left--
				if left == 0 {
					done(all)
				}
			})
		})
	}
	for _, s := range c.shards {
		visit(s, byShard[s.Index()])
	}
}

// status describes the replica for Survey.
func (r *Replica) status(details bool) Status {
	st := r.stream
	s := Status{ID: r.wanted.ID, Account: r.wanted.Account, Name: st.Handle().Name, Leads: st.Leads(), Err: r.err}
	if details {
		s.Cluster = leaderPort{r}.Info()
	}
	s.Current = s.Leads
	if r.group != nil && r.group.Raft() != nil {
		s.Raft, s.Current = r.group.Raft().Status(), s.Leads || r.group.Readable()
	}
	if s.Leads && !r.Growing() {
		s.CurrentOn = leaderPort{r}.currentOn(&s.Raft)
	}
	if st.Asset() != nil {
		first, last := st.Asset().Messages.Bounds()
		s.FirstSeq, s.LastSeq = uint64(first), uint64(last)
		s.Messages, s.Bytes = st.Asset().Messages.Held()
	}
	return s
}

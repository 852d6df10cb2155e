package lifecycle

import (
	"errors"
	"sync/atomic"

	"peregrine/jetstream/api"
	"peregrine/jetstream/engine"
	"peregrine/jetstream/internal/base/port"
	"peregrine/jetstream/internal/base/timers"
	"peregrine/jetstream/internal/replication/failover"
	"peregrine/jetstream/internal/replication/freshness"
	"peregrine/jetstream/internal/replication/growth"
	"peregrine/jetstream/internal/replication/intake"
	"peregrine/jetstream/internal/replication/overlap"
	"peregrine/jetstream/internal/replication/repair"
	"peregrine/jetstream/internal/shard/host"
	"peregrine/jetstream/internal/state/assignment"
	"peregrine/jetstream/internal/state/output"
	"peregrine/jetstream/internal/state/replica"
	"peregrine/jetstream/store"
	"peregrine/raft"
)

// Replica makes one stream of a shard match its assignment. state.go has its life.
type Replica struct {
	leaderState
	stream *host.Stream
	handle *Handle // only the controller may look into it

	state   state
	err     error // reason for the state failed
	wanted  *assignment.Stream
	self    assignment.AssignedReplica // in wanted
	data    *streamData
	barrier *output.Barrier // of a group's present epoch; it is closed when the epoch ends
	leadership
	damagedStarts int // leaderships in a row that damage has kept from starting

	// Parts with states of their own.
	intake     intake.Intake
	planned    *leaderTransfer // may be nil
	handover   *overlap.Handover
	turns      turns
	subjects   subjects
	conversion growth.Conversion
	repairer   repair.Repairer
	gets       *freshness.Guard
	successor  *failover.Successor

	// The shard writes these, and other goroutines read them.
	chosen      atomic.Bool // an operator has made this replica the leader
	unsupported atomic.Pointer[replica.Stored]
}

func newReplica(h *Handle, s *shard) *Replica {
	c := h.cluster
	a := h.wanted
	st := s.NewStream(c.config.Directory.Account(a.Account), a.Config)
	r := &Replica{cluster: c, shard: s, account: a.Account, stream: st, handle: h, wanted: a}
	r.self, _ = a.On(c.config.View.Self())
	r.turns = turns{Replica: r, timer: timers.New(&r.turns)}
	r.subjects.Replica = r
	r.served = r
	r.intake = intake.New(&s.intake, st, intakePort{r})
	r.handover = overlap.New(st, handoverPort{r})
	r.conversion = growth.NewConversion(st, growthPort{r})
	r.repairer = repair.New(st, repairPort{r})
	r.gets = freshness.New(&s.freshness, st, r)
	r.successor = failover.New(&s.failover, st, r)
	st.Join(&r.turns, r.handover, r.gets)
	host.SetNumbered(st, &r.intake)
	return r
}

// replicaOf returns the replica that serves a stream, or nil without a cluster. Any goroutine may call it.
func replicaOf(st *host.Stream) *Replica {
	if t, ok := st.Replica().(*turns); ok {
		return t.Replica
	}
	return nil
}

// KeepPull is failover.Successor.KeepPull for a stream of a cluster. A loop calls it.
func KeepPull(st *host.Stream, consumer []byte, in *port.Incoming) (done bool) {
	return replicaOf(st).successor.KeepPull(consumer, in)
}

// Assignment returns the newest assignment that the shard has got.
func (r *Replica) Assignment() *assignment.Stream { return r.wanted }

// Self returns the replica's id.
func (r *Replica) Self() raft.ReplicaID { return r.self.Replica }

// Term returns the term in which the replica leads its group, or 0.
func (r *Replica) Term() raft.Term { return r.term }

// open begins to serve the data, or creates it.
func (r *Replica) open(d *streamData) {
	st := r.stream
	a := r.wanted
	r.data = d
	switch {
	case r.Closed() || r.stopsAtOpening():
	case d.stored != nil && d.stored.Offline != "":
		r.fail(errors.New(d.stored.Offline), api.ErrStreamOfflineReason.With(d.stored.Offline))
	case a.Group != 0 && (d.asset == nil || d.asset.Group() != nil || !growth.Converts(a, r.Self())):
		st.SetGrouped(true)
		st.SetReplicated()
		r.cluster.config.Place(a.Group, r.shard.Index())
		d.openGroup(r.spec(), r.bootstrapEntry(), store.Limits{}, r.groupOpened)
	case len(d.retired) > 0 || (d.asset != nil && d.asset.Group() != nil):
		r.fail(errGrown, api.ErrStreamOfflineReason.With(errGrown.Error()))
	case d.asset != nil:
		d.stored = nil
		st.Attach(d.asset)
		r.alignCompression()
		r.storeOpened(nil)
	default:
		st.CreateStore(r.entry(a.Revision), r.storeOpened)
	}
}

// storeOpened starts the leader of a stream without a group.
func (r *Replica) storeOpened(err error) {
	if err != nil {
		r.failCreation(err)
		return
	}
	r.data.asset = r.stream.Asset()
	if !r.Closed() {
		r.enter(starting)
		r.stream.Submit(r.expect(startDue{}).happen)
	}
}

// assign takes a later assignment.
func (r *Replica) assign(a *assignment.Stream) {
	r.wanted = a
	r.self, _ = a.On(r.cluster.config.View.Self())
	if errors.Is(r.err, errGrown) {
		r.err = nil
		r.enter(opening)
		r.shard.withData(a.ID, r.open)
	}
	r.alignCompression()
	r.tellLiving()
	r.setVoters()
	r.Resubscribe()
	r.stream.Submit(r.reconcile)
}

// alignCompression follows the assignment instead of the group's entries, because a snapshot has the configuration after its messages.
func (r *Replica) alignCompression() {
	if j := r.stream.Journal(); j != nil {
		j.AlignCompression(r.wanted.Config)
	}
}

// errGrown can follow a rescue of the meta group.
var errGrown = errors.New("the meta group has forgotten that the stream was scaled; raise its number of replicas again")

func (r *Replica) failCreation(err error) {
	r.fail(err, api.ErrStreamCreate.With("error creating store for stream: "+err.Error()))
}

// fail reports that the replica cannot serve its stream.
func (r *Replica) fail(cause error, answer *api.Error) {
	r.err = cause
	if !r.Closed() {
		r.enter(failed)
	}
	if !errors.Is(cause, raft.ErrLostState) {
		r.stream.Log().Errorf("JetStream %s cannot be served here: %v", r.stream.Title(), cause)
		r.report(func(e assignment.ReplicaEvents) { e.Failed(answer) })
		return
	}
	if !r.stream.InMemory() {
		repairPort{r}.Repaired(0)
	}
	id := r.Self()
	r.report(func(e assignment.ReplicaEvents) { e.Lost(id, cause) })
}

// close stops serving the stream. deleted means that the caller deletes its data.
func (r *Replica) close(deleted bool) {
	st := r.stream
	st.EndPause()
	r.enter(closed)
	r.gets.Reset()
	st.Disarm(&r.turns.timer)
	r.conversion.Close()
	r.successor.Close()
	switch {
	case r.group != nil:
		r.leaveGroup(deleted)
	case deleted:
		st.DeleteLeader(false)
	default:
		st.Resign()
	}
	st.Meter().Set(0, 0)
	r.endLeadership()
}

// report calls f on the controller, unless the replica was closed by then.
func (r *Replica) report(f func(assignment.ReplicaEvents)) {
	r.reportToController(func() { f(r.handle.events) })
}

// reportToController is report for a function that needs no events.
func (r *Replica) reportToController(f func()) {
	r.shard.toController(func() {
		if r.handle.replica == r {
			f()
		}
	})
}

// entry returns the entry for a new store.
func (r *Replica) entry(revision uint64) *replica.StreamEntry {
	a := r.wanted
	return &replica.StreamEntry{Account: a.Account, Created: a.Created, Config: *a.Config, ID: uint64(a.ID), Revision: revision,
		Restoring: a.Restoring}
}

// bootstrapEntry returns the entry for a new replica of a group. The initial voters may know different revisions, but need
// equal states. So the entry has only what the local store needs, and the first leader writes the rest.
func (r *Replica) bootstrapEntry() *replica.StreamEntry {
	a := r.wanted
	cfg := api.StreamConfig{Name: a.Config.Name, Storage: a.Config.Storage, Compression: a.Config.Compression}
	return &replica.StreamEntry{Account: a.Account, Created: a.Created, Config: cfg, ID: uint64(a.ID)}
}

func (r *Replica) spec() engine.GroupSpec {
	a := r.wanted
	spec := groupSpec(a.Group, r.self.Replica, a.InitialVoters, a.Replicas())
	spec.OnlyInStart = r.self.Start
	return spec
}

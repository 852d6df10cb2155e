package lifecycle

import (
	"errors"

	"peregrine/internal/seams/peers"
	"peregrine/jetstream/engine"
	"peregrine/jetstream/internal/shard/leader"
	"peregrine/jetstream/internal/state/replica"
)

// growthPort is a replica as a growth.Convertible.
type growthPort struct{ *Replica }

var errLostConsumers = errors.New("a consumer of the stream is damaged, and must be deleted first")

func (r growthPort) Reconcile() { r.reconcile() }

func (r growthPort) CheckConvertible() error {
	if len(r.shard.Config().Health.LostConsumers(r.stream.Asset().ID())) > 0 {
		return errLostConsumers
	}
	return r.stream.Leader().CheckReplicable()
}

func (r growthPort) Convert() {
	s := r.shard
	st := r.stream
	r.enter(growing)
	st.SetGrouped(true)
	if s.Env().Levels.AllHave(peers.LevelVersion05) {
		st.Asset().Messages.ShareLosses()
	}
	r.data.creating = true
	r.cluster.config.Place(r.wanted.Group, s.Index())
	o := r.entry(r.revision).Options(s.Config().Keys(r.wanted.Account, st.Handle().Name))
	s.Engine().GrowGroup(st.Asset(), r.spec(), o, r.converted)
}

// converted takes the new group. The replica stays in the state growing until it is elected.
func (r growthPort) converted(g *engine.Group, err error) {
	switch {
	case r.Closed():
	case err != nil:
		r.enter(leading)
		r.stream.SetGrouped(false)
		r.conversion.Fail(err)
	default:
		r.setGroup(g)
		r.barrier = r.shard.Output().NewBarrier(committedLog{})
		r.stream.SetReplicated()
		r.data.dropDefinitions()
		r.tellLiving()
		g.SetApp(r.Replica)
	}
	r.data.created()
}

// leadOn makes the leader of the unreplicated stream the new group's first leader. The epoch is kept, because the work in
// flight belongs to the same leader.
func (r *Replica) leadOn() {
	r.enter(leading)
	r.reported = 0
	r.barrier.Close()
	r.barrier = r.shard.Output().NewBarrier(r.log)
	r.stream.SwitchBarrier(r.barrier)
	var o leader.Options
	r.turns.CompleteOptions(&o)
	r.stream.Leader().Replicate(o)
	r.setVoters()
	r.stream.Do(r.expect(grown{}).happen)
}

// setVoters makes a leader work towards the wanted replicas.
func (r *Replica) setVoters() {
	if r.term == 0 {
		return
	}
	entry, _, err := replica.ReadStream(r.stream.Asset().Meta())
	if err != nil {
		return // the start of the leader reports it
	}
	if err := r.change.Reconcile(r.group.Raft(), r.wanted, r.self, entry.Revision); err != nil {
		r.stream.Log().Errorf("JetStream %s cannot change its members: %v", r.stream.Title(), err)
	}
}

// changing reports whether the replica leads a change that it has not reported as settled.
func (r *Replica) changing() bool { return r.term != 0 && r.change.InFlight(r.wanted) }

func (r *Replica) handOverIfLeaving() {
	if r.changing() && r.change.MustHandOver(r.group.Raft(), r.wanted, r.self) {
		_ = r.handOver(0) // the timer tries again
		r.stream.ArmIn(&r.turns.timer, drainRetry)
	}
}

// reportSettled notifies the controller that a change is complete. It runs as a task.
func (r *Replica) reportSettled() {
	if r.changing() && r.stream.Leads() && r.change.Settle(r.group.Raft(), r.wanted, r.self, r.revision) {
		r.afterCommit(changeCommitted{r.wanted.Revision})
	}
}

package lifecycle

import (
	"cmp"
	"time"

	"peregrine/jetstream/internal/base/timers"
	"peregrine/jetstream/internal/shard/host"
	"peregrine/jetstream/internal/shard/leader"
	"peregrine/jetstream/internal/state/output"
	"peregrine/jetstream/store"
)

// turns answers the questions that the shard's turns have about a replica. It implements host.Replica.
type turns struct {
	*Replica
	busyAt int64        // since then the group takes no work; 0: it does
	timer  timers.Timer // for the next look at busyAt, and at a leader that is to leave
}

// busyRetry is the time for which further messages wait after a timeout.
const busyRetry = 20 * time.Millisecond

// Admit implements host.Replica. A leader must be allowed to propose, and its held output must be within its limit. A
// follower waits for the end of a long entry.
func (t *turns) Admit() bool {
	s := t.shard
	l := t.log
	switch {
	case t.Growing():
		return false
	case l == nil && t.Replaying():
		s.ArmAt(&t.timer, s.Now()+int64(time.Millisecond))
		return false
	case l == nil:
		return true
	case t.busy():
		t.busyAt = cmp.Or(t.busyAt, s.Now())
		s.ArmAt(&t.timer, t.busyAt+t.timeout())
		return false
	}
	if turn := s.Leaders().Turn(); l.turn != turn {
		l.turn = turn
		l.turnMark = t.group.Mark()
	}
	t.busyAt = 0
	t.stream.SetPullsPassed(false)
	return true
}

// busy reports whether the group of a leader takes no work.
func (t *turns) busy() bool {
	if t.outputDrain.Stops() {
		return true
	}
	return t.group.MayWrite() != nil || t.handover.Transferring() || t.barrier.Held() > t.shard.Config().Budget.Output()/2
}

// timeout returns the time for which the clients of a busy group wait. It is long if the group only waits for slow disks, or for
// a change of its replicas, each step of which takes a round trip to the new servers.
func (t *turns) timeout() int64 {
	late := t.shard.Now() >= t.busyAt+int64(host.BusyTimeout) // OnlyLeader allocates
	if !t.stream.Shard().HoldsLink() && (t.changing() || (late && t.OnlyLeader())) {
		return int64(host.StallTimeout)
	}
	return int64(host.BusyTimeout)
}

// Fire implements timers.Owner.
func (t *turns) Fire() (more bool) {
	now := t.shard.Now()
	t.handOverIfLeaving()
	switch {
	case t.busyAt == 0:
	case t.handover.Active() || t.planned != nil: // the successor serves these messages
		t.busyAt = now - int64(host.BusyTimeout-busyRetry)
	case t.log != nil && !t.stream.Paused() && !t.busy(): // a full log may have kept the shard from its turns
		t.busyAt = 0
	case now >= t.busyAt+t.timeout():
		t.busyAt = now - t.timeout() + int64(busyRetry)
		t.stream.RefuseBacklog()
	}
	return false
}

// Title implements timers.Owner.
func (t *turns) Title() string { return t.stream.Title() }

// Uncommitted implements host.Replica.
func (t *turns) Uncommitted() int {
	if t.log == nil {
		return 0
	}
	return int(t.group.Mark() - t.group.Safe())
}

// Exists implements host.Replica.
func (t *turns) Exists() bool { return t.cluster.config.View.ByID(t.wanted.ID) != nil }

// OnlyLeader implements host.Replica.
func (t *turns) OnlyLeader() bool {
	if t.Growing() {
		return true
	}
	if !t.stream.Leads() || t.group == nil || t.group.Raft() == nil {
		return false
	}
	reached, voters := t.reachableVoters()
	return 2*(reached+1) >= voters // the other half alone elects nobody
}

// ReadMark implements host.Replica.
func (t *turns) ReadMark() output.Mark {
	if t.log == nil {
		return 0
	}
	return t.log.Mark()
}

// AwaitRepair implements host.Replica.
func (t *turns) AwaitRepair(seq store.Seq, retry func()) { t.repairer.AwaitMessage(seq, retry) }

// Failover implements host.Replica.
func (t *turns) Failover() *leader.Failover { return t.successor.Deliveries() }

// CompleteOptions implements host.Replica.
func (t *turns) CompleteOptions(o *leader.Options) {
	o.Cluster = leaderPort{t.Replica}
	if t.group != nil {
		o.Journal = &groupJournal{Journal: t.stream.Journal(), group: t.group, log: t.log, barrier: t.barrier}
		o.IDs = t.group
		o.Activity = t.group
	} else if t.stream.InMemory() {
		o.Journal = memoryJournal{t.stream.Journal(), companion{t.Replica}}
	}
}

package host

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"peregrine/jetstream/api"
	"peregrine/jetstream/engine"
	"peregrine/jetstream/internal/assignment"
	"peregrine/jetstream/internal/leader"
	"peregrine/jetstream/internal/replica"
	"peregrine/jetstream/store"
	"peregrine/raft"
)

// This file has a member's part in a change of its stream's servers. The leader of a stream without a group first grows a
// group of one voter. It stays the same leader, so its clients only wait for a moment:
//
//	leader ─ grow ─▶ tasks wait: checkpoint, group ─ Lead ─▶ leader ─ setVoters ─▶ learners, joint change ─▶ Settled

// changeState is the part of a member for such a change.
type changeState struct {
	growing  bool  // from grow until the first Lead
	obstacle error // the reason why the last attempt to grow has failed

	steered *assignment.Stream // the assignment whose voters raft has got in this leadership
	settled *assignment.Stream // the last one that was reported as settled in this leadership

	salvagedTo store.Seq  // the last sequence that salvage has dealt with in this leadership
	gathering  *gathering // may be nil
}

// growRetry is the time between two attempts to grow a group.
const growRetry = 2 * time.Second

var errLostConsumers = errors.New("a consumer of the stream is damaged, and must be deleted first")

// foundsAlone reports whether the member is to bring the data that it has had without a group into its group.
func (m *member) foundsAlone() bool {
	return m.group == nil && slices.Equal(m.wanted.Founders, []raft.ReplicaID{m.self.Replica})
}

// grow turns the stream into a group, if its assignment has one. It runs in a task of the leader.
func (m *member) grow() {
	s, st, d := m.shard, m.stream, m.data
	if !m.foundsAlone() || m.growing || m.obstacle != nil {
		return
	}
	if len(s.config.Health.LostConsumers(st.asset.ID())) > 0 {
		m.failGrowth(errLostConsumers)
		return
	}
	if err := st.leader.CheckReplicable(); err != nil {
		m.failGrowth(err)
		return
	}
	m.growing, st.grouped, d.creating = true, true, true
	m.cluster.config.Place(m.wanted.Group, s.Index())
	o := m.entry(m.revision).Options(s.config.Keys(m.wanted.Account, st.handle.Name))
	s.engine.GrowGroup(st.asset, m.spec(), o, func(g *engine.Group, err error) {
		switch {
		case m.closed:
		case err != nil:
			m.growing, st.grouped = false, false
			m.failGrowth(err)
		default:
			m.group, d.office, m.lane = g, &m.office, s.output.NewLane(committedLog{})
			st.replicated.Store(true)
			d.dropDefinitions()
			m.tellLiving()
			g.SetApp(m)
		}
		d.created()
	})
}

func (m *member) failGrowth(err error) {
	m.shard.config.Env.Log.Warnf("JetStream %s cannot get other replicas yet: %v", m.title(), err)
	m.obstacle = err
	m.shard.armIn(&m.timer, growRetry)
}

// retryGrowth runs when the member's timer fires after failGrowth.
func (m *member) retryGrowth() {
	m.obstacle = nil
	m.stream.submit(task{do: m.configure})
}

// leadOn lets the leader from before the growth go on as the first leader of the group.
func (m *member) leadOn() {
	st := m.stream
	m.growing, m.reported = false, 0
	m.lane.Close()
	m.lane = m.shard.output.NewLane(m.log)
	*st.out = m.shard.output.Queue(m.lane) // the same queue, because work under way belongs to the same leader
	var o leader.Options
	m.complete(&o)
	st.leader.Replicate(o)
	m.setVoters()
	st.Do(func() {
		if m.configure(); st.Leads() {
			st.leader.AdviseElected()
		}
	})
}

// abortGrowth ends the leader from before the growth, if the group has stopped or reloaded before its first Lead.
func (m *member) abortGrowth() {
	if m.growing {
		m.growing = false
		m.demote()
		m.report(assignment.ReplicaEvents.Follows)
	}
}

// setVoters makes a leader work towards the wanted members. An assignment that is older than the stream's own entry may
// name replicas that are deleted by now. A salvage must end before another replica can lead.
func (m *member) setVoters() {
	if m.term == 0 {
		return
	}
	entry, _, err := replica.ReadStream(m.stream.asset.Meta())
	if err != nil || entry.Revision > m.wanted.Revision || entry.Revision == 0 && m.wanted.Salvaged {
		return
	}
	voters := m.wanted.Voters()
	if m.leaves() { // see passOnIfLeaving
		voters = append(voters, m.self.Replica)
	}
	steer := m.group.Raft().SetVoters
	if len(m.wanted.Leaving) == 0 { // no copy goes, so nothing needs to wait for a new server that is down
		steer = m.group.Raft().SetVotersByMajority
	}
	if err := steer(voters); err == nil {
		m.steered = m.wanted
	} else if !errors.Is(err, raft.ErrNotLeader) {
		m.shard.config.Env.Log.Errorf("JetStream %s cannot change its members: %v", m.title(), err)
	}
}

func (m *member) leaves() bool { return !slices.Contains(m.wanted.Members, m.self) }

// passOnIfLeaving makes a leader that leaves hand over when all wanted members vote. Its successor removes it. Unlike
// the transfer within a joint change, this hand-over loses no publish.
func (m *member) passOnIfLeaving() {
	if m.changing() && m.leaves() && m.steered == m.wanted && m.group.Raft().Status().Settled {
		_ = m.handOver(0) // the timer tries again
		m.shard.armIn(&m.timer, drainRetry)
	}
}

// changing reports whether the member leads a change that it has not reported as settled.
func (m *member) changing() bool {
	return m.term != 0 && m.wanted.Transition != nil && m.settled != m.wanted
}

// reportSettled tells the controller the end of a change, when both the voters and the revision are committed. So each
// later leader knows that revision. It runs as a task.
func (m *member) reportSettled() {
	a := m.wanted
	if m.changing() && !m.leaves() && m.steered == a && m.stream.Leads() && m.revision >= a.Revision && m.group.Raft().Status().Settled {
		m.settled = a
		m.stream.out.Then(func() { m.report(func(e assignment.ReplicaEvents) { e.Settled(a.Revision) }) })
	}
}

// desired describes the change that is under way, or returns nil.
func (m *member) desired(status *raft.Status) *api.DesiredCluster {
	view, a := m.cluster.config.View, m.wanted
	t := a.Transition
	if t == nil {
		return nil
	}
	d := &api.DesiredCluster{Created: t.Created, Name: view.ClusterOf(a.Members[0].Replica.Server()), Status: m.awaited(status),
		Origin: &api.DesiredOrigin{Replicas: t.Replicas, Placement: t.Placement}}
	for _, p := range view.Peers(a.Wanted()) {
		d.Replicas = append(d.Replicas, &api.DesiredPeer{Name: p.Name, Offline: p.Offline, Peer: p.Peer})
	}
	return d
}

// pending reports whether a wanted replica has no vote yet. A replica without state knows only the assignment.
func (m *member) pending(id raft.ReplicaID, status *raft.Status) bool {
	t := m.wanted.Transition
	switch {
	case !slices.Contains(m.wanted.Voters(), id):
		return false
	case status.Last > 0:
		return !slices.Contains(status.Members.Voters, id)
	}
	return t != nil && !slices.Contains(t.Servers, id.Server())
}

// awaited tells what a change waits for. Only the leader knows the progress of new replicas.
func (m *member) awaited(status *raft.Status) *api.DesiredStatus {
	view := m.cluster.config.View
	switch {
	case m.obstacle != nil:
		return &api.DesiredStatus{Type: "blocked", Description: "waiting to switch to replicated writes", Err: m.obstacle.Error()}
	case m.stream.Leads() && (m.group == nil || m.growing):
		return &api.DesiredStatus{Type: "snapshot", Description: "waiting to switch to replicated writes"}
	case status.Leader == 0 && (status.Last > 0 || view.Leader(m.wanted.ID) == 0): // a new replica may not have heard the leader
		return &api.DesiredStatus{Type: "quorum", Description: "waiting for a leader"}
	}
	var result *api.DesiredStatus
	for _, id := range m.wanted.Voters() {
		name := view.Peer(id.Server()).Name
		i := slices.IndexFunc(status.Followers, func(f raft.FollowerStatus) bool { return f.Replica == id })
		switch {
		case !m.pending(id, status):
		case !view.Up(id.Server()):
			return &api.DesiredStatus{Type: "unavailable", Description: fmt.Sprintf("waiting for peer '%s' to come online", name)}
		case view.Obstacle(m.wanted, id.Server()) != "":
			return &api.DesiredStatus{Type: "catchup", Description: fmt.Sprintf("waiting for peer '%s' to catch up", name), Err: view.Obstacle(m.wanted, id.Server())}
		case i >= 0 && !status.Followers[i].Reachable:
			result = &api.DesiredStatus{Type: "unavailable", Description: fmt.Sprintf("waiting for peer '%s' to start its replica", name)}
		case result == nil:
			result = &api.DesiredStatus{Type: "catchup", Description: "waiting for catchup to add peer"}
		}
	}
	switch {
	case result != nil:
		return result
	case status.Settled && !m.leaves():
		return &api.DesiredStatus{Type: "meta", Description: "waiting for the meta leader"}
	}
	return &api.DesiredStatus{Type: "membership", Description: "waiting for the change of members"}
}

// Retire implements assignment.Host.
func (c *Cluster) Retire(id assignment.ID, generation uint32) {
	s := c.shards[id]
	if s == nil {
		return
	}
	s.post(func() {
		s.withData(id, func(d *streamData) {
			if d.asset != nil && d.asset.Group() != nil && d.asset.Group().Spec().Replica.Generation() <= generation {
				d.retire(d.asset.Group())
				d.asset, d.stored = nil, nil
			}
		})
	})
}

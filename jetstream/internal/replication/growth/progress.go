package growth

import (
	"fmt"
	"slices"

	"peregrine/jetstream/api"
	"peregrine/jetstream/internal/state/assignment"
	"peregrine/raft"
)

// Progress has the values from which STREAM.INFO describes a change.
type Progress struct {
	View   *assignment.View
	Wanted *assignment.Stream
	Self   assignment.AssignedReplica
	Status *raft.Status // zero without a group
	// Obstacle is the result of Conversion.Obstacle.
	Obstacle error
	// Unconverted means that the replica leads the stream, but not yet as a group.
	Unconverted bool
}

// Desired describes the change that is in flight, or returns nil.
func (p Progress) Desired() *api.DesiredCluster {
	view := p.View
	a := p.Wanted
	t := a.Transition
	if t == nil {
		return nil
	}
	d := &api.DesiredCluster{Created: t.Created, Name: view.ClusterOf(a.Assigned[0].Replica.Server()), Status: p.awaited(),
		Origin: &api.DesiredOrigin{Replicas: t.Replicas, Placement: t.Placement}}
	for _, peer := range view.Peers(a.Wanted()) {
		d.Replicas = append(d.Replicas, &api.DesiredPeer{Name: peer.Name, Offline: peer.Offline, Peer: peer.Peer})
	}
	return d
}

// Pending reports whether a wanted replica has no vote yet. A replica without state knows only the assignment.
func (p Progress) Pending(id raft.ReplicaID) bool {
	t := p.Wanted.Transition
	switch {
	case !slices.Contains(p.Wanted.Voters(), id):
		return false
	case p.Status.Last > 0:
		return !slices.Contains(p.Status.Members.Voters, id)
	}
	return t != nil && !slices.Contains(t.Servers, id.Server())
}

// awaited tells what a change waits for. Only the leader knows the progress of new replicas.
func (p Progress) awaited() *api.DesiredStatus {
	view := p.View
	switch {
	case p.Obstacle != nil:
		return &api.DesiredStatus{Type: "blocked", Description: "waiting to switch to replicated writes", Err: p.Obstacle.Error()}
	case p.Unconverted:
		return &api.DesiredStatus{Type: "snapshot", Description: "waiting to switch to replicated writes"}
	case p.Status.Leader == 0 && (p.Status.Last > 0 || view.Leader(p.Wanted.ID) == 0): // a new replica may not have heard the leader
		return &api.DesiredStatus{Type: "quorum", Description: "waiting for a leader"}
	}
	var result *api.DesiredStatus
	for _, id := range p.Wanted.Voters() {
		name := view.Peer(id.Server()).Name
		i := slices.IndexFunc(p.Status.Followers, func(f raft.FollowerStatus) bool { return f.Replica == id })
		switch {
		case !p.Pending(id):
		case !view.Up(id.Server()):
			return &api.DesiredStatus{Type: "unavailable", Description: fmt.Sprintf("waiting for peer '%s' to come online", name)}
		case view.Obstacle(p.Wanted, id.Server()) != "":
			return &api.DesiredStatus{Type: "catchup", Description: fmt.Sprintf("waiting for peer '%s' to catch up", name),
				Err: view.Obstacle(p.Wanted, id.Server())}
		case i >= 0 && !p.Status.Followers[i].Reachable:
			result = &api.DesiredStatus{Type: "unavailable", Description: fmt.Sprintf("waiting for peer '%s' to start its replica", name)}
		case result == nil:
			result = &api.DesiredStatus{Type: "catchup", Description: "waiting for catchup to add peer"}
		}
	}
	switch {
	case result != nil:
		return result
	case p.Status.Settled && !leaves(p.Wanted, p.Self):
		return &api.DesiredStatus{Type: "meta", Description: "waiting for the meta leader"}
	}
	return &api.DesiredStatus{Type: "membership", Description: "waiting for the change of members"}
}

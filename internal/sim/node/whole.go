package node

import (
	"slices"

	"peregrine/jetstream/engine"
	"peregrine/raft"
)

// Whole reports whether the cluster has made up for all lost replicas: all servers run, each group has a leader, and
// its voters are exactly the replicas that run and follow this leader. It cannot see damage that no server has found.
func (n *Network) Whole() bool {
	groups, holders := map[raft.GroupID][]raft.Status{}, map[raft.GroupID][]*Node{}
	for _, node := range n.nodes {
		if node.Unwell() || node.Failing(n.s.Now()) || !node.process.addReplicas(groups, holders) {
			return false
		}
	}
	for id, running := range groups {
		// An outdated disk may have a stream that was deleted since. The server keeps it, and does not serve it.
		if forgotten := len(holders[id]) == 1 && holders[id][0].damaged; !forgotten && !whole(running) {
			return false
		}
	}
	return true
}

// addReplicas adds the running replicas of the process to their groups, and reports whether there is any.
func (p *process) addReplicas(groups map[raft.GroupID][]raft.Status, holders map[raft.GroupID][]*Node) (some bool) {
	if p.engine == nil {
		return false
	}
	for _, shard := range p.engine.Shards() {
		shard.Streams(func(st *engine.StreamAsset) {
			if g := st.Group(); g != nil {
				running := groups[g.Spec().Group]
				if list := holders[g.Spec().Group]; !slices.Contains(list, p.node) {
					holders[g.Spec().Group] = append(list, p.node)
				}
				if g.Err() == nil && g.Raft() != nil {
					running, some = append(running, g.Raft().Status()), true
				}
				groups[g.Spec().Group] = running
			}
		})
	}
	return some
}

func whole(running []raft.Status) bool {
	i := slices.IndexFunc(running, func(s raft.Status) bool { return s.Role == raft.Leader })
	if i < 0 {
		return false
	}
	leader := running[i]
	voters := leader.Members.Voters
	return len(running) == len(voters) &&
		!slices.ContainsFunc(leader.Followers, func(f raft.FollowerStatus) bool { return !f.Reachable || f.Snapshot }) &&
		!slices.ContainsFunc(running, func(s raft.Status) bool {
			return s.Leader != leader.Replica || s.Term != leader.Term || s.Installing || len(s.Members.Outgoing) > 0 ||
				!slices.Equal(s.Members.Voters, voters) || !slices.Contains(voters, s.Replica)
		})
}

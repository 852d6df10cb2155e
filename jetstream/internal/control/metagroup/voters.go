package metagroup

import (
	"cmp"
	"slices"

	"peregrine/jetstream/internal/state/assignment"
)

// spreadVoters orders servers, which come oldest first, by their claim to a vote: the oldest server of each cluster, then
// the second oldest of each, and so on. So the loss of one cluster takes as few voters as possible.
//
// The servers in a cluster of leaf nodes never vote, and are returned apart. A cluster that has a voter is no such cluster:
// its servers only wait for the answer of a hub with another domain.
func (ls *leaderState) spreadVoters(servers []*assignment.Server) (candidates, leaves []*assignment.Server) {
	leaf, votes := map[string]bool{}, map[string]bool{}
	for _, s := range servers {
		leaf[s.Cluster] = leaf[s.Cluster] || s.Leaf
		votes[s.Cluster] = votes[s.Cluster] || ls.voterOn(s.ID()) != 0
	}
	count := map[string]int{}
	place := map[*assignment.Server]int{}
	for _, s := range servers {
		if leaf[s.Cluster] && !votes[s.Cluster] {
			leaves = append(leaves, s)
			continue
		}
		count[s.Cluster]++
		candidates = append(candidates, s)
		place[s] = count[s.Cluster]
	}
	slices.SortStableFunc(candidates, func(a, b *assignment.Server) int { return cmp.Compare(place[a], place[b]) })
	return candidates, leaves
}

// Avoid tells all servers that this one should lead no stream of these accounts, and then calls done on the controller. Any
// goroutine may call it.
func (n *Node) Avoid(accounts []string, done func()) {
	n.do(func() {
		n.avoids = accounts
		n.view.SetAvoided(n.self, accounts)
		n.shareStatus()
		done()
	})
}

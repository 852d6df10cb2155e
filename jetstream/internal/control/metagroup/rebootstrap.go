package metagroup

import (
	"cmp"
	"fmt"
	"slices"

	"peregrine/internal/seams/peers"
	"peregrine/jetstream/api"
	"peregrine/jetstream/internal/state/assignment"
	"peregrine/raft"
)

// A group with at least one survivor needs no help, see raft.Replica.SetLiving. This file is for a group whose replicas
// are all empty, such as that of a stream in memory after a restart of all servers.

// Empty implements assignment.ReplicaEvents.
func (e *replicaEvents) Empty(found assignment.Emptiness) {
	if e.opening == e {
		e.empty = found
		e.sendReport()
	}
}

// hearEmpty notes that a replica of s is empty, and bootstraps the group again when all are. Reports count only if their
// senders knew the present replicas. A lost replica could otherwise have filled one of them since.
func (ls *leaderState) hearEmpty(s *assignment.Stream, from peers.ServerID, e assignment.Emptiness) {
	if e.Generation != s.Generation || ls.empty[s.ID][from] == e {
		return
	}
	if ls.empty[s.ID] == nil {
		ls.empty[s.ID] = map[peers.ServerID]assignment.Emptiness{}
	}
	reports := ls.empty[s.ID]
	servers := s.Servers()
	reports[from] = e
	if slices.ContainsFunc(servers, func(id peers.ServerID) bool { return reports[id].Generation == 0 }) {
		return
	}
	log := ls.node.env.Log
	if slices.ContainsFunc(servers, func(id peers.ServerID) bool { return reports[id].Files }) {
		log.Errorf("JetStream stream '%s > %s' is offline, because all its replicas are damaged. "+
			"Their files stay until the stream is rescued or deleted (see docs/operations.md#a-stream-is-offline)", s.Account, s.Name())
		return
	}
	if s.AllReplaced() {
		log.Warnf("JetStream stream '%s > %s' is offline, because none of its servers has its files. %s", s.Account, s.Name(),
			assignment.MissingVolumes)
		return
	}
	log.Warnf("JetStream stream '%s > %s' has lost the messages of all its replicas, "+
		"and begins again without messages (see docs/operations.md#messages-are-lost)", s.Account, s.Name())
	ls.node.env.Losses.Rescues.Add(1)
	// Any initial voter may win the first election. So each one must know the newest consumer, and then the most deletions.
	behind := func(a, b peers.ServerID) int {
		return cmp.Or(cmp.Compare(reports[b].Newest, reports[a].Newest), cmp.Compare(reports[a].Consumers, reports[b].Consumers))
	}
	initialVoters := s.Wanted()
	best := slices.MinFunc(initialVoters, behind)
	ls.put(ls.rebootstrapped(s, slices.DeleteFunc(initialVoters, func(id peers.ServerID) bool { return behind(id, best) > 0 })), nil)
}

// Salvage lets a stream whose replicas are all damaged go on with the best of them. Without force it changes nothing, and
// its error has the warning. It is for the meta leader.
func (n *Node) Salvage(id assignment.ID, force bool, done func(warning string, err *api.Error)) {
	s, err := n.changeable(id)
	if err != nil {
		done("", err)
		return
	}
	ls := n.lead
	reports := ls.empty[id]
	servers := s.Servers()
	if silent := slices.DeleteFunc(slices.Clone(servers),
		func(id peers.ServerID) bool { return reports[id].Generation != 0 }); len(silent) > 0 {
		done("", api.ErrClusterRescue.With("the replicas on these servers are sound or down: "+ls.names(silent)))
		return
	}
	best, donors, last := rankCopies(servers, reports)
	warning := fmt.Sprintf("stream '%s > %s' goes on with the copy on %s, which has %d messages up to sequence %d. ",
		s.Account, s.Name(), ls.names([]peers.ServerID{best}), reports[best].Messages, reports[best].LastSeq)
	if len(donors) > 0 {
		warning += fmt.Sprintf("The copies on %s fill its gaps up to sequence %d. ", ls.names(donors), last)
	}
	warning += "It loses the messages that are unreadable in all of these, and may lose the newest changes of messages and consumers"
	if !force {
		done("", api.ErrClusterRescue.With("with force, "+warning))
		return
	}
	n.env.Log.Warnf("JetStream %s", warning)
	n.env.Losses.Rescues.Add(1)
	s = ls.rebootstrapped(s, []peers.ServerID{best})
	s.Salvaged = true
	s.Donors = donors
	s.SalvageTo = last
	ls.put(s, func(err *api.Error) { done(warning, err) })
}

// rankCopies returns the server with the best damaged copy, the others that can fill its gaps, and their last sequence.
// As in an election, the newest log is the best one: an older one can have more messages, which were never committed.
func rankCopies(servers []peers.ServerID,
	reports map[peers.ServerID]assignment.Emptiness) (best peers.ServerID, donors []peers.ServerID, last uint64) {
	byLog := !slices.ContainsFunc(servers, func(id peers.ServerID) bool { return reports[id].LastSeq > 0 && !reports[id].Donor })
	rank := func(id peers.ServerID) []uint64 {
		r := reports[id]
		whole := uint64(1)
		if !byLog { // the log of a copy from before the last bootstrap has unrelated terms
			return []uint64{r.LastSeq, r.Messages}
		}
		if r.Gaps {
			whole = 0
		}
		return []uint64{r.Term, r.Index, whole, r.Messages}
	}
	ranked := slices.SortedStableFunc(slices.Values(servers), func(a, b peers.ServerID) int { return slices.Compare(rank(b), rank(a)) })
	for _, id := range ranked[1:] {
		if r := reports[id]; r.Donor && r.LastSeq > 0 && reports[ranked[0]].Donor {
			donors = append(donors, id)
			last = max(last, r.LastSeq)
		}
	}
	return ranked[0], donors, max(last, reports[ranked[0]].LastSeq)
}

// rebootstrapped returns a copy of s in which all replicas have a new generation, and those on some servers bootstrap the group.
func (ls *leaderState) rebootstrapped(s *assignment.Stream, initialVoters []peers.ServerID) *assignment.Stream {
	if s = s.Clone(); s.Transition != nil {
		s = ls.revised(s)
	}
	s.Generation++
	s.InitialVoters = nil
	s.Salvaged = false
	s.Donors = nil
	s.SalvageTo = 0
	if sameServers(initialVoters, s.Wanted()) { // the replicas take their order
		for i, server := range initialVoters {
			s.Assigned[i].Replica = raft.NewReplicaID(server, 0)
		}
	}
	for _, list := range [][]assignment.AssignedReplica{s.Assigned, s.Leaving} {
		for i, m := range list {
			list[i] = ls.newReplica(s, m.Replica.Server())
		}
	}
	for _, server := range initialVoters {
		s.InitialVoters = append(s.InitialVoters, raft.NewReplicaID(server, s.Generation))
	}
	return s
}

package metagroup

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"peregrine/internal/seams/peers"
	"peregrine/jetstream/api"
	"peregrine/jetstream/internal/state/assignment"
)

// An operator takes replicas off a server in one of two ways:
//
//	evacuate   the replica leaves when the others hold the data, so nothing is lost
//	remove     the replica counts as lost at once, so a group without a quorum can go on, see raft.Replica.SetLiving
//
// A replica on a server that is up is never removed while its stream depends on it.
//
// For a whole server, the server's record is committed first. Each meta leader then reconciles the streams until none of them
// is on such a server, and fills the streams that have too few replicas.

// reconcileInterval is the time between two attempts to fill streams. A server that comes up causes one at once.
const reconcileInterval = 5 * time.Second

// removal is a request to remove a server that waits for its answer.
type removal struct {
	server   peers.ServerID
	deadline time.Duration // 0 until the record is committed
	done     func(*api.Error)
}

// find returns the server with a name, or with the id that the API shows.
func (ls *leaderState) find(nameOrPeer string) *assignment.Server {
	for _, id := range sortedKeys(ls.servers) {
		if s := ls.servers[id]; s.Name == nameOrPeer || s.Peer() == nameOrPeer {
			return s
		}
	}
	return nil
}

func (ls *leaderState) names(servers []peers.ServerID) string {
	var names []string
	for _, p := range ls.node.view.Peers(servers) {
		names = append(names, p.Name)
	}
	return strings.Join(names, ", ")
}

// RemovePeer replaces the replica of a stream on one server. With evacuate, or if the server is up, the replica leaves only when
// its successor has the data. A repeated removal does not wait for that, unless the stream depends on the replica.
// warning says what the stream may lose, or is empty.
func (n *Node) RemovePeer(id assignment.ID, peer string, evacuate bool, done func(warning string, err *api.Error)) {
	s, err := n.changeable(id)
	if err != nil {
		done("", err)
		return
	}
	ls := n.lead
	server := ls.find(peer)
	i := slices.IndexFunc(s.Servers(), func(id peers.ServerID) bool { return server != nil && ls.holder(id) == server })
	if i < 0 {
		done("", api.ErrClusterPeerNotMember.Err())
		return
	}
	from := s.Servers()[i]
	if evacuate && from != server.ID() {
		done("", api.ErrStreamOffline.Err())
		return
	}
	servers := ls.successors(s, from)
	if len(servers) < len(s.Assigned) {
		done("", api.ErrPeerRemap.Err())
		return
	}
	var warning string
	switch {
	case evacuate || (slices.Contains(s.Wanted(), from) && n.view.Up(from)):
		s = ls.evacuated(s, from, servers)
	case ls.dependsOn(s, from):
		done("", errStillNeeded(server, []*assignment.Stream{s}))
		return
	default:
		s, warning = ls.dropped(s, from, servers)
	}
	ls.put(s, func(err *api.Error) { done(warning, err) })
}

// successors returns the replicas of a stream without one server, and with as many others as fit.
func (ls *leaderState) successors(s *assignment.Stream, from peers.ServerID) []peers.ServerID {
	kept := without(s.Wanted(), from)
	if len(kept) == len(s.Assigned) {
		return kept
	}
	return ls.completed(s, kept)
}

// completed returns kept, followed by as many other servers as a stream needs and as fit.
func (ls *leaderState) completed(s *assignment.Stream, kept []peers.ServerID) []peers.ServerID {
	except := slices.Concat(ls.down(kept), without(s.Servers(), kept...))
	servers, _ := ls.candidates(except...).Complete(ls.home(s, s.Config.Placement), s.Config, kept, nil) // the caller counts them
	return servers[:min(len(servers), assignment.ReplicasMax-len(without(s.Servers(), kept...)))]
}

// evacuated returns a copy of s whose replica on a server leaves.
func (ls *leaderState) evacuated(s *assignment.Stream, from peers.ServerID, servers []peers.ServerID) *assignment.Stream {
	s = ls.reconfigure(s, s.Config, servers)
	s.Avoided = append(without(s.Avoided, from), from)
	return s
}

// origin returns the servers that a stream had before its transition.
func origin(s *assignment.Stream) []peers.ServerID {
	if s.Transition != nil {
		return s.Transition.Servers
	}
	return s.Wanted()
}

// copiesLeft returns those of the servers that would have data of a stream without the server from.
func (ls *leaderState) copiesLeft(s *assignment.Stream, servers []peers.ServerID, from peers.ServerID) []peers.ServerID {
	return slices.DeleteFunc(without(servers, from), func(id peers.ServerID) bool {
		return !slices.Contains(s.Servers(), id) || ls.empty[s.ID][id].Generation != 0
	})
}

// dependsOn reports whether a server is up, and may have acknowledged changes of a stream that the cluster would lose with it.
// During a transition, either the old or the new replicas may have committed them. So may those of an earlier target, which the
// group may have reached unreported. Of that target, only the server itself and the replicas that stay are known.
func (ls *leaderState) dependsOn(s *assignment.Stream, server peers.ServerID) bool {
	up := ls.node.view.Up
	if !up(server) || !slices.Contains(s.Servers(), server) {
		return false
	}
	groups := [][]peers.ServerID{origin(s), s.Wanted()}
	if !slices.Contains(slices.Concat(groups...), server) {
		staying := without(origin(s), without(origin(s), s.Wanted()...)...)
		groups = append(groups, append(staying, server))
	}
	for _, voters := range groups {
		left := ls.copiesLeft(s, voters, server)
		if slices.Contains(voters, server) && (2*len(left) < len(voters) || !slices.ContainsFunc(left, up)) {
			return true
		}
	}
	return false
}

// dependents returns the streams that depend on a server.
func (ls *leaderState) dependents(server peers.ServerID) (streams []*assignment.Stream) {
	for _, id := range ls.all() {
		if s := ls.stream(id); s != nil && ls.dependsOn(s, server) {
			streams = append(streams, s)
		}
	}
	return streams
}

func errStillNeeded(server *assignment.Server, streams []*assignment.Stream) *api.Error {
	name := fmt.Sprintf("stream '%s > %s'", streams[0].Account, streams[0].Name())
	if len(streams) > 1 {
		name += fmt.Sprintf(" and %d more", len(streams)-1)
	}
	return api.ErrClusterNoPeers.With(fmt.Sprintf("server %q is connected, and %s would lose data without it: "+
		"evacuate the server and wait until its streams have moved, or stop it to give the data up", server.Name, name))
}

// dropped returns a copy of s in which the replica on a server is lost. It logs and returns what the stream may lose.
func (ls *leaderState) dropped(s *assignment.Stream, from peers.ServerID, servers []peers.ServerID) (_ *assignment.Stream, warning string) {
	left := ls.copiesLeft(s, origin(s), from)
	switch {
	case len(s.Servers()) == 1:
		warning = "loses all messages and consumers"
	case len(left) == 0:
		warning = "loses all messages and consumers, unless a new replica has copied them already"
	case 2*len(left) <= len(origin(s)):
		warning = fmt.Sprintf("may lose acknowledged changes that have not reached %s", ls.names(left))
	}
	if warning != "" {
		warning = fmt.Sprintf("stream '%s > %s' %s", s.Account, s.Name(), warning)
		ls.node.env.Log.Warnf("JetStream %s. The data on the removed server is kept", warning)
		ls.node.env.Losses.Rescues.Add(1)
	}
	if s.Group == 0 {
		return ls.withReplica(s, from, servers[0]), warning
	}
	s = ls.retarget(s, servers)
	s.Removal = s.Generation
	s.Leaving = slices.DeleteFunc(s.Leaving, func(m assignment.AssignedReplica) bool { return m.Replica.Server() == from })
	return s, warning
}

// RemoveServer takes all replicas off a server. With evacuate they leave when the others hold the data, and the server
// stays in the meta group with a cordon. Otherwise they are lost at once. warnings names the streams that stay, or lose something.
func (n *Node) RemoveServer(nameOrPeer string, evacuate bool, done func(warnings []string, err *api.Error)) {
	ls := n.lead
	if ls == nil {
		done(nil, api.ErrClusterNotLeader.Err())
		return
	}
	var warnings []string
	answer := func(err *api.Error) { done(warnings, err) }
	switch old := ls.find(nameOrPeer); {
	case ls.removal != nil && !evacuate:
		answer(api.ErrClusterServerMemberChangeInflight.Err())
	case old == nil:
		answer(api.ErrClusterServerNotMember.Err())
	case evacuate:
		s := *old
		s.Evacuating = true
		s.Cordon = cmp.Or(s.Cordon, &assignment.Cordon{Evacuated: true})
		ls.servers[s.ID()] = &s
		n.env.Log.Noticef("JetStream cluster moves all streams off server %q", s.Name)
		ls.propose(batch{changes: []assignment.Change{s.Put()}}, nil)
		warnings = ls.reconcileAll()
		ls.propose(batch{}, answer)
	case len(ls.servers) == 1:
		answer(api.ErrClusterNoPeers.With("the last server cannot be removed"))
	default:
		if streams := ls.dependents(old.ID()); len(streams) > 0 {
			answer(errStillNeeded(old, streams))
			return
		}
		r := &removal{server: old.ID(), done: answer}
		ls.removal = r
		ls.remove(*old)
		warnings = ls.reconcileAll()
		ls.propose(batch{}, func(err *api.Error) {
			r.deadline = n.config.Clock() + deletionTime
			if err != nil {
				ls.endRemoval(err)
			}
		})
		ls.reviewServers()
	}
}

// remove proposes the record of a removed server.
func (ls *leaderState) remove(s assignment.Server) {
	id := s.ID()
	s.Removed, s.Evacuating = true, false
	s.Cordon = nil
	if ls.node.peers[id] != nil {
		s.RemovedIn = ls.node.peers[id].status.Start
	}
	delete(ls.servers, id)
	ls.removed[id] = &s
	ls.node.env.Log.Noticef("JetStream cluster removes server %q", s.Name)
	ls.propose(batch{changes: []assignment.Change{s.Put()}}, nil)
	ls.forgetDeletions(id)
}

// watchRemoval answers a removal when the server has no vote any more, because the operator may stop another server next.
// The record is committed, so after a while the answer leaves in any case.
func (ls *leaderState) watchRemoval() {
	members := ls.node.members
	if r := ls.removal; r != nil && r.deadline != 0 &&
		((ls.voterOn(r.server) == 0 && len(members.Outgoing) == 0) || ls.node.config.Clock() >= r.deadline) {
		ls.endRemoval(nil)
	}
}

func (ls *leaderState) endRemoval(err *api.Error) {
	if r := ls.removal; r != nil {
		ls.removal = nil
		r.done(err)
	}
}

// all returns the ids of all streams, with those in flight.
func (ls *leaderState) all() []assignment.ID {
	ids := sortedKeys(ls.inFlight)
	for _, s := range ls.node.view.All() {
		ids = append(ids, s.ID)
	}
	slices.Sort(ids)
	return slices.Compact(ids)
}

// reconcileAll reconciles all streams, and ends the evacuations. It returns what the streams may lose.
func (ls *leaderState) reconcileAll() (warnings []string) {
	for _, id := range ls.all() {
		warnings = append(warnings, ls.reconcile(id)...)
	}
	for _, id := range sortedKeys(ls.servers) {
		if s := *ls.servers[id]; s.Evacuating {
			s.Evacuating = false
			ls.servers[id] = &s
			ls.propose(batch{changes: []assignment.Change{s.Put()}}, nil)
		}
	}
	return warnings
}

// reconcileNeedy reconciles the streams that wait for a suitable server, and once all streams.
func (ls *leaderState) reconcileNeedy(now time.Duration) {
	if ls.resumeAt != 0 && now >= ls.resumeAt {
		ls.resumeAt = 0
		ls.reconcileAll()
	}
	if now >= ls.reconcileAt {
		ls.reconcileAt = now + reconcileInterval
		ls.spreading.reconcile(ls, now)
		for _, id := range sortedKeys(ls.underReplicated) {
			ls.reconcile(id)
		}
	}
}

// reconcile takes a stream off the servers that are removed or evacuated, and fills it. A stream never loses its last replica.
func (ls *leaderState) reconcile(id assignment.ID) (warnings []string) {
	old := ls.stream(id)
	delete(ls.underReplicated, id)
	if old == nil || old.Unsupported != "" {
		return nil
	}
	s := old
	for _, from := range old.Servers() {
		evacuates := ls.servers[from] != nil && ls.servers[from].Evacuating && slices.Contains(s.Wanted(), from)
		if holder := ls.holder(from); !evacuates && (holder == nil || !holder.Removed) {
			continue
		}
		switch servers := ls.successors(s, from); {
		case len(servers) == 0 && evacuates:
			warnings = append(warnings, fmt.Sprintf("stream '%s > %s' stays, because no other server suits it", s.Account, s.Name()))
		case len(servers) == 0:
			warnings = append(warnings, fmt.Sprintf("stream '%s > %s' loses all messages and consumers when another server suits it",
				s.Account, s.Name()))
			ls.underReplicated[id] = true
		case evacuates:
			s = ls.evacuated(s, from, servers)
			if len(servers) < s.Config.Replicas {
				warnings = append(warnings, fmt.Sprintf("stream '%s > %s' keeps only %d of its %d replicas: no other server suits it",
					s.Account, s.Name(), len(servers), s.Config.Replicas))
			}
		default:
			var warning string
			s, warning = ls.dropped(s, from, servers)
			if warning != "" {
				warnings = append(warnings, warning)
			}
		}
	}
	if s = ls.filled(s); slices.ContainsFunc(s.Released, func(id peers.ServerID) bool { return ls.servers[id] == nil }) {
		s = s.Clone()
		s.Released = slices.DeleteFunc(s.Released, func(id peers.ServerID) bool { return ls.servers[id] == nil })
	}
	ls.noteShort(s)
	if s != old {
		ls.put(s, nil)
	}
	return warnings
}

// filled returns s with further replicas, if it has too few and other servers suit it.
func (ls *leaderState) filled(s *assignment.Stream) *assignment.Stream {
	if len(s.Assigned) < s.Config.Replicas && !s.Restoring {
		if servers := ls.completed(s, append(s.Wanted(), ls.formerHolders(s)...)); len(servers) > len(s.Assigned) {
			return ls.retarget(s, servers)
		}
	}
	return s
}

// formerHolders returns the servers that had a replica of a stream before its import, and can have one again. As after a restart,
// their limits and tags do not apply to a stream that exists.
func (ls *leaderState) formerHolders(s *assignment.Stream) (servers []peers.ServerID) {
	if s.Offer == nil {
		return nil
	}
	for _, id := range without(sortedKeys(ls.servers), s.Servers()...) {
		if slices.Contains(s.Offer.Holders, ls.servers[id].Peer()) && ls.node.view.Up(id) && !ls.cordoned(id) {
			servers = append(servers, id)
		}
	}
	return servers[:min(len(servers), s.Config.Replicas-len(s.Assigned))]
}

func (ls *leaderState) noteShort(s *assignment.Stream) {
	if len(s.Assigned) < s.Config.Replicas {
		ls.underReplicated[s.ID] = true
	}
}

// noteRemoval tells the owner once that an operator has removed this run of the server.
func (n *Node) noteRemoval(d assignment.Delta) {
	if s := d.Servers[n.self]; s != nil && s.Removed && s.RemovedIn == n.identity.Start && !n.removed {
		n.removed = true
		n.env.Log.Warnf("JetStream cluster has removed this server, which holds no streams any more. It joins again after a restart")
		n.owner.Removed()
	}
}

// recorded returns the record of a server, also of a removed one, or nil.
func (ls *leaderState) recorded(id peers.ServerID) *assignment.Server {
	return cmp.Or(ls.servers[id], ls.removed[id])
}

// holder is recorded, but also finds the server that has had another data directory with this id.
func (ls *leaderState) holder(id peers.ServerID) *assignment.Server {
	if s := ls.recorded(id); s != nil {
		return s
	}
	for _, records := range []map[peers.ServerID]*assignment.Server{ls.servers, ls.removed} {
		for _, key := range sortedKeys(records) {
			if slices.Contains(records[key].Former, id) {
				return records[key]
			}
		}
	}
	return nil
}

package metagroup

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"peregrine/internal/parts/peers"
	"peregrine/jetstream/api"
	"peregrine/jetstream/internal/assignment"
)

// An operator takes replicas off a server in one of two ways:
//
//	evacuate   the replica leaves when the others hold the data, so nothing is lost
//	remove     the replica counts as lost at once, so a group without a quorum can go on, see raft.Replica.SetLiving
//
// For a whole server, the server's record is committed first. Each meta leader then tends the streams until none of them
// is on such a server, and fills the streams that have too few members.

// tendInterval is the time between two attempts to fill streams. A server that comes up causes one at once.
const tendInterval = 5 * time.Second

// removal is a request to remove a server that waits for its answer.
type removal struct {
	server   peers.ServerID
	deadline time.Duration // 0 until the record is committed
	done     func(*api.Error)
}

// find returns the server with a name, or with the id that the API shows.
func (o *office) find(nameOrPeer string) *assignment.Server {
	for _, id := range sortedKeys(o.servers) {
		if s := o.servers[id]; s.Name == nameOrPeer || s.Peer() == nameOrPeer {
			return s
		}
	}
	return nil
}

func (o *office) names(servers []peers.ServerID) string {
	var names []string
	for _, p := range o.node.view.Peers(servers) {
		names = append(names, p.Name)
	}
	return strings.Join(names, ", ")
}

// RemovePeer replaces the replica of a stream on one server. With evacuate, or if the stream has other members and the
// server is up, the replica leaves only when its successor has the data. A repeated removal does not wait for that.
// warning says what the stream may lose, or is empty.
func (n *Node) RemovePeer(id assignment.ID, peer string, evacuate bool, done func(warning string, err *api.Error)) {
	s, err := n.changeable(id)
	if err != nil {
		done("", err)
		return
	}
	o := n.office
	server := o.find(peer)
	if server == nil || !slices.Contains(s.Servers(), server.ID()) {
		done("", api.ErrClusterPeerNotMember.Err())
		return
	}
	from, servers := server.ID(), o.replacements(s, server.ID())
	if len(servers) < len(s.Members) {
		done("", api.ErrPeerRemap.Err())
		return
	}
	var warning string
	if wanted := slices.Contains(s.Wanted(), from); evacuate || wanted && len(s.Members) > 1 && n.view.Up(from) {
		s = o.evacuated(s, from, servers)
	} else {
		s, warning = o.dropped(s, from, servers)
	}
	o.put(s, func(err *api.Error) { done(warning, err) })
}

// successors returns the members of a stream without one server, and with as many others as fit. 0 is no server.
func (o *office) successors(s *assignment.Stream, from peers.ServerID) []peers.ServerID {
	kept := without(s.Wanted(), from)
	if len(kept) == len(s.Members) && from != 0 {
		return kept
	}
	except := slices.Concat(o.down(kept), without(s.Servers(), kept...), without(s.Avoided, kept...))
	servers, _ := o.candidates(except...).Complete(o.home(s, s.Config.Placement), s.Config, kept, nil) // the caller counts them
	return servers[:min(len(servers), len(kept)+assignment.ReplicasMax-len(s.Servers()))]
}

// replacements is successors for a removal, or for a request about one stream. It takes a server that was evacuated earlier if
// the stream would lose a member otherwise.
func (o *office) replacements(s *assignment.Stream, from peers.ServerID) []peers.ServerID {
	servers := o.successors(s, from)
	if len(servers) < len(s.Members) && len(s.Avoided) > 0 {
		s = s.Clone()
		s.Avoided = nil
		servers = o.successors(s, from)
	}
	return servers
}

// evacuated returns a copy of s whose replica on a server leaves.
func (o *office) evacuated(s *assignment.Stream, from peers.ServerID, servers []peers.ServerID) *assignment.Stream {
	s = o.reconfigure(s, s.Config, servers)
	s.Avoided = append(without(s.Avoided, from), from)
	return s
}

// dropped returns a copy of s in which the replica on a server is lost. It logs and returns what the stream may lose.
func (o *office) dropped(s *assignment.Stream, from peers.ServerID, servers []peers.ServerID) (_ *assignment.Stream, warning string) {
	origin := s.Wanted()
	if s.Transition != nil {
		origin = s.Transition.Servers
	}
	left := slices.DeleteFunc(without(origin, from), func(id peers.ServerID) bool {
		return !slices.Contains(s.Servers(), id) || o.empty[s.ID][id].Generation != 0
	})
	switch {
	case len(s.Servers()) == 1:
		warning = "loses all messages and consumers"
	case len(left) == 0:
		warning = "loses all messages and consumers, unless a new replica has copied them already"
	case 2*len(left) <= len(origin):
		warning = fmt.Sprintf("may lose acknowledged changes that have not reached %s", o.names(left))
	}
	if warning != "" {
		warning = fmt.Sprintf("stream '%s > %s' %s", s.Account, s.Name(), warning)
		o.node.env.Log.Warnf("JetStream %s. The data on the removed server is kept", warning)
		o.node.env.Losses.Rescues.Add(1)
	}
	if s.Group == 0 {
		return o.withMember(s, from, servers[0]), warning
	}
	s = o.retarget(s, servers)
	s.Removal = s.Generation
	s.Leaving = slices.DeleteFunc(s.Leaving, func(m assignment.Member) bool { return m.Replica.Server() == from })
	return s, warning
}

// RemoveServer takes all replicas off a server. With evacuate they leave when the others hold the data, and the server
// stays in the meta group. Otherwise they are lost at once, and warnings says what the streams may lose.
func (n *Node) RemoveServer(nameOrPeer string, evacuate bool, done func(warnings []string, err *api.Error)) {
	o := n.office
	if o == nil {
		done(nil, api.ErrClusterNotLeader.Err())
		return
	}
	var warnings []string
	answer := func(err *api.Error) { done(warnings, err) }
	switch old := o.find(nameOrPeer); {
	case o.removal != nil && !evacuate:
		answer(api.ErrClusterServerMemberChangeInflight.Err())
	case old == nil:
		answer(api.ErrClusterServerNotMember.Err())
	case evacuate:
		s := *old
		s.Evacuating, o.servers[s.ID()] = true, &s
		n.env.Log.Noticef("JetStream cluster moves all streams off server %q", s.Name)
		o.propose(batch{changes: []assignment.Change{s.Put()}}, nil)
		o.tendAll()
		o.propose(batch{}, answer)
	case len(o.servers) == 1:
		answer(api.ErrClusterNoPeers.With("the last server cannot be removed"))
	default:
		r := &removal{server: old.ID(), done: answer}
		o.removal = r
		o.remove(*old)
		warnings = o.tendAll()
		o.propose(batch{}, func(err *api.Error) {
			if r.deadline = n.config.Clock() + deletionTime; err != nil {
				o.endRemoval(err)
			}
		})
		o.reviewServers()
	}
}

// remove proposes the record of a removed server.
func (o *office) remove(s assignment.Server) {
	id := s.ID()
	if s.Removed, s.Evacuating = true, false; o.node.peers[id] != nil {
		s.RemovedIn = o.node.peers[id].facts.Start
	}
	delete(o.servers, id)
	o.removed[id] = &s
	o.node.env.Log.Noticef("JetStream cluster removes server %q", s.Name)
	o.propose(batch{changes: []assignment.Change{s.Put()}}, nil)
	o.forgetDeletions(id)
}

// watchRemoval answers a removal when the server has no vote any more, because the operator may stop another server next.
// The record is committed, so after a while the answer leaves in any case.
func (o *office) watchRemoval() {
	members := o.node.members
	if r := o.removal; r != nil && r.deadline != 0 && (o.voterOn(r.server) == 0 && len(members.Outgoing) == 0 || o.node.config.Clock() >= r.deadline) {
		o.endRemoval(nil)
	}
}

func (o *office) endRemoval(err *api.Error) {
	if r := o.removal; r != nil {
		o.removal = nil
		r.done(err)
	}
}

// all returns the ids of all streams, with those in flight.
func (o *office) all() []assignment.ID {
	ids := sortedKeys(o.inFlight)
	for _, s := range o.node.view.All() {
		ids = append(ids, s.ID)
	}
	slices.Sort(ids)
	return slices.Compact(ids)
}

// tendAll tends all streams, and ends the evacuations. It returns what the streams may lose.
func (o *office) tendAll() (warnings []string) {
	for _, id := range o.all() {
		warnings = append(warnings, o.tend(id)...)
	}
	for _, id := range sortedKeys(o.servers) {
		if s := *o.servers[id]; s.Evacuating {
			s.Evacuating, o.servers[id] = false, &s
			o.propose(batch{changes: []assignment.Change{s.Put()}}, nil)
		}
	}
	return warnings
}

// tendNeedy tends the streams that wait for a suitable server, and once all streams.
func (o *office) tendNeedy(now time.Duration) {
	if o.resumeAt != 0 && now >= o.resumeAt {
		o.resumeAt = 0
		o.tendAll()
	}
	if now >= o.tendAt {
		o.tendAt = now + tendInterval
		for _, id := range sortedKeys(o.needy) {
			o.tend(id)
		}
	}
}

// tend takes a stream off the servers that are removed or evacuated, and fills it. A stream never loses its last member.
func (o *office) tend(id assignment.ID) (warnings []string) {
	old := o.stream(id)
	if delete(o.needy, id); old == nil || old.Unsupported != "" {
		return nil
	}
	s := old
	for _, from := range old.Servers() {
		evacuates := o.servers[from] != nil && o.servers[from].Evacuating && slices.Contains(s.Wanted(), from)
		if o.removed[from] == nil && !evacuates {
			continue
		}
		choose := o.replacements
		if evacuates {
			choose = o.successors
		}
		switch servers := choose(s, from); {
		case len(servers) == 0 && evacuates:
			warnings = append(warnings, fmt.Sprintf("stream '%s > %s' stays, because no other server suits it", s.Account, s.Name()))
		case len(servers) == 0:
			warnings = append(warnings, fmt.Sprintf("stream '%s > %s' loses all messages and consumers when another server suits it", s.Account, s.Name()))
			o.needy[id] = true
		case evacuates:
			s = o.evacuated(s, from, servers)
		default:
			var warning string
			if s, warning = o.dropped(s, from, servers); warning != "" {
				warnings = append(warnings, warning)
			}
		}
	}
	if s = o.filled(s); slices.ContainsFunc(s.Released, func(id peers.ServerID) bool { return o.servers[id] == nil }) {
		s = s.Clone()
		s.Released = slices.DeleteFunc(s.Released, func(id peers.ServerID) bool { return o.servers[id] == nil })
	}
	if o.noteShort(s); s != old {
		o.put(s, nil)
	}
	return warnings
}

// filled returns s with further members, if it has too few and other servers suit it.
func (o *office) filled(s *assignment.Stream) *assignment.Stream {
	if len(s.Members) < s.Config.Replicas && !s.Restoring {
		if servers := o.successors(s, 0); len(servers) > len(s.Members) {
			return o.retarget(s, servers)
		}
	}
	return s
}

func (o *office) noteShort(s *assignment.Stream) {
	if len(s.Members) < s.Config.Replicas {
		o.needy[s.ID] = true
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
func (o *office) recorded(id peers.ServerID) *assignment.Server {
	return cmp.Or(o.servers[id], o.removed[id])
}

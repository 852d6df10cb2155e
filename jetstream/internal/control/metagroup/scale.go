package metagroup

import (
	"cmp"
	"slices"

	"peregrine/internal/seams/peers"
	"peregrine/jetstream/api"
	"peregrine/jetstream/internal/control/placement"
	"peregrine/jetstream/internal/state/assignment"
)

// Each change of a stream's servers takes the same three commits. The committed state says which one is next, so a new
// meta leader needs only the reports, which the servers repeat.
//
//	retarget: Assigned, Leaving ─ the leader reports Settled ─▶ settle: Released ─ a server reports Deleted ─▶ forgotten

// revised returns a copy of s with the next revision.
func (ls *leaderState) revised(s *assignment.Stream) *assignment.Stream {
	s = s.Clone()
	s.Revision++
	if ls.head.Rescue != nil { // the stream may have a revision that only the lost voters knew
		s.Revision = max(s.Revision, ls.head.Rescue.Floor)
	}
	return s
}

// retarget returns a copy of s whose assigned replicas are on these servers. The other replicas leave.
func (ls *leaderState) retarget(old *assignment.Stream, servers []peers.ServerID) *assignment.Stream {
	s := ls.revised(old)
	if s.Group == 0 {
		s.Group = s.ID
		s.Assigned[0] = ls.newReplica(s, s.Assigned[0].Replica.Server())
		s.Assigned[0].Replica = old.Assigned[0].Replica
		s.InitialVoters = s.Voters()
	}
	if s.Transition == nil {
		s.Transition = &assignment.Transition{Created: ls.node.env.Time(), Replicas: s.Config.Replicas, Placement: s.Config.Placement,
			Servers: old.Wanted()}
	}
	if s.NamedFor = cmp.Or(s.NamedFor, len(old.Assigned)); s.NamedFor == 1 || len(servers) == 1 {
		s.NamedFor = len(servers)
	}
	s.Generation++
	s.Assigned, s.Leaving = nil, slices.Concat(s.Assigned, s.Leaving)
	for _, server := range servers {
		m, present := s.On(server)
		if !present {
			m = ls.newReplica(s, server)
		}
		s.Assigned = append(s.Assigned, m)
		s.Leaving = slices.DeleteFunc(s.Leaving, func(other assignment.AssignedReplica) bool { return other == m })
	}
	s.Released = without(s.Released, servers...)
	s.Avoided = without(s.Avoided, servers...)
	return s
}

func without(list []peers.ServerID, others ...peers.ServerID) []peers.ServerID {
	return slices.DeleteFunc(slices.Clone(list), func(id peers.ServerID) bool { return slices.Contains(others, id) })
}

func sameServers(a, b []peers.ServerID) bool { return len(a) == len(b) && len(without(a, b...)) == 0 }

// reconfigure returns a copy of s with another configuration, and with replicas on these servers.
func (ls *leaderState) reconfigure(s *assignment.Stream, cfg *api.StreamConfig, servers []peers.ServerID) *assignment.Stream {
	if sameServers(servers, s.Wanted()) {
		s = ls.revised(s)
	} else {
		s = ls.retarget(s, servers)
	}
	s.Config = cfg
	return s
}

// move is reconfigure for a move that a client has asked for.
func (ls *leaderState) move(s *assignment.Stream, cfg *api.StreamConfig, servers []peers.ServerID) *assignment.Stream {
	if s = ls.reconfigure(s, cfg, servers); s.Transition != nil {
		t := *s.Transition
		t.Moves = true
		s.Transition = &t
	}
	return s
}

func samePlacement(a, b *api.Placement) bool {
	return (&api.StreamConfig{Placement: a}).Equal(&api.StreamConfig{Placement: b})
}

// updated returns the assignment for a new configuration.
func (ls *leaderState) updated(s *assignment.Stream, cfg *api.StreamConfig) (*assignment.Stream, *api.Error) {
	scales := cfg.Replicas != s.Config.Replicas
	places := !samePlacement(cfg.Placement, s.Config.Placement)
	switch t := s.Transition; {
	case t != nil && t.Moves && (scales || places):
		return nil, api.ErrStreamMoveInProgress.Err()
	case places && cfg.Placement != nil && scales:
		return nil, api.ErrStreamMoveAndScale.Err()
	case places && cfg.Placement != nil && t != nil:
		return nil, api.ErrStreamReconfigureInProgress.Err()
	case places && cfg.Placement != nil:
		servers, err := ls.moved(s, cfg, ls.matching(s, cfg.Placement))
		if err != nil {
			return nil, err
		}
		return ls.move(s, cfg, servers), nil
	case scales:
		servers, err := ls.scaled(s, cfg)
		if err != nil {
			return nil, err
		}
		return ls.reconfigure(s, cfg, servers), nil
	}
	return ls.reconfigure(s, cfg, s.Wanted()), nil
}

// candidates describes all servers for placement, except for some.
func (ls *leaderState) candidates(except ...peers.ServerID) *placement.Cluster {
	return ls.cluster(without(sortedKeys(ls.servers), except...))
}

// down returns the servers that are down, without those in kept.
func (ls *leaderState) down(kept []peers.ServerID) []peers.ServerID {
	return slices.DeleteFunc(without(sortedKeys(ls.servers), kept...), ls.node.view.Up)
}

// home returns the cluster in which a stream with this placement gets further replicas.
func (ls *leaderState) home(s *assignment.Stream, p *api.Placement) string {
	if p != nil && p.Cluster != "" {
		return p.Cluster
	}
	for _, id := range s.Servers() {
		if server := ls.holder(id); server != nil && server.Cluster != "" {
			return server.Cluster
		}
	}
	return ls.node.env.ClusterName
}

// scaled returns the servers of a stream with another number of replicas. The stream keeps its leader, then the
// servers that are up, and then those that have had the data for longest. Of the servers that are up, cordoned ones leave first.
func (ls *leaderState) scaled(s *assignment.Stream, cfg *api.StreamConfig) ([]peers.ServerID, *api.Error) {
	view := ls.node.view
	kept := s.Wanted()
	if replicas := max(cfg.Replicas, 1); len(kept) >= replicas {
		leader := view.Leader(s.ID)
		weight := func(id peers.ServerID) int {
			open := view.Up(id) && !ls.cordoned(id)
			return slices.Index([]bool{open && id == leader, open && slices.Contains(origin(s), id), open, view.Up(id), true}, true)
		}
		slices.SortStableFunc(kept, func(a, b peers.ServerID) int { return cmp.Compare(weight(a), weight(b)) })
		return kept[:replicas], nil
	}
	leaving := without(s.Servers(), kept...)
	avoided := without(leaving, without(leaving, s.Avoided...)...)
	servers, err := ls.candidates(avoided...).Complete(ls.home(s, cfg.Placement), cfg, kept, leaving)
	if err == nil && len(servers)+len(without(leaving, servers...)) > assignment.ReplicasMax {
		err = api.ErrStreamReconfigureInProgress.Err()
	}
	return servers, err
}

// matching returns the replicas of s that may stay with a placement.
func (ls *leaderState) matching(s *assignment.Stream, p *api.Placement) (kept []peers.ServerID) {
	c := ls.cluster(s.Wanted())
	for i := range c.Servers {
		if server := &c.Servers[i]; c.Matches(server, p) {
			kept = append(kept, server.ID)
		}
	}
	return kept
}

// moved returns the servers of a stream that keeps only some replicas. New servers must be up. If the stream's cluster has
// too few of them, and the placement names no cluster, the whole stream goes to another cluster.
func (ls *leaderState) moved(s *assignment.Stream, cfg *api.StreamConfig, kept []peers.ServerID) ([]peers.ServerID, *api.Error) {
	if len(kept) == len(s.Assigned) {
		return kept, nil
	}
	out := append(ls.down(kept), without(s.Wanted(), kept...)...)
	c := ls.candidates(out...)
	home := ls.home(s, cfg.Placement)
	c.LeftOut = ls.cluster(out).Servers
	servers, err := c.Complete(home, cfg, kept, nil)
	if err == nil || (cfg.Placement != nil && cfg.Placement.Cluster != "") {
		return servers, err
	}
	tried := map[string]bool{home: true, "": true}
	for _, server := range c.Servers {
		if name := server.Cluster; !tried[name] && !server.Leaf {
			tried[name] = true
			if servers, refusal := c.Complete(name, cfg, nil, nil); refusal == nil {
				return servers, nil
			}
		}
	}
	return nil, err
}

// Move moves a stream without a change of its configuration. The replica on the server that r names leaves. Without
// such a name, those leave that are not in r.Cluster or lack r.Tags; if there are none, the first replica leaves.
func (n *Node) Move(id assignment.ID, r *api.StreamMoveRequest, done func(*api.StreamInfo, *api.Error)) {
	n.change(id, done, func(ls *leaderState, s *assignment.Stream) (*assignment.Stream, *api.Error) {
		wish := *cmp.Or(s.Config.Placement, &api.Placement{})
		cfg := *s.Config
		wish.Tags = slices.Concat(wish.Tags, r.Tags)
		cfg.Placement = &wish
		kept := s.Wanted()
		if r.Server == "" {
			wish.Cluster = cmp.Or(r.Cluster, wish.Cluster)
			if kept = ls.matching(s, &wish); len(kept) == len(s.Assigned) && r.Cluster == "" {
				kept = kept[1:]
			}
		} else if server := ls.named(r.Server); server == nil || (r.Cluster != "" && r.Cluster != server.Cluster) ||
			(r.Domain != "" && r.Domain != n.env.Domain) {
			return nil, api.ErrClusterServerNotMember.Err()
		} else if kept = without(kept, server.ID()); len(kept) == len(s.Assigned) {
			return nil, api.ErrClusterPeerNotMember.Err()
		}
		switch t := s.Transition; {
		case t != nil && t.Moves:
			return nil, api.ErrStreamMoveInProgress.Err()
		case t != nil:
			return nil, api.ErrStreamReconfigureInProgress.Err()
		}
		servers, err := ls.moved(s, &cfg, kept)
		if err != nil {
			return nil, err
		}
		return ls.move(s, s.Config, servers), nil
	})
}

// CancelMove returns a stream to the servers, the number of replicas and the placement from before its transition.
func (n *Node) CancelMove(id assignment.ID, done func(*api.StreamInfo, *api.Error)) {
	n.change(id, done, func(ls *leaderState, s *assignment.Stream) (*assignment.Stream, *api.Error) {
		if s.Transition == nil {
			return nil, api.ErrStreamReconfigureNotInProgress.Err()
		}
		cfg := *s.Config
		cfg.Replicas = s.Transition.Replicas
		cfg.Placement = s.Transition.Placement
		return ls.undone(s, &cfg), nil
	})
}

// undone returns a copy of s with the configuration cfg, which turns back from its transition. Replicas that an operator
// has removed meanwhile do not return.
func (ls *leaderState) undone(s *assignment.Stream, cfg *api.StreamConfig) *assignment.Stream {
	t := *s.Transition
	servers := without(t.Servers, without(t.Servers, s.Servers()...)...)
	if len(servers) == 0 {
		servers = s.Wanted()[:min(max(cfg.Replicas, 1), len(s.Assigned))]
	}
	s = ls.reconfigure(s, cfg, servers)
	t.Moves = false
	s.Transition = &t
	s.Avoided = without(s.Avoided, servers...)
	return s
}

// refused returns the assignment after the stream's leader has refused a configuration, and has kept another one.
func (ls *leaderState) refused(s *assignment.Stream, kept *api.StreamConfig) *assignment.Stream {
	t := s.Transition
	if kept.Replicas == s.Config.Replicas && samePlacement(kept.Placement, s.Config.Placement) {
		return ls.reconfigure(s, kept, s.Wanted())
	}
	if t != nil && kept.Replicas == t.Replicas && samePlacement(kept.Placement, t.Placement) {
		return ls.undone(s, kept)
	}
	servers, _ := ls.scaled(s, kept) // a stream that is short is filled later
	return ls.reconfigure(s, kept, servers)
}

// settle ends the transition of a stream whose group has exactly the wanted voters. Replicas that an operator has removed
// are not released, because the group may have gone on without some of their messages.
func (ls *leaderState) settle(s *assignment.Stream) {
	leaving := without(s.Servers(), s.Wanted()...)
	s = s.Clone()
	s.Released = slices.DeleteFunc(append(without(s.Released, leaving...), leaving...),
		func(id peers.ServerID) bool { return ls.servers[id] == nil })
	s.Transition = nil
	s.Leaving = nil
	s.Avoided = nil
	if s.Offer != nil && len(s.Assigned) >= s.Config.Replicas {
		s.Offer = new(*s.Offer)
		s.Offer.Holders = nil
	}
	s.Generation++ // the new replicas have reported once that they were empty, see hearEmpty
	ls.node.env.Log.Noticef("JetStream stream '%s > %s' is now on %s", s.Account, s.Name(), ls.names(s.Wanted()))
	ls.put(s, nil)
}

// Settled implements assignment.ReplicaEvents.
func (e *replicaEvents) Settled(revision uint64) {
	if e.opening == e {
		e.settled = revision
		e.sendReport()
	}
}

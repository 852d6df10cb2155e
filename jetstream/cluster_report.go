package jetstream

import (
	"cmp"
	"slices"
	"sync"
	"time"

	"peregrine/internal/seams/peers"
	"peregrine/internal/seams/survey"
	"peregrine/jetstream/api"
	"peregrine/jetstream/engine"
	"peregrine/jetstream/internal/replication/lifecycle"
	"peregrine/jetstream/internal/shard/leader"
	"peregrine/jetstream/internal/state/assignment"
	"peregrine/jetstream/internal/state/replica"
	"peregrine/jetstream/store"
	"peregrine/raft"
)

// reportCache keeps results that are expensive to find for each report or health check.
type reportCache struct {
	sync.Mutex // guards the maps
	confirmed  map[assignment.ID]confirmation
	visible    map[engine.ID]bool // whether clients can see a consumer of a follower; replaced, never changed
}

// Member describes the server's part in its cluster for package monitor. It returns nil for a single server.
func (js *JetStream) Member() survey.Member {
	if js.member == nil {
		return nil
	}
	return js.member
}

// metaState holds the figures of the meta group that belong to its shard or to the controller.
type metaState struct {
	status     raft.Status
	checkpoint *survey.Snapshot
	rescuing   bool
	unassigned []assignment.Stored
}

// metaState asks only once, because each answer wakes a thread.
func (m *member) metaState() metaState {
	return ask(m.js, func(answer func(metaState)) {
		m.metaGroup.Status(func(status raft.Status, checkpoint *survey.Snapshot) {
			answer(metaState{status, checkpoint, m.node.Rescuing(), m.node.Unassigned()})
		})
	})
}

// Meta implements survey.Member.
func (m *member) Meta() *survey.Meta {
	state := m.metaState()
	status := state.status
	view := m.node.View()
	now := view.Meta()
	pending := m.router.Pending()
	meta := &survey.Meta{Name: m.js.env.ClusterName, Pending: pending, PendingRequests: pending, Term: uint64(status.Term),
		Snapshot: state.checkpoint, Rescue: state.rescuing}
	for _, s := range state.unassigned {
		meta.Unassigned = append(meta.Unassigned, survey.Unassigned{Account: s.Account, Stream: s.Name, Reason: s.Reason})
	}
	servers := view.Servers()
	if meta.Size = len(servers); meta.Size == 0 { // the cluster is not founded yet
		meta.Size = m.CountServers().Configured
	}
	meta.Quorum = cmp.Or(len(status.Members.Voters), meta.Size)/2 + 1
	for _, s := range servers {
		if s.Cordon != nil {
			meta.Cordoned = append(meta.Cordoned, survey.Cordoned{Name: s.Name, Peer: s.Peer(), ServerID: s.Cordon.ServerID})
		}
		if view.Draining(s.ID()) {
			meta.Leaving = append(meta.Leaving, s.Name)
		}
		if s.ID() == now.Leader {
			meta.Leader, meta.Peer = s.Name, s.Peer()
			continue
		}
		peer, _ := m.fabric.Peer(s.ID())
		r := survey.Replica{Name: s.Name, Peer: s.Peer(), Offline: !view.Up(s.ID()), Active: peer.Silent}
		r.Current = s.ID() == view.Self() && now.Current && now.Leader != 0
		for _, f := range status.Followers {
			if f.Replica == s.Replica {
				r.Lag, r.Current = lifecycle.Progress(&status, f)
			}
		}
		meta.Replicas = append(meta.Replicas, r)
	}
	return meta
}

// Led implements survey.Member.
func (m *member) Led() (streams, consumers int) {
	for _, g := range gatherSizes(m.js, m.js.allStreams) {
		if g.Leads {
			streams, consumers = streams+1, consumers+g.Led.Consumers
		}
	}
	return streams, consumers
}

// countGroups returns the number of groups in which this server takes part, with the meta group.
func (m *member) countGroups() int { return 1 + m.node.View().Own().Groups }

// countCopied counts the consumers of all followers that clients can see.
func (m *member) countCopied(all []lifecycle.Gathered[leader.Size]) (n int) {
	m.cache.Lock()
	known := m.cache.visible
	m.cache.Unlock()
	visible := make(map[engine.ID]bool, len(known))
	for _, g := range all {
		if g.Copy == nil {
			continue
		}
		for _, c := range g.Copy.Consumers {
			shown, ok := known[c.ID]
			if !ok {
				shown = readVisible(c) != nil
			}
			visible[c.ID] = shown
			if shown {
				n++
			}
		}
	}
	m.cache.Lock()
	m.cache.visible = visible
	m.cache.Unlock()
	return n
}

// readVisible returns the entry of a consumer that clients can see, or nil.
func readVisible(c lifecycle.CopiedConsumer) *replica.ConsumerEntry {
	entry, _, err := replica.ReadConsumer(c.Entry)
	if err != nil || entry.Source != nil || entry.Config.Direct {
		return nil
	}
	return entry
}

// copyReport describes a follower. Only the leader knows the pending messages and waiting pulls of a consumer.
func (m *member) copyReport(c *lifecycle.Copy, q leader.ReportQuery) StreamReport {
	r := StreamReport{Name: c.Config.Name, Cluster: c.Cluster, State: c.State}
	if s := m.node.View().Stream(c.Account, []byte(r.Name)); s != nil {
		r.Created = s.Created
	}
	if q.Config {
		r.Config = c.Config
	}
	position := func(p store.Position) api.SequenceInfo {
		return api.SequenceInfo{Consumer: uint64(p.Delivery), Stream: uint64(p.Stream)}
	}
	for _, copied := range c.Consumers {
		entry := readVisible(copied)
		if entry == nil {
			continue
		}
		r.State.Consumers++
		if !q.Consumers {
			continue
		}
		info := &api.ConsumerInfo{
			Stream: r.Name, Name: entry.Config.Name, Created: entry.Created, Cluster: c.Cluster, Time: m.js.env.Time(),
			Delivered: position(copied.Delivered), AckFloor: position(copied.AckFloor), NumAckPending: copied.AckPending,
		}
		if q.Config {
			info.Config = &entry.Config
		}
		r.Consumers = append(r.Consumers, info)
	}
	slices.SortFunc(r.Consumers, func(a, b *api.ConsumerInfo) int { return cmp.Compare(a.Name, b.Name) })
	return r
}

// Groups implements survey.Member.
func (m *member) Groups(account string) map[string]*survey.Group {
	groups := map[string]*survey.Group{}
	if account == "" {
		if status := m.metaState().status; status.Replica != 0 {
			groups["_meta_"] = m.describeGroup(status)
		}
		return groups
	}
	for _, s := range ask(m.js, func(answer func([]lifecycle.Status)) { m.host.Survey(true, answer) }) {
		if s.Account == account && s.Raft.Replica != 0 {
			g := m.describeGroup(s.Raft)
			g.LeaderSince = s.Cluster.LeaderSince
			groups[s.Cluster.RaftGroup] = g
		}
	}
	return groups
}

var roleNames = map[raft.Role]string{
	raft.Follower: "FOLLOWER", raft.PreCandidate: "CANDIDATE", raft.Candidate: "CANDIDATE", raft.Leader: "LEADER", raft.Stopped: "CLOSED",
}

func (m *member) describeGroup(s raft.Status) *survey.Group {
	view := m.node.View()
	voters := s.Members.Voters
	g := &survey.Group{
		ID: api.Hash(m.js.env.ServerName), State: roleNames[s.Role], Size: len(voters), Quorum: len(voters)/2 + 1,
		Observer: !slices.Contains(voters, s.Replica), CatchingUp: s.Installing || s.Reloading, EverHadLeader: s.Leader != 0 || s.Commit > 0,
		Term: uint64(s.Term), Committed: uint64(s.Commit), Applied: uint64(s.Applied), LastIndex: uint64(s.Last), SystemAccount: true,
		TrafficAccount: m.SystemAccount,
		Window:         survey.Window{Entries: uint64(s.Last + 1 - s.First), First: uint64(s.First), Last: uint64(s.Last)},
		Peers:          map[string]survey.GroupPeer{},
	}
	if s.Leader != 0 {
		g.Leader = view.Peer(s.Leader.Server()).Peer
	}
	if s.Err != nil {
		g.Error = s.Err.Error()
	}
	for _, id := range slices.Concat(voters, s.Members.Learners) {
		if id.Server() != view.Self() {
			name, peer := m.describePeer(id.Server())
			if i := slices.IndexFunc(s.Followers, func(f raft.FollowerStatus) bool { return f.Replica == id }); i >= 0 {
				peer.Replicated = uint64(s.Followers[i].Match)
			}
			g.Peers[name] = peer
		}
	}
	return g
}

func (m *member) describePeer(server peers.ServerID) (id string, peer survey.GroupPeer) {
	view := m.node.View()
	info := view.Peer(server)
	peer = survey.GroupPeer{Name: info.Name, Known: view.Server(server) != nil}
	if status, ok := m.fabric.Peer(server); ok {
		peer.LastSeen = status.Silent.Round(time.Microsecond).String()
	}
	return info.Peer, peer
}

// completeSurvey adds the figures of the cluster to a survey.
func (m *member) completeSurvey(s *survey.JetStream) {
	view := m.node.View()
	r := &survey.Replication{Meta: m.Meta(), Elections: m.host.Elections(), Repairs: m.host.Repairs(),
		Led: map[string]int{}}
	s.Replication = r
	s.Cluster = r.Meta.Name
	s.MetaLeader = r.Meta.Leader
	for _, a := range view.All() {
		if leader := view.Server(view.Leader(a.ID)); leader != nil {
			r.Led[leader.Name]++
		} else if !a.Restoring && !m.withdrawn(a.Account) {
			r.Leaderless = append(r.Leaderless,
				survey.LeaderlessStream{Account: a.Account, Name: a.Name(), Subjects: a.Config.Subjects, Absent: view.Absent(a)})
		}
	}
	slices.SortFunc(r.Leaderless, func(a, b survey.LeaderlessStream) int {
		return cmp.Or(cmp.Compare(a.Account, b.Account), cmp.Compare(a.Name, b.Name))
	})
	for i := range s.Streams {
		if x := &s.Streams[i]; x.Group != "" {
			if a := view.Stream(x.Account, []byte(x.Name)); a != nil {
				x.Term = uint64(view.Term(a.ID))
			}
		}
	}
}

// surveyCopy describes a follower. Its consumers and origins are left to the leader.
func surveyCopy(c *lifecycle.Copy) survey.Stream {
	cfg := c.Config
	state := &c.State
	return survey.Stream{
		Account: c.Account, Name: cfg.Name, Subjects: cfg.Subjects, InMemory: cfg.Storage == api.StorageMemory, MaxMsgs: cfg.MaxMsgs,
		MaxBytes: cfg.MaxBytes,
		Leader:   c.Cluster.Leader, Group: c.Cluster.RaftGroup, Follows: true, WantedReplicas: cfg.Replicas,
		Msgs: state.Msgs, Bytes: state.Bytes, FirstSeq: state.FirstSeq, LastSeq: state.LastSeq, NumSubjects: state.NumSubjects,
	}
}

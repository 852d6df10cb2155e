package jetstream

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"peregrine/internal/seams/survey"
	"peregrine/jetstream/internal/control/meta"
	"peregrine/jetstream/internal/entry/forward"
	"peregrine/jetstream/internal/replication/lifecycle"
	"peregrine/jetstream/internal/shard/host"
	"peregrine/jetstream/internal/state/assignment"
	"peregrine/jetstream/internal/state/replica"
	"peregrine/raft"
)

// A member is healthy when another server may be stopped: it votes in all its groups, and their leaders have
// confirmed that it has caught up. A follower cannot tell how far it is behind, so later checks ask the leaders again.

// confirmation says that a replica was current in one leadership.
type confirmation struct {
	replica raft.ReplicaID
	term    raft.Term
	asked   time.Duration // the last question to the leader; like all times here, on the monotonic clock
	lagging time.Duration // since then the leader has always called the replica behind; 0: it has not
	behind  bool          // the lag has lasted for lagPatience
}

const (
	// confirmationTime is the time for which the answer of a leader counts.
	confirmationTime = 2 * time.Second
	// lagPatience is the time for which a follower may lag, so that a burst of load fails no check.
	lagPatience = 5 * time.Second
)

// holds reports whether the confirmation is for the present leadership, and the replica has not fallen behind.
func (c confirmation) holds(s *raft.Status) bool {
	return c.replica == s.Replica && c.term == s.Term && !c.behind
}

// after returns the confirmation after a question to the leader. The silence of a leader is no fault of its follower.
func (c confirmation) after(s *raft.Status, answered, current bool, now time.Duration) confirmation {
	switch {
	case current:
		c = confirmation{replica: s.Replica, term: s.Term}
	case answered:
		c.lagging = cmp.Or(c.lagging, now)
		c.behind = now-c.lagging >= lagPatience
	}
	c.asked = now
	return c
}

// creationGrace is the time that a new stream has for its first election.
const creationGrace = 5 * time.Second

// MetaTrouble implements survey.Member.
func (m *member) MetaTrouble() string {
	if failure := m.js.health.Failure(); failure != "" {
		return failure
	}
	if reason := m.view.Stuck(); reason != "" {
		return "JetStream has left its groups: " + reason
	}
	if reason := m.node.Unfit(); reason != "" {
		return "JetStream " + reason
	}
	reason := ask(m.js, func(answer func(*string)) {
		m.metaGroup.Status(func(status raft.Status, _ *survey.Snapshot) {
			m.checkMeta(&status, func(reason string) { answer(&reason) })
		})
	})
	switch {
	case reason == nil: // the server has stopped
		return "JetStream " + notCurrent
	case *reason != "":
		return "JetStream " + *reason
	case !m.routed():
		return "JetStream is waiting for the routes to the other servers"
	}
	return ""
}

const notCurrent = "is not current with the meta leader"

// checkMeta calls done with the reason why the member is not current in the meta group, or with "". Both run on the controller.
func (m *member) checkMeta(status *raft.Status, done func(reason string)) {
	view := m.node.View()
	group := view.Meta()
	switch voters := status.Members.Voters; {
	case status.Err != nil:
		done("meta layer write error: " + status.Err.Error())
	case m.node.Malformed() != nil:
		done("meta layer apply error: " + m.node.Malformed().Error())
	case view.Server(view.Self()) == nil && m.node.HasDuplicateName():
		done("has another server with this server_name")
	case group.Leader == 0:
		done(strings.TrimSuffix("has not established contact with a meta leader: "+m.node.Waiting(), ": "))
	case !group.Current || status.Installing || view.Server(view.Self()) == nil,
		!slices.Contains(voters, status.Replica) && len(voters) < raft.VotersMax && !view.AmongLeaves(view.Self()):
		done(notCurrent)
	default:
		m.node.Sync(func(ok bool) {
			if ok {
				done(m.node.Joining())
			} else {
				done(notCurrent)
			}
		})
	}
}

// placed is a stream that has a replica on this server.
type placed struct {
	*assignment.Stream
	status *lifecycle.Status // nil if the replica is not open
	reason string            // why the replica is not open
}

// findPlaced returns the streams of this server that match the names. Empty names match all.
func (m *member) findPlaced(account, stream string) []placed {
	return ask(m.js, func(answer func([]placed)) {
		m.host.Survey(false, func(open []lifecycle.Status) {
			view := m.node.View()
			byID := make(map[assignment.ID]*lifecycle.Status, len(open))
			for i := range open {
				byID[open[i].ID] = &open[i]
			}
			var list []placed
			for _, s := range view.All() {
				if (account != "" && s.Account != account) || (stream != "" && s.Name() != stream) || s.Restoring {
					continue
				}
				if _, here := s.On(view.Self()); here {
					list = append(list, placed{s, byID[s.ID], m.whyClosed(s)})
				} else if m.replaces(s) && s.HasOneCopy() {
					list = append(list, placed{s, nil, assignment.MissingVolume(m.js.env.ServerName)})
				} else if m.replaces(s) {
					list = append(list, placed{s, nil, "stream catching up"})
				}
			}
			answer(list)
		})
	})
}

// whyClosed runs on the controller.
func (m *member) whyClosed(s *assignment.Stream) string {
	if err := m.node.Failure(s.ID); err != nil {
		return "stream assignment error: " + err.Description
	}
	return "stream not found"
}

// replaces reports whether a stream still has a replica in a former data directory of this server.
func (m *member) replaces(s *assignment.Stream) bool {
	view := m.node.View()
	self := view.Server(view.Self())
	return self != nil && slices.ContainsFunc(s.Assigned, func(member assignment.AssignedReplica) bool {
		id := member.Replica.Server()
		return slices.Contains(self.Former, id) && view.Server(id) == nil
	})
}

// troubles returns the reasons why the member is not healthy, see JetStream.Troubles.
func (m *member) troubles(account, stream string) (list []Trouble) {
	if text := m.node.Cut(); text != "" && account == "" {
		return []Trouble{{Text: "JetStream " + text}}
	}
	if text := m.MetaTrouble(); text != "" {
		return []Trouble{{Text: text}}
	}
	streams := m.findPlaced(account, stream)
	confirmed := m.confirm(streams, account == "")
	for _, s := range streams {
		a := m.js.directory.Account(s.Account)
		reason := s.trouble(m.node.View(), confirmed[s.ID])
		young := s.Created.After(m.started) && m.js.env.Time().Sub(s.Created).Abs() < creationGrace
		switch {
		case reason == "" || m.withdrawn(s.Account):
		case s.Unsupported != "" || (a != nil && meta.Unsupported(a, s.Name()) != nil): // the operator has gone back to an older version
		case young && (s.status == nil || s.status.Err == nil):
		case a == nil: // the resolver has not answered yet
			list = append(list, Trouble{Account: s.Account, Text: fmt.Sprintf("JetStream can not lookup account %q: account missing", s.Account)})
		default:
			text := fmt.Sprintf("JetStream stream '%s > %s' is not current: %s", s.Account, s.Name(), reason)
			list = append(list, Trouble{Account: s.Account, Stream: s.Name(), Text: text})
		}
	}
	return slices.Compact(list)
}

// withdrawn reports whether the operator has removed an account, or has turned its JetStream off. Its streams are then no
// fault of this server.
func (m *member) withdrawn(account string) bool {
	if a := m.js.directory.Account(account); a != nil {
		return !a.Enabled()
	}
	return m.node.AccountUnknown(account)
}

// trouble returns the reason why the replica is not current, or "".
func (p placed) trouble(view *assignment.View, confirmed bool) string {
	switch s := p.status; {
	case s == nil:
		return p.reason
	case s.Err != nil && p.Group == 0:
		return p.reason
	case s.Err != nil:
		return "node write error: " + s.Err.Error()
	case s.Leads:
		return ""
	case p.Group != 0 && s.Raft.Leader == 0:
		return "group node unhealthy: " + view.Awaited(p.Stream)
	case !confirmed || s.Raft.Installing || s.Raft.Reloading:
		return "stream catching up"
	}
	return ""
}

// confirm returns the followers among streams that have caught up. It asks the leaders only if a follower has no recent
// confirmation. whole says that streams has all streams of this server.
func (m *member) confirm(streams []placed, whole bool) map[assignment.ID]bool {
	followers := slices.DeleteFunc(slices.Clone(streams), func(p placed) bool {
		return p.status == nil || p.status.Leads || p.status.Raft.Leader == 0 || p.status.Raft.Installing
	})
	now := m.js.run.monotonic()
	m.cache.Lock()
	due := slices.ContainsFunc(followers, func(p placed) bool {
		c := m.cache.confirmed[p.ID]
		return !c.holds(&p.status.Raft) || now-c.asked >= confirmationTime
	})
	m.cache.Unlock()
	var answers forward.Confirmations
	if due {
		answers = ask(m.js, m.router.AskCurrent)
	}
	m.cache.Lock()
	defer m.cache.Unlock()
	known := m.cache.confirmed
	have := make(map[assignment.ID]bool, len(followers))
	if whole || known == nil {
		m.cache.confirmed = make(map[assignment.ID]confirmation, len(followers))
	}
	for _, p := range followers {
		c := known[p.ID]
		status := &p.status.Raft
		if due {
			c = c.after(status, answers.From[status.Leader.Server()], answers.Current[p.ID], now)
		}
		m.cache.confirmed[p.ID] = c
		have[p.ID] = c.holds(status)
	}
	return have
}

// currentOn implements forward.Config.Current.
func (m *member) currentOn(server string, done func([]assignment.ID)) {
	m.js.controller.Do(func() {
		m.host.Survey(false, func(all []lifecycle.Status) {
			var ids []assignment.ID
			for _, s := range all {
				if s.Leads && (slices.Contains(s.CurrentOn, server) || m.awaitsOthers(&s, server)) {
					ids = append(ids, s.ID)
				}
			}
			done(ids)
		})
	})
}

// awaitsOthers reports whether the named server has caught up in a stream that this server leads, while a new server has not.
// It then has no vote only because of that other server. The stream does not need its vote either, unless a voter is lost.
func (m *member) awaitsOthers(s *lifecycle.Status, server string) bool {
	view := m.node.View()
	a := view.ByID(s.ID)
	if a == nil || a.Transition == nil ||
		slices.ContainsFunc(s.Raft.Members.Voters, func(id raft.ReplicaID) bool { return !slices.Contains(a.Replicas(), id) }) {
		return false
	}
	var ready, others bool
	for _, f := range s.Raft.Followers {
		if slices.Contains(s.Raft.Members.Voters, f.Replica) || !slices.Contains(a.Voters(), f.Replica) {
			continue
		}
		_, current := lifecycle.Progress(&s.Raft, f)
		ready = ready || (current && view.Peer(f.Replica.Server()).Name == server)
		others = others || !current
	}
	return ready && others
}

// hasCopied reports whether this server follows a stream that has the consumer. m may be nil.
func (m *member) hasCopied(st *host.Stream, consumer string) bool {
	if m == nil {
		return false
	}
	for _, g := range gatherSizes(m.js, func() []*host.Stream { return []*host.Stream{st} }) {
		if g.Copy != nil && slices.ContainsFunc(g.Copy.Consumers, func(c lifecycle.CopiedConsumer) bool {
			entry, _, err := replica.ReadConsumer(c.Entry)
			return err == nil && entry.Source == nil && entry.Config.Name == consumer
		}) {
			return true
		}
	}
	return false
}

package uploader

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"peregrine/internal/seams/peers"
	"peregrine/jetstream/internal/base/port"
	"peregrine/jetstream/internal/state/assignment"
)

// An idle server makes no request, so it cannot see that its repository was emptied or exchanged. The members of a cluster therefore
// tell each other after each round which claim they have seen, in the system account. A member that hears of another claim looks
// at the repository. A difference that stays means that the members have different repositories.

// status is the message of a member.
type status struct {
	Server peers.ServerID `json:"server"`
	Every  time.Duration  `json:"every"`
	Looked bool           `json:"looked"`
	Claim  string         `json:"claim"`
	Copied bool           `json:"copied"`
	// Succession is that of its lineage.
	Succession uint64 `json:"succession"`
	// Indexes has the newest index of each of its writers.
	Indexes [2]string `json:"indexes"`
	// Notices changes when it has read a new notice, see backuprepo.Table.NoticeSum.
	Notices uint64 `json:"notices,omitempty"`

	until int64 // steady time at which it is outdated
}

// members has the last message of each other member.
type members struct {
	view *assignment.View
	env  *port.Env

	mu    sync.Mutex // guards heard
	heard map[peers.ServerID]status

	news atomic.Bool // another member has read a new notice

	// Owned by the job.
	leave         func()                   // nil until it listens
	leaveRequests func()                   // the same for the requests of finish.go
	missed        map[peers.ServerID]int64 // the steady time since which a leader of streams has no message
	differs       int                      // rounds in a row after which another member has had another claim
}

// silenceOf returns the time after which a member has missed some rounds.
func silenceOf(every time.Duration) int64 { return int64(3*min(every, 24*time.Hour) + 10*time.Second) }

// Take implements port.Receiver.
func (m *members) Take(in *port.Incoming) port.Verdict {
	var st status
	if !in.Trial && len(in.Payload) < 1024 && json.Unmarshal(in.Payload, &st) == nil && st.Server != m.view.Self() &&
		m.view.Server(st.Server) != nil {
		st.until = m.env.Now() + silenceOf(st.Every)
		m.mu.Lock()
		defer m.mu.Unlock()
		if st.Notices != 0 && st.Notices != m.heard[st.Server].Notices {
			m.news.Store(true)
		}
		m.heard[st.Server] = st
	}
	return port.Taken
}

// unsubscribe ends the subscriptions. m may be nil.
func (m *members) unsubscribe() {
	if m != nil && m.leave != nil {
		m.leave()
	}
	if m != nil && m.leaveRequests != nil {
		m.leaveRequests()
	}
}

// any reports whether the present message of some member satisfies a condition. m may be nil.
func (m *members) any(is func(status) bool) bool {
	if m == nil {
		return false
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, st := range m.heard {
		if st.until > m.env.Now() && m.view.Up(st.Server) && is(st) {
			return true
		}
	}
	return false
}

// indexes returns the newest indexes that other members have stored under a claim, in order. m may be nil.
func (m *members) indexes(claim string) (names []string) {
	m.any(func(st status) bool {
		if st.Claim == claim {
			names = append(names, st.Indexes[:]...)
		}
		return false
	})
	slices.Sort(names)
	return slices.DeleteFunc(names, func(name string) bool { return name == "" })
}

// idleLookEvery is the time after which a server without changes looks at its repository.
const idleLookEvery = 10 * time.Minute

// doubts reports whether the repository may not be as the job has seen it last. The caller must then look at it.
func (s *session) doubts() bool {
	now := s.Env.Now()
	news := s.members != nil && s.members.news.Swap(false)
	stale := s.access.Claim != "" && (now-s.lookedAt >= int64(idleLookEvery) || !s.table.HasNotices(s.access))
	return news || stale || now < s.waryUntil || s.differs()
}

func (s *session) differs() bool {
	return s.members.any(func(st status) bool { return st.Looked && st.Claim != s.access.Claim })
}

// differsMax is the number of rounds in which the members may see different claims, because they look at different times.
const differsMax = 4

// compare sends this member's message, and returns the reason why the repository lacks the streams of other members.
func (s *session) compare() error {
	m := s.members
	every := s.settings.Load().Every
	if m == nil || s.quick.Owner == 0 {
		return nil
	}
	system := s.Directory.System()
	if system == nil {
		return nil
	}
	subject := fmt.Sprintf("$JSC.BACKUP.%016x", s.quick.Owner)
	if m.leave == nil {
		var err error
		if m.leave, err = system.Join(subject, m); err != nil {
			return err
		}
	}
	text, _ := json.Marshal(status{Server: s.View.Self(), Every: every, Looked: s.looked, Claim: s.access.Claim, Copied: s.copied,
		Succession: s.succession, Indexes: [2]string{s.quick.Stored()[0], s.large.Stored()[0]}, Notices: s.table.NoticeSum()})
	s.Env.Send(0, &port.Outgoing{Namespace: system, To: []byte(subject), Payload: text})

	m.differs++
	if !s.differs() {
		m.differs = 0
	}
	silent := m.silent(every)
	switch {
	case m.differs > differsMax:
		return errors.New("the members of the cluster do not see the same repository: a folder must be one that all of them have mounted")
	case silent != nil:
		return fmt.Errorf("the server %q leads streams, but backs up none: give all servers the same block backup", silent.Name)
	}
	return nil
}

// silent returns a member that has led streams for some time without a message, or nil.
func (m *members) silent(every time.Duration) (server *assignment.Server) {
	now := m.env.Now()
	missed := map[peers.ServerID]int64{}
	seen := map[peers.ServerID]bool{0: true, m.view.Self(): true}
	for _, a := range m.view.All() {
		id := m.view.Leader(a.ID)
		if seen[id] {
			continue
		}
		seen[id] = true
		if !m.view.Up(id) || m.any(func(st status) bool { return st.Server == id }) {
			continue
		}
		since, known := m.missed[id]
		if !known {
			since = now
		}
		missed[id] = since
		if now-since > silenceOf(every) {
			server = m.view.Server(id)
		}
	}
	m.missed = missed
	return server
}

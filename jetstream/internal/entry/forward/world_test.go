package forward

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"peregrine/internal/base/memory"
	"peregrine/internal/seams/peers"
	"peregrine/jetstream/api"
	"peregrine/jetstream/internal/base/directory"
	"peregrine/jetstream/internal/base/port"
	"peregrine/jetstream/internal/entry/endpoint"
	"peregrine/jetstream/internal/state/assignment"
	"peregrine/jetstream/internal/state/call"
	"peregrine/raft"
)

// world runs three routers on one goroutine, in virtual time. They share no view. Server 3 is the meta leader.
type world struct {
	t       *testing.T
	now     time.Duration
	timers  []timer
	servers [4]*server // by id
}

type timer struct {
	at time.Duration
	f  func()
}

// server is everything around one router.
type server struct {
	port.CoreDefaults
	port.Runtime // the router needs only the methods below
	port.Namespace
	w       *world
	id      peers.ServerID
	env     *port.Env
	view    *assignment.View
	router  *Router
	account *directory.Account

	sync      func(done func(bool))
	serve     func(call.Forwarded, func(call.Result))
	served    []string // the bodies of the requests that have reached the local leaders
	mute      bool     // Describe and Current give no answer
	frames    int      // the lanes take so many further frames; -1: no limit
	deaf      bool     // the subscriptions of leaders have not arrived
	slowLoop  bool     // batches stay in undelivered
	undeliver []func()
	answers   []string
	rooms     int
}

const requestsMax = 200

func newWorld(t *testing.T) *world {
	w := &world{t: t, now: time.Hour}
	for id := peers.ServerID(1); id <= 3; id++ {
		s := &server{w: w, id: id, view: assignment.NewView(id), frames: -1, sync: func(done func(bool)) { done(true) }}
		s.env = &port.Env{ServerName: fmt.Sprint("n", id), Runtime: s, Core: s}
		s.account, s.serve = directory.New("", nil).NewAccount(s), s.echo
		s.view.SetMeta(assignment.MetaStatus{Leader: 3})
		s.router = New(Config{
			Env: s.env, Clock: func() time.Duration { return w.now }, Network: s, View: s.view, Local: s, Wake: func() {},
			Sync: func(done func(bool)) { s.sync(done) }, Current: s.current, RequestsMax: requestsMax, BytesMax: 64 << 20,
			Memory:  memory.New(512<<20, false),
			Prepare: func(c *call.Call) bool { c.Request, _ = c.Kind.Parse(c); return true },
		})
		w.servers[id] = s
	}
	w.link(1, 2, true)
	w.link(1, 3, true)
	w.link(2, 3, true)
	return w
}

func (w *world) link(a, b peers.ServerID, up bool) {
	for _, pair := range [][2]peers.ServerID{{a, b}, {b, a}} {
		s := w.servers[pair[0]]
		s.view.SetUp(pair[1], up)
		if up {
			s.router.Connected(peers.Peer{Server: pair[1], Cluster: 1})
		} else {
			s.router.Closed(pair[1])
		}
	}
	w.run(0)
}

// run lets d pass.
func (w *world) run(d time.Duration) {
	for end := w.now + d; ; {
		for slices.ContainsFunc(w.servers[1:], func(s *server) bool { return s.router.Step() }) {
		}
		slices.SortStableFunc(w.timers, func(a, b timer) int { return int(a.at - b.at) })
		if len(w.timers) == 0 || w.timers[0].at > end {
			w.now = end
			return
		}
		next := w.timers[0]
		w.timers, w.now = w.timers[1:], max(w.now, next.at)
		next.f()
	}
}

// assign gives all servers a stream whose first member leads.
func (w *world) assign(id assignment.ID, name string, members ...peers.ServerID) {
	a := &assignment.Stream{ID: id, Account: "A", Config: &api.StreamConfig{Name: name, Subjects: []string{strings.ToLower(name) + ".>"}}}
	for _, m := range members {
		a.Assigned = append(a.Assigned, assignment.AssignedReplica{Replica: raft.NewReplicaID(m, 1)})
	}
	if len(members) > 1 {
		a.Group = id
	}
	for _, s := range w.servers[1:] {
		s.view.Apply(assignment.Delta{Streams: map[assignment.ID]*assignment.Stream{id: a}})
	}
	w.elect(id, members[0], 1)
}

func (w *world) elect(id assignment.ID, leader peers.ServerID, term raft.Term) {
	for _, s := range w.servers[1:] {
		s.view.SetLeader(id, leader, 0, term)
		s.router.Notify()
	}
	w.run(0)
}

// ask gives the server a request of its client.
func (s *server) ask(subject, body string) port.Verdict {
	e, args := endpoint.Cluster.Find(subject)
	in := &port.Incoming{Subject: []byte("$JS.API." + subject), Reply: []byte("inbox"), Payload: []byte(body)}
	defer s.w.run(0)
	return s.router.Take(call.New(s.env, &e.Kind, s.account, in, args), e.By.Role)
}

// expect lets d pass, and compares the new answers to the server's clients. An error appears as its code.
func (s *server) expect(d time.Duration, want ...string) {
	s.w.t.Helper()
	s.w.run(d)
	if !slices.Equal(s.answers, want) {
		s.w.t.Fatalf("server %d has answered %.200q, want %.200q", s.id, s.answers, want)
	}
	s.answers = nil
}

// idle checks that no answer follows, and that the routers have forgotten everything.
func (w *world) idle() {
	w.t.Helper()
	for _, s := range w.servers[1:] {
		s.expect(2 * answerTime)
		if r := s.router; r.Pending() != 0 || r.bytes != 0 ||
			len(r.queues)+len(r.changing)+len(r.ordered)+len(r.attempts)+len(r.settling)+len(w.timers) != 0 {
			w.t.Fatalf("server %d keeps %d requests, %d queues, %d attempts, %d timers", s.id, r.Pending(), len(r.queues), len(r.attempts),
				len(w.timers))
		}
	}
}

// echo is a leader that answers with its id and the request.
func (s *server) echo(f call.Forwarded, relay func(call.Result)) {
	if f.Absent {
		relay(call.Result{Outcome: call.Failed, Body: []byte("absent")})
	} else {
		relay(call.Result{Outcome: call.Succeeded, Body: fmt.Appendf(nil, "%d:%s", s.id, f.Body)})
	}
}

func (s *server) Serve(_ string, _ bool, f call.Forwarded, relay func(call.Result)) {
	s.served = append(s.served, string(f.Body))
	s.serve(f, relay)
}

func (s *server) Describe(_ string, names []string, done func([]*api.StreamInfo)) {
	infos := []*api.StreamInfo{nil}
	for _, name := range names {
		infos = append(infos, &api.StreamInfo{Config: api.StreamConfig{Name: name}, Cluster: &api.ClusterInfo{Leader: s.env.ServerName}})
	}
	if !s.mute {
		done(infos)
	}
}

func (s *server) current(server string, done func([]assignment.ID)) {
	if !s.mute && server == "n1" {
		done([]assignment.ID{assignment.ID(10 * s.id)})
	}
}

func (s *server) Send(to peers.ServerID, lane peers.Lane, frame []byte) bool {
	if s.frames == 0 || !s.view.Up(to) {
		return false
	}
	s.frames = max(s.frames-1, -1)
	if err := s.w.servers[to].router.Receive(s.id, lane, frame); err != nil {
		s.w.t.Fatal(err)
	}
	return true
}

func (s *server) Disconnect(peers.ServerID, error) {}
func (s *server) Now() int64                       { return int64(s.w.now) }
func (s *server) Random() uint64                   { return 7 }
func (s *server) Name() string                     { return "A" }
func (s *server) Loops() int                       { return 1 }
func (s *server) Room()                            { s.rooms++ }
func (s *server) Batch() port.Batch                { return &batch{server: s} }

// A client subscribes to all subjects except for the audits.
func (s *server) Listening(subject string) bool { return subject != api.EventAPI }
func (s *server) Subscribed(string) bool        { return !s.deaf }

func (s *server) After(d time.Duration, f func()) func() {
	s.w.timers = append(s.w.timers, timer{s.w.now + d, f})
	return nil
}

type batch struct {
	port.Batch
	server *server
}

func (b *batch) Add(m port.Outgoing) {
	var response api.Response
	if json.Unmarshal(m.Payload, &response) == nil && response.Error != nil {
		m.Payload = fmt.Append(nil, int(response.Error.Code))
	}
	b.server.answers = append(b.server.answers, string(m.Payload))
}

func (b *batch) Send(_ int, done func()) {
	if b.server.slowLoop {
		b.server.undeliver = append(b.server.undeliver, done)
	} else {
		done()
	}
}

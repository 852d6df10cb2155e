package metagroup

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"peregrine/internal/seams/peers"
	"peregrine/internal/testworld/simfs"
	"peregrine/internal/vfs"
	"peregrine/jetstream/api"
	"peregrine/jetstream/internal/base/port"
	"peregrine/jetstream/internal/control/bootstrap"
	"peregrine/jetstream/internal/state/assignment"
	"peregrine/raft"
)

// world runs nodes in virtual time. One shared log stands in for raft, and the hosts store no messages.
type world struct {
	t       *testing.T
	random  *rand.Rand
	now     time.Duration
	timers  []timer
	servers []*server

	log       [][]assignment.Change // committed
	proposed  [][]assignment.Change
	buried    map[assignment.ID]bool // has had a committed tombstone
	stalled   bool                   // nothing is committed
	leader    *run
	term      raft.Term
	members   raft.Members
	leaders   map[assignment.ID]*fakeReplica
	elect     bool      // a replica has opened or closed
	elections raft.Term // of all streams
	frames    int
	advised   []string
}

type timer struct {
	at time.Duration
	f  func()
}

// server is what survives a restart.
type server struct {
	name    string
	disk    vfs.FS
	data    map[assignment.ID]*data
	applied int // batches of the log
	*run        // nil while the server is down
}

type data struct {
	assignment.Stored
	config   *api.StreamConfig
	revision uint64
}

// run is one run of a server. It implements all that a node needs.
type run struct {
	*world
	port.Runtime
	server   *server
	node     *Node
	queue    []func()
	group    assignment.GroupEvents
	replicas map[assignment.ID]*fakeReplica
	lines    []string

	tags               []string
	usage              map[string]Usage
	disabled, diskFull bool
	laneFull           bool
	loaded             []string
}

func newWorld(t *testing.T, seed uint64, n int) *world {
	w := &world{t: t, random: rand.New(rand.NewPCG(seed, 0)), buried: map[assignment.ID]bool{}, leaders: map[assignment.ID]*fakeReplica{}}
	for range n {
		w.add()
	}
	w.run(time.Second)
	return w
}

func (w *world) add() *server {
	s := &server{name: fmt.Sprint("n", len(w.servers))}
	w.servers = append(w.servers, s)
	s.wipe()
	w.start(s)
	return s
}

func (s *server) wipe() { s.disk, s.data, s.applied = simfs.NewMem(), map[assignment.ID]*data{}, 0 }

func (w *world) runs() (all []*run) {
	for _, s := range w.servers {
		if s.run != nil {
			all = append(all, s.run)
		}
	}
	return all
}

func (w *world) start(s *server) {
	file, err := bootstrap.Open(s.disk, false, w.random.Uint64)
	if err != nil {
		w.t.Fatal(err)
	}
	r := &run{world: w, server: s, replicas: map[assignment.ID]*fakeReplica{}}
	r.node = New(Config{
		Env:   &port.Env{ServerName: s.name, ClusterName: "east", Runtime: r, Log: r},
		Clock: func() time.Duration { return w.now }, Do: r.do, Network: r, File: file, Group: group{r}, Host: r,
		Cluster: &peers.Cluster{Tags: func() []string { return r.tags },
			CountServers: func() peers.ServerCount { return peers.ServerCount{Configured: len(w.servers), Routed: len(w.runs())} }},
		Advise:      func(_, stream, action string) { w.advised = append(w.advised, action+" "+stream) },
		LoadAccount: func(name string) { r.loaded = append(r.loaded, name) },
	})
	r.node.SetOwner(r)
	r.node.Start()
	for _, other := range w.runs() {
		r.meet(other)
		other.meet(r)
	}
	s.run = r
}

func (r *run) meet(other *run) {
	r.node.Connected(peers.Peer{Server: other.node.self, Name: other.server.name})
	r.node.PeerChanged(raft.PeerState{Server: other.node.self, Up: true})
}

func (w *world) stop(s *server) {
	r := s.run
	s.run, w.elect = nil, true
	if w.leader == r {
		w.depose()
	}
	for _, other := range w.runs() {
		other.node.PeerChanged(raft.PeerState{Server: r.node.self})
		other.node.Closed(r.node.self)
	}
}

// depose ends the meta leadership. Some of its proposals survive.
func (w *world) depose() {
	old := w.leader
	for range w.random.IntN(len(w.proposed) + 1) {
		w.commit()
	}
	w.leader, w.proposed = nil, nil
	old.changed()
}

func (w *world) commit() {
	d, err := assignment.Decode(w.proposed[0])
	if err != nil {
		w.t.Fatal(err)
	}
	for id := range d.Tombstones {
		w.buried[id] = true
	}
	w.log, w.proposed = append(w.log, w.proposed[0]), w.proposed[1:]
}

func (r *run) changed() {
	status, leading := raft.Status{Term: r.term, Members: r.members}, r.leader == r
	r.do(func() { r.group.Changed(status, leading) })
}

func (r *run) isMember() bool {
	return r.group != nil && slices.Contains(slices.Concat(r.members.Voters, r.members.Learners), r.node.identity.Replica())
}

func (w *world) lead(r *run) {
	w.leader = r
	w.term++
	r.catchUp()
	r.changed()
}

func (r *run) catchUp() {
	for ; r.server.applied < len(r.log); r.server.applied++ {
		batch := r.log[r.server.applied]
		r.do(func() { r.group.Committed(batch) })
	}
}

// step does a little of everything, and reports whether there was work.
func (w *world) step() (busy bool) {
	runs := w.runs()
	voters := slices.DeleteFunc(slices.Clone(runs), func(r *run) bool {
		return !r.isMember() || !slices.Contains(w.members.Voters, r.node.identity.Replica())
	})
	switch quorum := 2*len(voters) > len(w.members.Voters); {
	case !quorum && w.leader != nil:
		w.proposed = nil
		w.depose()
	case quorum && w.leader == nil:
		w.lead(voters[w.random.IntN(len(voters))])
	case len(w.proposed) > 0 && !w.stalled:
		w.commit()
		busy = true
	}
	for _, r := range runs {
		if w.leader != nil && r.isMember() {
			r.catchUp()
		}
		for n := w.random.IntN(4); n > 0 && len(r.queue) > 0; n-- {
			f := r.queue[0]
			r.queue = r.queue[1:]
			f()
		}
	}
	busy = busy || (len(w.proposed) > 0 && !w.stalled) || slices.ContainsFunc(runs, func(r *run) bool { return len(r.queue) > 0 })
	if !busy && w.elect {
		w.electStreamLeaders()
		return true
	}
	return busy
}

func (w *world) run(d time.Duration) {
	for end := w.now + d; ; w.now += 50 * time.Millisecond {
		timers := w.timers
		w.timers = nil
		for _, t := range timers {
			if t.at <= w.now {
				t.f()
			} else {
				w.timers = append(w.timers, t)
			}
		}
		for w.step() {
		}
		if w.now >= end {
			return
		}
	}
}

func (w *world) electStreamLeaders() {
	w.elect = false
	open := map[assignment.ID][]*fakeReplica{}
	for _, r := range w.runs() {
		for id, p := range r.replicas {
			open[id] = append(open[id], p)
		}
	}
	for _, id := range sortedKeys(open) {
		if p := open[id][0]; !slices.Contains(open[id], w.leaders[id]) && 2*len(open[id]) > len(p.assigned.Assigned) {
			w.leaders[id] = p
			w.elections++
			p.term = w.elections
			p.configure()
		}
	}
}

func (r *run) do(f func()) { r.queue = append(r.queue, f) }

func (r *run) Now() int64     { return int64(r.now) }
func (r *run) Random() uint64 { return r.random.Uint64() }
func (r *run) Go(f func())    { r.do(f) }
func (r *run) After(d time.Duration, f func()) func() {
	r.timers = append(r.timers, timer{r.now + d, f})
	return nil
}

func (r *run) Noticef(string, ...any)         {}
func (r *run) Debugf(string, ...any)          {}
func (r *run) Warnf(format string, a ...any)  { r.lines = append(r.lines, fmt.Sprintf(format, a...)) }
func (r *run) Errorf(format string, a ...any) { r.Warnf(format, a...) }

func (r *run) logged(text string) bool {
	return slices.ContainsFunc(r.lines, func(line string) bool { return strings.Contains(line, text) })
}

func (r *run) SetCluster(peers.ClusterID)             {}
func (r *run) Disconnect(_ peers.ServerID, why error) { r.Warnf("disconnect: %v", why) }
func (r *run) Send(to peers.ServerID, lane peers.Lane, frame []byte) bool {
	for _, other := range r.runs() {
		if other.node.self == to && !r.laneFull {
			r.frames++
			return other.node.Receive(r.node.self, lane, frame) == nil
		}
	}
	return false
}

func (r *run) Enabled(string) bool          { return !r.disabled }
func (r *run) Capacity() Capacity           { return Capacity{MaxMemory: 1000, MaxStorage: 1000} }
func (r *run) UsageChanged(string)          {}
func (r *run) StreamChanged(string, string) {}
func (r *run) Led(*assignment.Stream)       {}
func (r *run) Followed(*assignment.Stream)  {}
func (r *run) Removed()                     {}
func (r *run) Retire(assignment.ID, uint32) {}
func (r *run) Elected()                     {}
func (r *run) LocalUsage(visit func(string, Usage)) {
	for account, u := range r.usage {
		visit(account, u)
	}
}

func (r *run) BeginRestore(*assignment.Stream, assignment.Replica, json.RawMessage) (string, *api.Error) {
	return r.server.name, nil
}

type group struct{ *run }

func (group) Confirm(done func()) { done() }

func (g group) Open(self raft.ReplicaID, initialVoters, _ []raft.ReplicaID, events assignment.GroupEvents) {
	g.group = events
	if len(g.members.Voters) == 0 && slices.Contains(initialVoters, self) {
		g.members.Voters = initialVoters
	}
	g.server.applied = max(g.server.applied-g.random.IntN(3), 0) // the commit index on disk may lag
	content := slices.Concat(g.log[:g.server.applied]...)
	g.do(func() { events.Loaded(content) })
}

func (g group) Propose(term raft.Term, batch []assignment.Change) {
	if g.leader == g.run && term == g.term {
		g.proposed = append(g.proposed, batch)
	}
}

func (g group) SetMembers(voters, learners []raft.ReplicaID) {
	if g.leader == g.run && g.node.lead.term == g.term {
		g.members = raft.Members{Voters: voters, Learners: learners}
		g.changed()
	}
}

func (g group) SetLiving(_, _ []raft.ReplicaID) {}

func (g group) Transfer(to raft.ReplicaID, done func(error)) {
	done(nil)
	for _, r := range g.runs() {
		if r.node.self == to.Server() {
			g.depose()
			g.lead(r)
		}
	}
}

func (r *run) Stored() (list []assignment.Stored) {
	for _, id := range sortedKeys(r.server.data) {
		list = append(list, r.server.data[id].Stored)
	}
	return list
}

func (r *run) Open(s *assignment.Stream, events assignment.ReplicaEvents) assignment.Replica {
	if _, hasReplica := s.On(r.node.self); !hasReplica || r.replicas[s.ID] != nil {
		r.t.Fatalf("%s opens %+v", r.server.name, s)
	}
	p := &fakeReplica{run: r, assigned: s, events: events}
	if r.server.data[s.ID] == nil && r.diskFull {
		r.do(func() { events.Failed(api.ErrStorageResourcesExceeded.Err()) })
		return p
	}
	if r.server.data[s.ID] == nil {
		r.server.data[s.ID] = &data{assignment.Stored{ID: s.ID, Account: s.Account, Name: s.Name()}, s.Config, s.Revision}
	}
	r.replicas[s.ID], r.elect = p, true
	return p
}

func (r *run) Delete(id assignment.ID, done func()) {
	if !r.buried[id] {
		r.t.Fatalf("I3: %s deletes stream %d without a committed tombstone", r.server.name, id)
	}
	delete(r.replicas, id)
	r.do(func() {
		delete(r.server.data, id)
		done()
	})
}

func (r *run) Release(id assignment.ID, _ uint32, done func()) { r.Delete(id, done) }

type fakeReplica struct {
	*run
	assigned *assignment.Stream
	events   assignment.ReplicaEvents
	term     raft.Term
}

func (p *fakeReplica) Assign(s *assignment.Stream) {
	if s.Revision < p.assigned.Revision {
		p.t.Fatalf("revision %d follows %d", s.Revision, p.assigned.Revision)
	}
	p.assigned = s
	if p.leaders[s.ID] == p {
		p.configure()
	}
}

// configure refuses a configuration with the description "refuse".
func (p *fakeReplica) configure() {
	s, d := p.assigned, p.server.data[p.assigned.ID]
	if s.Config.Description == "refuse" {
		p.do(func() { p.events.Refused(s.Revision, d.config, api.ErrStreamUpdate.With("refused")) })
	} else {
		d.config, d.revision = s.Config, s.Revision
	}
	revision := d.revision
	p.do(func() { p.events.Leads(p.term, revision) })
}

func (p *fakeReplica) Describe(done func(*api.StreamInfo)) {
	info := &api.StreamInfo{Config: *p.server.data[p.assigned.ID].config}
	p.do(func() { done(info) })
}

func (p *fakeReplica) Close() {
	delete(p.replicas, p.assigned.ID)
	p.elect = true
}

// outcome records the calls of one callback.
type outcome struct {
	calls int
	info  *api.StreamInfo
	err   *api.Error
}

func (o *outcome) set(info *api.StreamInfo, err *api.Error) {
	o.calls, o.info, o.err = o.calls+1, info, err
}
func (o *outcome) setError(err *api.Error) { o.set(nil, err) }

func streamConfig(name string, replicas int) *api.StreamConfig {
	return &api.StreamConfig{Name: name, Replicas: replicas, Storage: api.StorageFile, MaxBytes: -1}
}

func (w *world) create(cfg *api.StreamConfig) *outcome {
	o := new(outcome)
	w.leader.node.Create("A", cfg, nil, 0, o.set)
	return o
}

func (w *world) update(cfg *api.StreamConfig) *outcome {
	o := new(outcome)
	w.leader.node.Update(w.stream(cfg.Name).ID, cfg, 0, o.set)
	return o
}

func (w *world) delete(name string) *outcome {
	o := new(outcome)
	w.leader.node.Delete(w.stream(name).ID, o.setError)
	return o
}

func (w *world) stream(name string) *assignment.Stream {
	return w.leader.node.view.Stream("A", []byte(name))
}

// await runs until the outcome is there, and compares its error code. 0 is success.
func (w *world) await(o *outcome, want api.Code) *outcome {
	w.t.Helper()
	w.run(0)
	for end := w.now + time.Minute; o.calls == 0 && w.now < end; {
		w.run(tickInterval)
	}
	if o.calls != 1 || (o.err == nil) != (want == 0) || (o.err != nil && o.err.Code != want) {
		w.t.Fatalf("%d answers with error %v, want one with code %d", o.calls, o.err, want)
	}
	return o
}

func (w *world) follower() *server {
	return w.servers[slices.IndexFunc(w.servers, func(s *server) bool { return s.run != nil && s.run != w.leader })]
}

// checkSettled checks that all servers have exactly the assigned streams, and know their leaders.
func (w *world) checkSettled() {
	w.t.Helper()
	view := w.leader.node.view
	if n, servers := len(view.Tombstones()), len(view.Servers()); n > 0 || servers != len(w.servers) || len(w.leader.node.lead.inFlight) > 0 {
		w.t.Fatalf("%d tombstones, %d servers", n, servers)
	}
	streams := view.All()
	for _, r := range w.runs() {
		want := 0
		for _, s := range streams {
			if _, hasReplica := s.On(r.node.self); hasReplica {
				want++
			}
			if p := w.leaders[s.ID]; p == nil || r.node.view.Leader(s.ID) != p.node.self || p.server.data[s.ID].revision != s.Revision {
				w.t.Fatalf("%s knows leader %x of %+v", r.server.name, r.node.view.Leader(s.ID), s)
			}
		}
		if len(r.server.data) != want || len(r.replicas) != want || len(r.node.local.streams) != want ||
			w.leader.node.lead.load(r.node.self).Streams != want ||
			!r.isMember() || r.node.view.Meta().Leader != w.leader.node.self || r.logged("disconnect") {
			w.t.Fatalf("%s stores %d streams and runs %d, want %d; %+v; %q", r.server.name, len(r.server.data), len(r.replicas), want,
				r.node.view.Meta(), r.lines)
		}
	}
}

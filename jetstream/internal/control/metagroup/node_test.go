package metagroup

import (
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"peregrine/internal/seams/peers"
	"peregrine/internal/testworld/seeds"
	"peregrine/jetstream/api"
	"peregrine/jetstream/internal/state/assignment"
)

func TestCreateUpdateDelete(t *testing.T) {
	w := newWorld(t, 1, 3)
	for _, replicas := range []int{1, 3} {
		begun := w.now
		w.await(w.create(streamConfig("S", replicas)), 0)
		w.checkSettled()
		next := streamConfig("S", replicas)
		next.Description = "new"
		if info := w.await(w.update(next), 0).info; info.Config.Description != "new" {
			t.Fatalf("the answer has %+v", info.Config)
		}
		w.await(w.delete("S"), 0)
		w.checkSettled()
		if w.now != begun {
			t.Errorf("the requests have waited for timers: %v", w.now-begun)
		}
	}
}

func TestNothingHappensBeforeTheCommit(t *testing.T) {
	w := newWorld(t, 1, 3)
	w.await(w.create(streamConfig("OLD", 3)), 0)
	w.stalled = true
	created, deleted := w.create(streamConfig("NEW", 3)), w.delete("OLD")
	w.run(time.Second)
	w.proposed = nil
	w.depose()
	w.stalled = false
	w.await(created, api.ErrClusterNotAvail)
	w.await(deleted, api.ErrClusterNotAvail)
	w.checkSettled()
	if w.stream("OLD") == nil || w.stream("NEW") != nil {
		t.Fatal("a lost proposal has had an effect")
	}
}

func TestProposalsInFlightCountForPlacement(t *testing.T) {
	w := newWorld(t, 1, 3)
	w.stalled = true
	one, other := streamConfig("A", 3), streamConfig("B", 3)
	one.MaxBytes, other.MaxBytes = 600, 600
	first := w.create(one)
	w.await(w.create(other), api.ErrClusterNoPeers)
	w.stalled = false
	w.await(first, 0)
	other.Name, other.MaxBytes = "A", 1001
	w.await(w.update(other), api.ErrStorageResourcesExceeded)
}

func TestRefusedUpdateIsTakenBack(t *testing.T) {
	w := newWorld(t, 1, 3)
	w.await(w.create(streamConfig("S", 3)), 0)
	bad := streamConfig("S", 3)
	bad.Description = "refuse"
	o := new(outcome)
	w.leader.node.Update(w.stream("S").ID, bad, 0, func(info *api.StreamInfo, err *api.Error) {
		o.set(info, err)
		if w.stream("S").Config.Description != "" {
			t.Error("the answer leaves before the old configuration is back")
		}
	})
	w.await(o, api.ErrStreamUpdate)
	w.checkSettled()
}

func TestNewPlacementMovesOnlyAStreamThatDoesNotMatch(t *testing.T) {
	w := newWorld(t, 1, 3)
	w.await(w.create(streamConfig("S", 1)), 0)
	moved := streamConfig("S", 1)
	moved.Placement = &api.Placement{Tags: []string{"ssd"}}
	w.await(w.update(moved), api.ErrClusterNoPeers)
	w.leaders[w.stream("S").ID].tags = []string{"ssd"} // a reload
	w.run(time.Second)
	w.await(w.update(moved), 0)
	if w.stream("S").Group != 0 {
		t.Errorf("the stream moves: %+v", w.stream("S"))
	}
}

func TestServerThatWasDownDeletesOnlyTheOldStream(t *testing.T) {
	w := newWorld(t, 1, 3)
	w.await(w.create(streamConfig("S", 3)), 0)
	old, down := w.stream("S").ID, w.follower()
	w.stop(down)
	w.await(w.delete("S"), 0)
	w.await(w.create(streamConfig("S", 3)), 0)
	w.depose()
	w.run(time.Minute)
	if w.leader.node.view.Tombstone(old) == nil {
		t.Fatal("the tombstone is gone before its last server has seen it")
	}
	w.start(down)
	w.run(time.Second)
	w.checkSettled()
}

func TestStreamOnAStoppedServer(t *testing.T) {
	w := newWorld(t, 1, 3)
	down := w.follower()
	down.tags = []string{"here"}
	w.run(time.Second)
	cfg := streamConfig("S", 1)
	cfg.Placement = &api.Placement{Tags: []string{"here"}}
	w.await(w.create(cfg), 0)
	kept := down.data[w.stream("S").ID]
	w.stop(down)
	w.run(0)
	o := new(outcome)
	w.leader.node.Describe(w.stream("S"), o.set)
	w.await(o, api.ErrStreamOffline)
	w.await(w.update(cfg), api.ErrStreamOffline)
	w.start(down)
	w.run(time.Second)
	w.checkSettled()
	if down.data[w.stream("S").ID] != kept {
		t.Fatal("the stream was created again")
	}
}

func TestMinorityOpensAndDeletesNothing(t *testing.T) {
	w := newWorld(t, 1, 3)
	w.await(w.create(streamConfig("S", 3)), 0)
	for _, s := range w.servers {
		w.stop(s)
	}
	s := w.servers[0]
	s.applied = 0
	w.start(s)
	synced := new(outcome)
	s.node.Sync(func(ok bool) {
		if !ok {
			synced.setError(api.ErrClusterNotAvail.Err())
		}
	})
	w.await(synced, api.ErrClusterNotAvail)
	w.run(time.Hour / 10)
	if len(s.data) != 1 || len(s.replicas) != 0 || len(s.node.Unassigned()) != 0 || s.node.view.Meta().Current {
		t.Fatalf("%d stored, %d open, %+v", len(s.data), len(s.replicas), s.node.view.Meta())
	}
}

// The health check shows the error, and the server goes on.
func TestMalformedRecordIsReported(t *testing.T) {
	w := newWorld(t, 1, 3)
	s := w.follower()
	if err := s.node.Malformed(); err != nil {
		t.Fatal(err)
	}
	groupEvents{s.node}.Committed([]assignment.Change{{Key: "stream.63", Value: []byte("\x01{")}})
	w.await(w.create(streamConfig("S", 3)), 0)
	if !errors.Is(s.node.Malformed(), assignment.ErrMalformed) {
		t.Fatalf("got %v", s.node.Malformed())
	}
}

func TestUnknownDataIsKeptAndReported(t *testing.T) {
	w := newWorld(t, 1, 3)
	s := w.follower()
	w.stop(s)
	s.data[99] = &data{ID: 99, Account: "A", Name: "S"}
	w.start(s)
	w.await(w.create(streamConfig("S", 3)), 0)
	w.await(w.delete("S"), 0)
	w.run(time.Minute)
	if s.data[99] == nil || len(s.node.Unassigned()) != 1 || !s.logged("'A > S' (id 99)") {
		t.Fatalf("%v, %q", s.data, s.lines)
	}
}

func TestWipedServerTakesItsPlaceAgain(t *testing.T) {
	w := newWorld(t, 1, 3)
	for i := range 6 {
		w.await(w.create(streamConfig(fmt.Sprint("S", i), 1+i%2*2)), 0)
	}
	s := w.follower()
	former := s.node.self
	w.stop(s)
	w.await(w.delete("S1"), 0)
	s.wipe()
	w.start(s)
	w.run(time.Second)
	for _, stream := range w.leader.node.view.All() {
		if _, waits := stream.On(former); waits && stream.HasOneCopy() && s.data[stream.ID] == nil {
			w.await(w.delete(stream.Name()), 0)
		}
	}
	w.run(time.Second)
	w.checkSettled()
	if m, _ := w.stream("S3").On(s.node.self); m.Replica.Generation() != 1 || len(w.members.Voters) != 3 ||
		!w.leader.logged("its only replica is in another data directory") {
		t.Fatalf("member %+v, voters %v", m, w.members.Voters)
	}
}

func TestLostReplicasGetNewGenerations(t *testing.T) {
	w := newWorld(t, 1, 3)
	cfg := streamConfig("S", 3)
	cfg.Storage = api.StorageMemory
	w.await(w.create(cfg), 0)
	s, id := w.follower(), w.stream("S").ID
	w.stop(s)
	w.start(s)
	w.run(time.Second)
	old, _ := w.stream("S").On(s.node.self)
	w.depose() // the report finds no leader at first
	s.replicas[id].events.Lost(old.Replica, errors.New("restarted"))
	s.group.Lost(errors.New("damaged"))
	w.run(time.Second)
	m, _ := s.replicas[id].assigned.On(s.node.self)
	w.checkSettled()
	if old.Start != 1 || m.Start != 2 || m.Replica.Generation() != 1 || s.node.config.File.Identity().Generation != 1 {
		t.Fatalf("member %+v after %+v", m, old)
	}
}

func TestGroupIsBootstrappedAgainOnlyIfAllAreEmpty(t *testing.T) {
	w := newWorld(t, 1, 3)
	cfg := streamConfig("S", 3)
	cfg.Storage = api.StorageMemory // a file-backed stream would wait for an operator
	w.await(w.create(cfg), 0)
	id := w.stream("S").ID
	lose := func(s *server) {
		m, _ := w.stream("S").On(s.node.self)
		s.replicas[id].events.Lost(m.Replica, errors.New("damaged"))
		w.run(time.Second)
	}
	report := func(server int, e assignment.Emptiness, generation uint32) {
		t.Helper()
		w.servers[server].replicas[id].events.Empty(e)
		w.run(time.Second)
		if w.stream("S").BootstrapGeneration() != generation {
			t.Fatalf("%+v", w.stream("S"))
		}
	}
	lose(w.servers[0])
	report(0, assignment.Emptiness{Generation: 1}, 0)
	lose(w.servers[1])
	lose(w.servers[2])
	report(1, assignment.Emptiness{Generation: 3, Consumers: 2, Newest: 5}, 0)
	report(2, assignment.Emptiness{Generation: 3, Consumers: 1, Newest: 5}, 0) // the first server may have got a snapshot
	report(0, assignment.Emptiness{Generation: 3, Files: true}, 0)
	if !w.leader.logged("all its replicas are damaged") {
		t.Fatal(w.leader.lines)
	}
	w.depose()
	report(0, assignment.Emptiness{Generation: 3}, 4)
	if a := w.stream("S"); len(a.Assigned) != 3 || len(a.InitialVoters) != 1 || a.InitialVoters[0].Server() != w.servers[2].node.self {
		t.Fatalf("%+v", a)
	}
}

func TestSevenServersVote(t *testing.T) {
	w := newWorld(t, 1, 3)
	for range 6 {
		w.add()
		w.run(time.Second)
	}
	w.stop(w.servers[8])
	w.stop(w.follower())
	w.depose()
	w.run(time.Second)
	if len(w.members.Voters) != 7 || len(w.members.Learners) != 2 {
		t.Fatalf("%+v", w.members)
	}
}

func TestStepDownAndDrain(t *testing.T) {
	w := newWorld(t, 1, 3)
	next, o := w.follower(), new(outcome)
	w.leader.node.StepDown(&api.Placement{Preferred: next.name}, o.setError)
	w.await(o, 0)
	if w.leader != next.run {
		t.Fatal("the preferred server does not lead")
	}
	next.node.Drain()
	w.run(time.Second)
	for i := range 4 {
		w.await(w.create(streamConfig(fmt.Sprint("S", i), 1)), 0)
	}
	if w.leader == next.run || len(next.data) > 0 {
		t.Fatal("a server in lame duck mode leads, or gets streams")
	}
}

func TestFullDisk(t *testing.T) {
	w := newWorld(t, 1, 3)
	for _, r := range w.runs() {
		r.diskFull = true
	}
	w.await(w.create(streamConfig("ONE", 1)), api.ErrStorageResourcesExceeded)
	if w.stream("ONE") != nil {
		t.Fatal("a stream that nobody has keeps its name")
	}
	w.servers[0].diskFull, w.servers[1].diskFull = false, false
	w.await(w.create(streamConfig("THREE", 3)), 0)
	w.servers[2].diskFull = false
	w.run(2 * retryTime)
	w.checkSettled()
}

func TestAccountWithoutJetStreamKeepsItsData(t *testing.T) {
	w := newWorld(t, 1, 3)
	w.await(w.create(streamConfig("S", 3)), 0)
	s := w.follower()
	s.disabled = true
	s.node.AccountChanged("A")
	w.run(time.Second)
	if len(s.replicas) != 0 || len(s.data) != 1 || !slices.Equal(s.loaded, []string{"A"}) {
		t.Fatalf("%d open, %d stored, loaded %v", len(s.replicas), len(s.data), s.loaded)
	}
	s.disabled = false
	s.node.AccountChanged("A")
	w.run(time.Second)
	w.checkSettled()
}

func TestAllServersKnowWhyAMemberIsNotServed(t *testing.T) {
	w := newWorld(t, 1, 3)
	w.await(w.create(streamConfig("S", 3)), 0)
	r := w.follower().run
	for _, disabled := range []bool{true, false} {
		r.disabled = disabled
		r.node.AccountChanged(w.stream("S").Account)
		w.run(time.Second)
		if got := w.leader.node.view.Obstacle(w.stream("S"), r.node.self); (got != "") != disabled {
			t.Fatalf("account disabled: %v, obstacle: %q", disabled, got)
		}
	}
}

func TestUsageReachesAllServersAfterAFullLane(t *testing.T) {
	w := newWorld(t, 1, 3)
	for _, r := range w.runs() {
		r.usage = map[string]Usage{}
		for i := range 2*itemsMax + 1 {
			r.usage[fmt.Sprint("A", i)] = Usage{Calls: 2}
		}
	}
	w.servers[1].laneFull = true
	w.run(time.Second)
	if got := w.servers[0].node.RemoteUsage("A7").Calls; got != 2 {
		t.Fatalf("%d calls with a full lane", got)
	}
	w.servers[1].laneFull = false
	w.run(time.Second)
	frames := w.frames
	w.run(time.Minute)
	if got := w.servers[0].node.RemoteUsage("A7").Calls; got != 4 || w.frames != frames {
		t.Fatalf("%d calls; %d frames of an idle cluster", got, w.frames-frames)
	}
}

func TestRestore(t *testing.T) {
	w := newWorld(t, 1, 3)
	begin := func(name string) (id assignment.ID, receiver *server) {
		o := new(outcome)
		w.leader.node.Restore("A", streamConfig(name, 3), nil, nil, func(subject string, err *api.Error) {
			o.setError(err)
			receiver = w.servers[slices.IndexFunc(w.servers, func(s *server) bool { return s.name == subject })]
		})
		w.await(o, 0)
		w.run(time.Minute)
		return w.stream(name).ID, receiver
	}
	for _, complete := range []bool{true, false} {
		name := fmt.Sprint(complete)
		id, receiver := begin(name)
		var served []*assignment.Stream
		receiver.node.EndRestore(id, complete, func(s *assignment.Stream) { served = append(served, s) })
		w.run(0)
		if len(served) != 1 || (served[0] != nil) != complete || (w.stream(name) != nil) != complete || (complete && w.stream(name).Restoring) {
			t.Fatalf("complete: %t, served: %v, assigned: %+v", complete, served, w.stream(name))
		}
	}
	_, receiver := begin("CUT")
	w.stop(receiver)
	w.run(time.Minute)
	if w.stream("CUT") != nil || w.stream("true") == nil {
		t.Fatal("the wrong stream is gone after the loss of a leader")
	}
}

func TestCostIsProportional(t *testing.T) {
	const streams = 2000
	w := newWorld(t, 1, 3)
	frames, batches := w.frames, len(w.log)
	var all []*outcome
	for i := range streams {
		all = append(all, w.create(streamConfig(fmt.Sprint("S", i), 3)))
	}
	for _, o := range all {
		w.await(o, 0)
	}
	if frames, batches = w.frames-frames, len(w.log)-batches; frames > 7*streams || batches != streams {
		t.Errorf("%d frames and %d batches for %d streams", frames, batches, streams)
	}
	frames, batches = w.frames, len(w.log)
	w.depose()
	w.run(time.Second)
	w.checkSettled()
	if w.frames-frames > 20 || len(w.log) != batches {
		t.Errorf("%d frames and %d batches for a new meta leader", w.frames-frames, len(w.log)-batches)
	}
}

func TestFaults(t *testing.T) {
	seeds.Each(t, 20, func(t *testing.T, seed uint64) {
		w := newWorld(t, seed, 3+int(seed%2)*2)
		asked := map[*outcome]*run{}
		changing := map[string]*outcome{}
		for range 200 {
			w.fault()
			name := fmt.Sprint("S", w.random.IntN(6))
			if o := changing[name]; w.leader != nil && w.leader.node.Leading() && (o == nil || o.calls > 0 || asked[o] != w.leader) {
				changing[name] = w.request(name)
				asked[changing[name]] = w.leader
			}
			for range w.random.IntN(12) {
				w.step()
			}
		}
		for _, s := range w.servers {
			if s.run == nil {
				w.start(s)
			}
			s.laneFull = false
		}
		w.run(3 * answerTime)
		w.checkSettled()
		for o, r := range asked {
			if o.calls > 1 || (o.calls == 0 && r.server.run == r) {
				t.Fatalf("I4: %d answers", o.calls)
			}
		}
	})
}

func (w *world) fault() {
	switch s := w.servers[w.random.IntN(len(w.servers))]; {
	case s.run == nil:
		w.start(s)
	case w.random.IntN(12) == 0:
		w.stop(s)
	case w.random.IntN(12) == 0 && w.leader != nil:
		w.depose()
	case w.random.IntN(6) == 0:
		w.run(tickInterval)
	default:
		s.laneFull = w.random.IntN(8) == 0
	}
}

func (w *world) request(name string) *outcome {
	s := w.stream(name)
	switch {
	case s == nil:
		return w.create(streamConfig(name, 1+w.random.IntN(3)))
	case w.random.IntN(2) == 0:
		return w.delete(name)
	}
	cfg := *s.Config
	cfg.MaxMsgs++
	return w.update(&cfg)
}

func FuzzFrames(f *testing.F) {
	for _, text := range []string{
		`{"statement":{"name":"n1","cluster":5,"founders":[1]}}`,
		`{"greeting":true,"usage":{"A":{"tiers":[{"memory":1}]}},"leads":[{"id":2,"term":9}],"follows":2}`,
		`{"reports":[{"id":2,"deleted":true,"refused":1,"kept":{"name":"S"},"abandoned":true}],"sync":1}`, `{"synced":{"round":1,"revision":99}}`,
		`{"ask":{"number":1,"id":2,"restore":{}},"answer":{"number":1}}`, `{"facts":{"replica":1}}`, `[`,
		`{"consumers":[{"id":2,"term":9,"count":[1,0,3],"relayed":true},{"id":99,"count":[-1]}]}`,
	} {
		f.Add([]byte(text))
	}
	f.Fuzz(func(t *testing.T, text []byte) {
		w := newWorld(t, 1, 3)
		w.await(w.create(streamConfig("S", 3)), 0)
		from := w.follower().node.self
		if err := w.leader.node.Receive(from, peers.LaneControl, append([]byte{byte(peers.PartMeta), frameVersion}, text...)); err != nil {
			t.Fatal(err)
		}
		w.run(time.Second)
		if w.stream("S") == nil {
			t.Fatal("a frame has deleted a stream")
		}
	})
}

func TestBadFramesCloseTheConnection(t *testing.T) {
	w := newWorld(t, 1, 3)
	r, from := w.leader, w.follower().node.self
	for _, frame := range []string{"\x03\x02{}", "\x03\x01{", "\x03\x01" + `{"facts":{"replica":1}}`,
		"\x03\x01" + `{"statement":{"name":"n","cluster":1}}`} {
		r.lines = nil
		if err := r.node.Receive(from, peers.LaneControl, []byte(frame)); err != nil {
			t.Fatal(err)
		}
		w.run(0)
		if !r.logged("disconnect") {
			t.Errorf("%q was accepted", frame)
		}
	}
	if r.node.Receive(from, peers.LaneControl, make([]byte, backlogMax)) == nil {
		t.Error("the backlog has no limit")
	}
}

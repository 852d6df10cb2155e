package host_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"peregrine/internal/base/memory"
	"peregrine/jetstream/api"
	"peregrine/jetstream/internal/base/port"
	"peregrine/jetstream/internal/shard/host"
	"peregrine/jetstream/internal/shard/leader"
	"peregrine/jetstream/internal/shard/shardtest"
	"peregrine/jetstream/internal/state/call"
)

func oneSubject(c *api.StreamConfig) {
	c.Storage = api.StorageMemory
	c.Subjects = []string{"k"}
}

func stored(st *host.Stream) int {
	n, _ := st.Asset().Messages.Held()
	return int(n)
}

// addPushConsumers creates consumers that deliver to the subject "push" without acknowledgements.
func addPushConsumers(s *shardtest.Shard, st *host.Stream, n int) {
	for i := range n {
		s.CallFor(st, fmt.Sprint("P", i), leader.CreateConsumer, nil, fmt.Sprintf(
			`{"stream_name":%q,"config":{"durable_name":"P%d","ack_policy":"none","deliver_subject":"push"}}`, st.Handle().Name, i))
		s.Want("api: ok")
	}
}

// I3
func TestQuietStreamWaitsForNoFlood(t *testing.T) {
	f := func(name string, consumers int, request func(*shardtest.Shard, *host.Stream), inbox string) {
		t.Run(name, func(t *testing.T) {
			s := shardtest.New(t)
			s.Config.BufferedBytes = 1 << 30
			busy, quiet := s.Create(s.NewStream("B", oneSubject)), s.Create(s.NewStream("S", oneSubject))
			addPushConsumers(s, busy, consumers)
			s.AddConsumer(quiet, "")
			s.Pull(quiet, "worker", "")
			s.Post(func(b *host.Batch) port.Verdict { return addPublishes(b, busy, floodItems) })
			s.Step()
			s.Step()
			s.Effects()
			before := stored(busy)
			request(s, quiet)
			s.Step()
			if got := s.Effects(); stored(busy) != before || len(got) != 1 || !strings.HasPrefix(got[0], inbox) {
				t.Errorf("the next step has stored %d messages of the flood, and has %d effects: %.3q", stored(busy)-before, len(got), got)
			}
			s.Take()
			if stored(busy) != floodItems {
				t.Errorf("%d messages of the flood are stored", stored(busy))
			}
		})
	}
	for _, consumers := range []int{0, 20} {
		f(fmt.Sprint("pull beside ", consumers), consumers, func(s *shardtest.Shard, st *host.Stream) { s.Publish(st, "", "v") }, "worker")
		f(fmt.Sprint("get beside ", consumers), consumers, func(s *shardtest.Shard, st *host.Stream) { s.Get(st, "get") }, "get")
	}
}

// I3
func TestBusyStreamsShareTheShard(t *testing.T) {
	s := shardtest.New(t)
	s.Config.BufferedBytes = 1 << 30
	first, second := s.Create(s.NewStream("A", oneSubject)), s.Create(s.NewStream("B", oneSubject))
	quiet := s.Create(s.NewStream("S", oneSubject))
	s.Post(func(b *host.Batch) port.Verdict { return addPublishes(b, first, floodItems) })
	s.Post(func(b *host.Batch) port.Verdict { return addPublishes(b, second, floodItems) })
	for steps := 0; stored(first)+stored(second) < 2*floodItems; steps++ {
		s.Publish(quiet, "", "") // quiet work in each step starves no busy stream
		s.Step()
		if lead := stored(first) - stored(second); max(lead, -lead) > host.TurnItems || steps > 8*floodItems/host.TurnItems*2 {
			t.Fatalf("after %d steps, the streams have %d and %d messages", steps, stored(first), stored(second))
		}
	}
	s.Take()
}

// I3: the number of consumers does not lengthen a step, and they keep up with a flood.
func TestStepIsBoundedWithManyConsumers(t *testing.T) {
	const consumers = 40
	s := shardtest.New(t)
	s.Config.BufferedBytes = 1 << 30
	st := s.Create(s.NewStream("S", oneSubject))
	addPushConsumers(s, st, consumers)
	s.Post(func(b *host.Batch) port.Verdict {
		for range floodItems {
			b.AddPublish(st, shardtest.Incoming("k", "", "v"))
		}
		return port.Taken
	})
	delivered := 0
	for s.Step() {
		n := len(s.Effects())
		delivered += n
		if lag := stored(st) - delivered/consumers; n > 5*host.TurnItems || lag > 2*host.TurnItems {
			t.Fatalf("a step has delivered %d messages, and the consumers lag by %d", n, lag)
		}
	}
	if delivered != consumers*floodItems {
		t.Errorf("%d deliveries", delivered)
	}
}

// Many consumers run less often while their stream is behind with other work than publishes.
func TestBusyStreamPostponesManyConsumers(t *testing.T) {
	f := func(consumers int, filler func(*host.Batch, *host.Stream, *port.Incoming) port.Verdict, wantTurns int) {
		t.Helper()
		s := shardtest.New(t)
		st := s.Create(s.NewStream("S", oneSubject))
		addPushConsumers(s, st, consumers)
		b := s.Host.NewBatch()
		b.AddPublish(st, shardtest.Incoming("k", "", "v"))
		for range 5 * host.TurnItems {
			filler(b, st, shardtest.Incoming("k", "", ""))
		}
		b.Post()
		turns := 0
		for s.Last["push"].Reply == "" && s.Step() {
			turns++
		}
		s.Take()
		if turns != wantTurns {
			t.Errorf("%d consumers have delivered in turn %d, want %d", consumers, turns, wantTurns)
		}
	}
	f(7, (*host.Batch).AddAbsent, 2)
	f(16, (*host.Batch).AddAbsent, 4)
	f(16, (*host.Batch).AddPublish, 2)
}

// I2
func TestFloodDoesNotStopAQuietPublisher(t *testing.T) {
	s := shardtest.New(t)
	busy, quiet := s.Create(s.NewStream("B", oneSubject)), s.Create(s.NewStream("S", oneSubject))
	s.Config.BufferedMsgs = 4
	for range 4 {
		s.Publish(busy, "", "")
	}
	wantVerdict(t, s.Publish(busy, "", ""), port.TakenFull)
	wantVerdict(t, s.Publish(quiet, "p", ""), port.Taken)
	wantVerdict(t, s.Publish(quiet, "p", ""), port.TakenFull)
	if got := s.Take(); !slices.Equal(got, append([]string{"room"}, acks("p", 1, 2)...)) {
		t.Errorf("effects %q", got)
	}
}

// I3
func TestRequestsFromTheControllerShareTheShard(t *testing.T) {
	s := shardtest.New(t)
	busy, quiet := s.Create(s.NewStream("B", oneSubject)), s.Create(s.NewStream("S", oneSubject))
	var want []string
	for i := range 3 {
		c := call.New(s.Env, &call.Kind{}, s.Account, shardtest.Incoming("request", "", ""), nil)
		busy.Answer(c, func(*leader.Stream, *call.Call) { s.Record("request %d after %d", i, stored(quiet)) })
		want = append(want, fmt.Sprintf("request %d after 1", i))
	}
	s.Publish(quiet, "", "")
	s.Want(want...)
}

func TestLoopStoresInMemoryWhileAnotherStreamWaitsForTheDisk(t *testing.T) {
	s := shardtest.New(t)
	file, inMemory := s.Create(s.NewStream("F", nil)), s.Create(s.NewStream("S", oneSubject))
	submit := func(reply string) bool {
		b := s.Host.NewBatch()
		b.AddPublish(inMemory, shardtest.Incoming("k", reply, ""))
		return b.Submit()
	}
	s.HoldSyncs = true
	s.Publish(file, "file", "")
	s.Want()
	s.Publish(file, "file", "")
	if !submit("first") {
		t.Error("the loop has left the message to the shard")
	}
	s.Publish(inMemory, "second", "")
	if submit("third") {
		t.Error("the loop has overtaken the inbox")
	}
	s.Want("first: ack 1", "second: ack 2", "third: ack 3")
	s.HoldSyncs = false
	s.Want(acks("file", 1, 2)...)
}

// I2: the loops can report a slow reader before its consumer has delivered much.
func TestConsumerRunsOncePerTurnInScarceMemory(t *testing.T) {
	const messages = 100
	s := shardtest.New(t)
	st := s.Create(s.NewStream("S", oneSubject))
	addPushConsumers(s, st, 1)
	tree := s.Config.Budget.Tree()
	tree.Resize(tree.Heap(), true)
	outbound := tree.Pool(memory.Outbound)
	outbound.Cap(1 << 20)
	outbound.Add(1 << 20)
	for range messages {
		s.Publish(st, "", "v")
	}
	delivered := 0
	for s.Step() {
		n := len(s.Effects())
		delivered += n
		if n > 4 {
			t.Errorf("a step has delivered %d messages", n)
		}
	}
	if delivered != messages {
		t.Errorf("%d deliveries", delivered)
	}
}

// I3: each turn visits all streams with a backlog, so their number must stay small.
func TestGatherAsksFewStreamsAtATime(t *testing.T) {
	s := shardtest.New(t)
	var streams []*host.Stream
	var want, got []string
	for i := range 4*host.TurnItems + 1 {
		want = append(want, fmt.Sprint("S", i))
		streams = append(streams, s.NewStream(want[i], oneSubject))
	}
	host.GatherStreams(streams, false, func(st *host.Stream) string { return st.Handle().Name }, func(names []string) { got = names })
	for s.Step() {
		waiting := slices.DeleteFunc(slices.Clone(streams), func(st *host.Stream) bool { return st.Backlog() == 0 })
		if len(waiting) > host.TurnItems {
			t.Errorf("%d streams have a backlog", len(waiting))
		}
	}
	if !slices.Equal(got, want) {
		t.Errorf("%d results: %.3q", len(got), got)
	}
}

func agingForASecond(c *api.StreamConfig) {
	oneSubject(c)
	c.MaxAge = time.Second
	c.DuplicateWindow = time.Second
}

func TestExpiryGainsOnAFlood(t *testing.T) {
	s := shardtest.New(t)
	st := s.Create(s.NewStream("S", oneSubject))
	flood := func() {
		for range floodItems {
			s.Publish(st, "", "v")
		}
	}
	flood()
	s.Pass(time.Minute)
	config := *st.Handle().Config()
	agingForASecond(&config)
	st.Configure(&config, func(err error) { s.Record("configured: %v", err) })
	flood()
	first, last := st.Asset().Messages.Bounds()
	for first <= floodItems && s.Step() {
		first, last = st.Asset().Messages.Bounds()
	}
	if added := last - floodItems; added > floodItems*3/4 {
		t.Errorf("the stream has stored %d messages while %d have expired", added, first-1)
	}
	s.Want("configured: <nil>")
}

func TestExpiryLetsAConsumerContinue(t *testing.T) {
	s := shardtest.New(t)
	st := s.Create(s.NewStream("S", agingForASecond))
	s.AddConsumer(st, `,"max_ack_pending":1`)
	s.Pass(137 * time.Millisecond) // so the expiry does not coincide with the engine's periodic step
	s.Publish(st, "", "first")
	s.Pull(st, "worker", `{"batch":2}`)
	s.Want("worker: first")
	s.Pass(600 * time.Millisecond)
	s.Publish(st, "", "second")
	s.Pass(401 * time.Millisecond)
	s.Want("worker: second")
}

// A turn may end before it has reached an acknowledgement that has arrived in time.
func TestTimerWaitsForTheItemsOfItsStream(t *testing.T) {
	s := shardtest.New(t)
	st := s.Create(s.NewStream("S", oneSubject))
	s.AddConsumer(st, "")
	s.Publish(st, "", "v")
	s.Pull(st, "worker", "2")
	s.Want("worker: v")
	s.Post(func(b *host.Batch) port.Verdict {
		for range 3 * host.TurnItems {
			b.AddAbsent(st, shardtest.Incoming("k", "", ""))
		}
		return port.Taken
	})
	s.Ack(st, "worker", "")
	s.Stall(time.Minute)
	s.Want()
}

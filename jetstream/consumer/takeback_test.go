package consumer

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"peregrine/internal/base/tracking"
	"peregrine/internal/testworld/seeds"
	"peregrine/jetstream/api"
	"peregrine/jetstream/store"
)

// delayedPort is a port whose deliveries wait in the queues of three loops. It checks invariant I10.
type delayedPort struct {
	*bench
	window      Window
	loops       [3][]queuedDelivery
	subscribed  map[string]bool
	denied      bool // subscribers refuse all messages
	woken       bool
	attempts    int
	unreachable int
	received    []api.Ack
	seen        map[store.Seq]bool
}

type queuedDelivery struct {
	to      string
	ack     api.Ack
	tracker *tracking.Tracker
}

func newDelayedPort(t *testing.T, cfg Config) *delayedPort {
	p := &delayedPort{bench: newBench(t, cfg), subscribed: map[string]bool{}, seen: map[store.Seq]bool{}}
	p.restart()
	return p
}

func (p *delayedPort) restart() {
	p.c = New(Options{Name: "C", Config: p.c.Config(), Start: p.c.Start(), Messages: &p.msgs.Queries, State: p.state, Port: p}, p.now)
}

func (p *delayedPort) Waker() func()                 { return func() { p.woken = true } }
func (p *delayedPort) RemovesSettled() bool          { return true }
func (p *delayedPort) Backlogged(string) bool        { return false }
func (p *delayedPort) Unreachable(string, store.Seq) { p.unreachable++ }
func (p *delayedPort) Listening(to string) bool      { return p.subscribed[to] }
func (p *delayedPort) Window() *Window               { return &p.window }
func (p *delayedPort) Deliver(d *Delivery)           { p.queue(d.To, d.Tag, d.Ack, d.Tracker) }

func (p *delayedPort) DeliverSeries(s *Series) {
	s.Each(nil, func(_ *store.Message, ack []byte) { p.queue(s.To, s.Tag, ack, s.Tracker) })
}

func (p *delayedPort) Settled(seq store.Seq) {
	if !p.seen[seq] {
		p.t.Fatalf("message %d is settled, and no reader has seen it", seq)
	}
	p.bench.Settled(seq)
}

func (p *delayedPort) queue(to string, loop int, subject []byte, tracker *tracking.Tracker) {
	var a api.Ack
	_, err := fmt.Sscanf(string(subject), "$JS.ACK.S.C.%d.%d.%d.%d.%d", &a.Deliveries, &a.StreamSeq, &a.ConsumerSeq, &a.Time, &a.Pending)
	if err != nil {
		p.t.Fatal(err)
	}
	p.attempts++
	p.loops[loop] = append(p.loops[loop], queuedDelivery{to, a, tracker})
}

// turn is a turn of the shard.
func (p *delayedPort) turn() {
	p.woken = false
	p.c.Collect(p.now)
	if at := p.c.NextTick(p.now); at != 0 && at <= p.now {
		p.c.Tick(p.now)
	}
	for p.c.Run(p.now, 32) {
	}
	p.window.Clear()
}

// deliver lets a loop handle up to n messages.
func (p *delayedPort) deliver(loop, n int) {
	n = min(n, len(p.loops[loop]))
	for _, d := range p.loops[loop][:n] {
		d.tracker.Deliver(func() bool {
			if !p.subscribed[d.to] || p.denied {
				return false
			}
			p.received = append(p.received, d.ack)
			p.seen[store.Seq(d.ack.StreamSeq)] = true
			return true
		})
	}
	p.loops[loop] = p.loops[loop][n:]
}

// quiesce runs the loops, and the shard whenever they wake it.
func (p *delayedPort) quiesce() {
	for {
		for loop := range p.loops {
			p.deliver(loop, len(p.loops[loop]))
		}
		if !p.woken {
			return
		}
		p.turn()
	}
}

func (p *delayedPort) store(subject string) {
	seq, err := p.msgs.Append(&store.Message{Subject: []byte(subject), Time: p.now})
	if err != nil {
		p.t.Fatal(err)
	}
	p.c.Stored(seq, p.now)
}

func (p *delayedPort) subscribe(to string, loop, batch int) {
	p.subscribed[to] = true
	if p.c.cfg.Push() {
		p.c.clients.Interest(true, 0, p.now)
	} else {
		p.c.Pull(&Request{To: to, Tag: loop, Batch: batch}, p.now)
	}
	p.turn()
}

func (p *delayedPort) acknowledge(a api.Ack) {
	switch p.c.cfg.Ack {
	case AckFlow:
		p.c.settleTo(store.Seq(a.StreamSeq))
	case AckAll, AckExplicit:
		p.c.Ack(&Ack{Seq: store.Seq(a.StreamSeq), Delivery: store.DeliverySeq(a.ConsumerSeq), Deliveries: uint32(a.Deliveries)}, p.now)
	}
}

// I10, for any order of the steps of publishers, readers, loops and the shard.
func TestReadersThatLeaveMissNothing(t *testing.T) {
	seeds.Each(t, seeds.Count[uint64](200, 5000), func(t *testing.T, seed uint64) { leaveAtRandom(t, rand.New(rand.NewPCG(seed, 0))) })
}

// The worker has time to acknowledge a late delivery, even if the consumer rebuilds its deadlines just after the arrival.
func TestRebuiltDeadlinesStayPostponed(t *testing.T) {
	p := newDelayedPort(t, Config{Ack: AckExplicit})
	p.store("a")
	p.subscribe("worker", 0, 2)
	p.now += p.c.cfg.wait(1)
	p.turn() // postpones the deadline
	p.quiesce()

	p.c.pending.rebuildDue()
	p.now += transitPause - 1
	p.turn()
	if p.attempts != 1 {
		t.Fatalf("%d deliveries before the postponed deadline, want 1", p.attempts)
	}
	p.now++
	p.turn()
	if p.attempts != 2 {
		t.Fatalf("%d deliveries at the postponed deadline, want 2", p.attempts)
	}
}

// The report of a denial does not name its request, so the open requests pause instead of getting the message again at once.
func TestPullsPauseAfterDenial(t *testing.T) {
	p := newDelayedPort(t, Config{Ack: AckAll})
	p.store("a")
	p.subscribe("worker", 0, 5)
	p.quiesce()
	first := p.received[0]
	p.c.Ack(&Ack{Kind: Denied, Seq: store.Seq(first.StreamSeq), Delivery: store.DeliverySeq(first.ConsumerSeq), Deliveries: 1}, p.now)

	p.now += int64(refusalPause) - 1
	p.turn()
	if p.attempts != 1 {
		t.Fatalf("%d deliveries during the pause, want 1", p.attempts)
	}
	p.now++
	p.turn()
	p.quiesce()
	if len(p.received) != 2 || p.received[1].StreamSeq != first.StreamSeq || p.received[1].Deliveries != 1 {
		t.Fatalf("after the pause, got %+v, want the first delivery again", p.received)
	}
}

// The pause doubles with each round of denials, however many messages it has, and starts anew when they are settled.
func TestPauseAfterDenialDoubles(t *testing.T) {
	p := newDelayedPort(t, Config{Ack: AckExplicit, MaxDeliver: 1, DeliverSubject: "push"})
	sendAck := func(kind AckKind) {
		t.Helper()
		p.turn()
		p.quiesce()
		if len(p.received) != 2 {
			t.Fatalf("got %+v, want two deliveries", p.received)
		}
		for _, a := range p.received {
			p.c.Ack(&Ack{Kind: kind, Seq: store.Seq(a.StreamSeq), Delivery: store.DeliverySeq(a.ConsumerSeq), Deliveries: 1}, p.now)
		}
		p.received = nil
	}
	p.subscribe("push", 0, 0)
	for warnings := 1; warnings <= 2; warnings++ {
		p.store("a")
		p.store("b")
		for round := range refusalsMax + 2 {
			sendAck(Denied)
			before := p.attempts
			p.now += int64(refusalPause)<<min(round, refusalsMax-1) - 1
			p.turn()
			if p.attempts != before {
				t.Fatalf("a delivery during pause %d", round)
			}
			p.now++
		}
		sendAck(Acked)
		if p.unreachable != warnings {
			t.Fatalf("%d warnings, want %d", p.unreachable, warnings)
		}
	}
}

func leaveAtRandom(t *testing.T, random *rand.Rand) {
	cfg := Config{Ack: []AckPolicy{AckNone, AckAll, AckExplicit, AckFlow}[random.IntN(4)], MaxDeliver: 1, MaxAckPending: 5 + random.IntN(100)}
	workers := make([]string, 1)
	if cfg.Ack == AckFlow || random.IntN(3) == 0 {
		cfg.DeliverSubject = "push"
	} else if random.IntN(2) == 0 {
		workers = make([]string, 3)
	}
	p := newDelayedPort(t, cfg)
	acked := 0
	acknowledgeAll := func() {
		for ; acked < len(p.received); acked++ {
			p.acknowledge(p.received[acked])
		}
	}
	join := func(worker, step, batch int) {
		if cfg.Push() {
			workers[worker] = cfg.DeliverSubject
		} else if !p.subscribed[workers[worker]] {
			workers[worker] = fmt.Sprint("inbox", step)
		}
		p.subscribe(workers[worker], random.IntN(len(p.loops)), batch)
	}
	const steps = 300
	for step := range steps {
		worker := random.IntN(len(workers))
		floor := p.state.AckFloor()
		switch n := random.IntN(40); {
		case n < 6:
			for range 1 + random.IntN(12) {
				p.store("a")
			}
		case n < 13:
			join(worker, step, 1+random.IntN(20))
		case n < 17:
			delete(p.subscribed, workers[worker])
		case n < 28:
			p.deliver(random.IntN(len(p.loops)), 1+random.IntN(10))
		case n < 32:
			acknowledgeAll()
		case n < 37:
			p.turn()
		case n < 38: // the deliveries in transit take longer than AckWait
			acknowledgeAll()
			p.now += int64(time.Minute)
			p.turn()
		case n < 39:
			p.c.Cool()
		default:
			clear(p.subscribed)
			if cfg.Push() {
				p.c.clients.Interest(false, 0, p.now)
			}
			p.quiesce()
			acknowledgeAll()
			p.restart()
		}
		if now := p.state.AckFloor(); cfg.Ack != AckNone && (now.Stream < floor.Stream || now.Delivery < floor.Delivery) {
			t.Fatalf("step %d: the ack floor moved from %v to %v", step, floor, now)
		}
		for seq := store.Seq(1); seq <= p.c.lastStored(); seq++ {
			if !p.seen[seq] && (!p.c.Needs(seq) || p.c.Oldest() > seq) {
				t.Fatalf("step %d: the consumer does not need message %d, which no reader has seen", step, seq)
			}
		}
	}
	last := p.c.lastStored()
	p.c.Collect(p.now)
	join(0, steps, int(last))
	for p.quiesce(); acked < len(p.received); p.quiesce() {
		acknowledgeAll()
		p.turn()
	}
	if len(p.received) != int(last) || len(p.seen) != int(last) || len(p.settled) != int(last) {
		t.Fatalf("%d deliveries of %d messages, %d settled; want %d", len(p.received), len(p.seen), len(p.settled), last)
	}
	for i, a := range p.received {
		if a.Deliveries != 1 || a.ConsumerSeq != a.StreamSeq || (len(workers) == 1 && a.StreamSeq != uint64(i+1)) {
			t.Fatalf("delivery %d is %+v", i+1, a)
		}
	}
	end := store.Position{Delivery: store.DeliverySeq(last), Stream: last}
	info := p.c.Info(p.now)
	if info.AckFloor != end || info.Delivered != end || info.AckPending != 0 || info.NumPending != 0 || p.c.pending.unsent != 0 {
		t.Fatalf("at the end: %+v, %d unsent", info, p.c.pending.unsent)
	}
}

func TestRedeliveryThatIsTakenBackCostsNoAttempt(t *testing.T) {
	p := newDelayedPort(t, Config{Ack: AckExplicit, MaxDeliver: 2})
	p.store("a")
	p.subscribe("first", 0, 2)
	p.quiesce()
	p.now += int64(time.Minute)
	p.turn()
	delete(p.subscribed, "first")
	p.quiesce()
	if info := p.c.Info(p.now); p.attempts != 2 || info.Redelivered != 0 {
		t.Fatalf("%d attempts, %+v", p.attempts, info)
	}
	p.subscribe("second", 1, 1)
	p.quiesce()
	if len(p.received) != 2 || p.received[1].Deliveries != 2 {
		t.Fatalf("received %+v", p.received)
	}
}

func TestRefusedDeliveryBacksOffAndIsReportedOnce(t *testing.T) {
	t.Run("push", func(t *testing.T) { refuseForAWhile(t, "reader", 0) })
	t.Run("pull of one message", func(t *testing.T) { refuseForAWhile(t, "", 1) })
	t.Run("pull of several messages", func(t *testing.T) { refuseForAWhile(t, "", 3) })
}

func refuseForAWhile(t *testing.T, deliverSubject string, batch int) {
	p := newDelayedPort(t, Config{Ack: AckNone, DeliverSubject: deliverSubject})
	pass := func(milliseconds int) {
		for range milliseconds {
			p.now += int64(time.Millisecond)
			p.turn()
			p.quiesce()
		}
	}
	p.denied = true
	p.store("a")
	p.subscribe("reader", 0, batch)
	pass(10_000)
	if info := p.c.Info(p.now); p.attempts > 20 || p.unreachable != 1 || info.NumPending != 1 || info.Delivered.Stream != 0 {
		t.Fatalf("%d attempts and %d reports in 10 s, %+v", p.attempts, p.unreachable, info)
	}
	p.denied = false
	for range 4 {
		p.store("a")
	}
	pass(2000)
	if len(p.received) != cmp.Or(batch, 5) {
		t.Fatalf("received %+v", p.received)
	}
}

func TestRequestsForOneSubjectUseOneLoop(t *testing.T) {
	for _, others := range []int{0, 3 * tagSearchMax} {
		p := newDelayedPort(t, Config{Ack: AckExplicit})
		for i := range others {
			p.subscribe(fmt.Sprint("other", i), 0, 1)
		}
		p.subscribe("inbox", 1, 2)
		p.subscribe("inbox", 2, 2)
		for range others + 4 {
			p.store("a")
		}
		p.turn()
		got := []int{len(p.loops[0]), len(p.loops[1]), len(p.loops[2])}
		if !slices.Equal(got, []int{others, 4, 0}) || p.c.clients.requests.tags != nil {
			t.Errorf("the loops have %v messages, and the index has %v", got, p.c.clients.requests.tags)
		}
	}
}

func TestResetKeepsDeliveriesInTransit(t *testing.T) {
	p := newDelayedPort(t, Config{Ack: AckNone})
	p.store("a")
	p.store("a")
	p.subscribe("reader", 0, 2)
	p.deliver(0, 1)
	if next := p.c.Reset(0, p.now); next != 2 {
		t.Errorf("the consumer continues at %d", next)
	}
}

func TestNewFilterAppliesToUnsentMessages(t *testing.T) {
	for _, ack := range []AckPolicy{AckNone, AckAll, AckExplicit} {
		for _, moment := range []string{"in transit", "taken back", "removed"} {
			t.Run(fmt.Sprint(ack, " ", moment), func(t *testing.T) { narrowFilter(t, ack, moment) })
		}
	}
}

func narrowFilter(t *testing.T, ack AckPolicy, moment string) {
	p := newDelayedPort(t, Config{Ack: ack})
	for _, subject := range []string{"old", "new", "old"} {
		p.store(subject)
	}
	p.subscribe("first", 0, 3)
	delete(p.subscribed, "first")
	if moment != "in transit" {
		p.quiesce()
	}
	if moment == "removed" { // an interest stream does this without telling the consumer
		if err := p.msgs.Remove(3); err != nil {
			t.Fatal(err)
		}
	}
	cfg := *p.c.cfg
	cfg.Filter = store.NewFilter("new")
	p.c.Update(&cfg, p.c.Start(), p.now)
	p.quiesce()
	p.subscribe("second", 1, 3)
	p.quiesce()
	if len(p.received) != 1 || p.received[0].StreamSeq != 2 || p.received[0].Pending != 0 {
		t.Fatalf("received %+v", p.received)
	}
	p.acknowledge(p.received[0])
	if info := p.c.Info(p.now); info.AckPending != 0 || info.NumPending != 0 || info.AckFloor.Stream < 2 || len(p.settled) != 1 {
		t.Fatalf("%+v, settled %v", info, p.settled)
	}
}

package output

import (
	"strings"
	"testing"

	"peregrine/jetstream/internal/base/budget"
	"peregrine/jetstream/internal/base/port"
)

// testCore has one loop, which delivers at once.
type testCore struct {
	port.CoreDefaults
	*testing.T
	set     *Set
	local   testLog
	sent    []string
	batches int
}

func newTestCore(t *testing.T) *testCore {
	c := &testCore{T: t}
	c.set = NewSet(c, budget.New(1<<30, 1, nil), &c.local, func() {})
	return c
}

func (c *testCore) Loops() int        { return 1 }
func (c *testCore) Room()             {}
func (c *testCore) Batch() port.Batch { return &testBatch{core: c} }

// expect checks the subjects of the messages since the last call.
func (c *testCore) expect(subjects string) {
	c.Helper()
	if got := strings.Join(c.sent, " "); got != subjects {
		c.Errorf("sent %q, want %q", got, subjects)
	}
	c.sent = nil
}

type testBatch struct {
	core     *testCore
	subjects []string
}

func (b *testBatch) Add(m port.Outgoing)                   { b.subjects = append(b.subjects, string(m.To)) }
func (b *testBatch) Answer(_ port.Namespace, to, _ []byte) { b.Add(port.Outgoing{To: to}) }
func (b *testBatch) Send(_ int, done func()) {
	b.core.sent = append(b.core.sent, b.subjects...)
	b.core.batches++
	done()
}

type testLog struct{ mark, safe Mark }

func (l *testLog) Mark() Mark { return l.mark }
func (l *testLog) Safe() Mark { return l.safe }

type testSharedLog struct {
	testLog
	asked, confirmed Round
}

func (l *testSharedLog) Confirm() Round   { l.asked++; return l.asked }
func (l *testSharedLog) Confirmed() Round { return l.confirmed }

func to(subject string) *port.Outgoing { return &port.Outgoing{To: []byte(subject)} }

// I1 to I3: output waits for the whole turn, and the exception never overtakes its own stream.
func TestOutputWaitsInOrder(t *testing.T) {
	c := newTestCore(t)
	barrier := c.set.Local()
	a, b, inMemory := c.set.Queue(barrier), c.set.Queue(barrier), c.set.Queue(nil)
	a.Add(0, to("a.ack"))
	a.AddAfter(0, 0, to("a.delivery"))
	a.Then(func() { c.sent = append(c.sent, "a.call") })
	b.AddAfter(0, 0, to("b.old"))
	inMemory.Add(0, to("memory"))
	c.local.mark = 2 // records after the messages count, too
	c.set.Seal()
	c.expect("b.old memory")

	a.AddAfter(0, 0, to("a.later"))
	c.local.mark = 3
	c.set.Seal()
	b.AddAfter(3, 0, to("b.new"))
	c.set.Seal()
	c.local.safe = 1
	barrier.Release()
	c.expect("")
	c.local.safe = 2
	barrier.Release()
	c.expect("a.ack a.delivery a.call a.later")
	c.local.safe = 3
	barrier.Release()
	c.expect("b.new")
	if !a.Idle() || !c.set.Empty() || barrier.Held() != 0 {
		t.Errorf("%d bytes are still held", barrier.Held())
	}
}

// Queues of one log share the batch of a turn.
func TestQueuesShareBatches(t *testing.T) {
	c := newTestCore(t)
	for range 1000 {
		q := c.set.Queue(c.set.Local())
		q.Answer(0, nil, []byte("ack"), nil)
	}
	c.set.Seal()
	if c.batches != 1 || len(c.sent) != 1000 {
		t.Errorf("%d messages in %d batches", len(c.sent), c.batches)
	}
}

// I4, I5: a log without progress stops no neighbour, and its output never leaves after Close.
func TestStalledLane(t *testing.T) {
	c := newTestCore(t)
	room, log := c.set.Room(), &testLog{mark: 1}
	barrier := c.set.NewBarrier(log)
	stalled, other := c.set.Queue(barrier), c.set.Queue(c.set.Local())
	stalled.AddAfter(WholeTurn, 0, to("stalled"))
	other.Add(0, to("other"))
	c.set.Seal()
	c.expect("other")
	if c.set.Room() != room || barrier.Held() == 0 {
		t.Errorf("the shard has lost %d bytes of room, the barrier holds %d", room-c.set.Room(), barrier.Held())
	}
	barrier.Close()
	log.safe = 1
	barrier.Release()
	stalled.AddAfter(0, 0, to("late"))
	stalled.Then(func() { t.Error("a function of a closed barrier runs") })
	c.set.Seal()
	c.expect("")
}

// An answer without a record waits until the writer of a shared log is confirmed.
func TestAnswersWaitForConfirmation(t *testing.T) {
	c := newTestCore(t)
	log := new(testSharedLog)
	barrier := c.set.NewBarrier(log)
	q := c.set.Queue(barrier)
	q.AddAfter(WholeTurn, 0, to("heartbeat"))
	c.set.Seal()
	q.Add(0, to("info"))
	c.set.Seal()
	c.expect("heartbeat")
	log.confirmed = log.asked
	barrier.Release()
	c.expect("info")
}

// After a failure of the log, only output that reports no new change leaves.
func TestFailedLane(t *testing.T) {
	c := newTestCore(t)
	q := c.set.Queue(c.set.Local())
	c.local.mark++
	q.Add(0, to("lost"))
	c.set.Seal()
	c.set.Local().Fail()
	q.Add(0, to("refusal"))
	q.AddAfter(1, 0, to("get"))
	c.set.Seal()
	c.local.mark++
	q.Add(0, to("changed"))
	c.set.Seal()
	c.expect("refusal get")
	if gaps := q.Gaps(); gaps != 2 {
		t.Errorf("%d gaps, want 2", gaps)
	}
}

// The two messages could be parts of one answer.
func TestFailedLaneDropsTheOutputBehindAGap(t *testing.T) {
	c := newTestCore(t)
	q := c.set.Queue(c.set.Local())
	c.local.mark++
	q.Add(0, to("first"))
	c.set.Seal()
	q.AddAfter(0, 0, to("second"))
	c.set.Seal()
	c.set.Local().Fail()
	q.Add(0, to("refusal"))
	c.set.Seal()
	c.expect("refusal")
}

type testOvertakingLog struct {
	testLog
	overtakes bool
}

func (l *testOvertakingLog) Overtakes() bool { return l.overtakes }

// I1, I3: a queue overtakes others when its own records are safe, but never its own output in a shared batch.
func TestQueueOvertakesOthers(t *testing.T) {
	c := newTestCore(t)
	log := &testOvertakingLog{}
	barrier := c.set.NewBarrier(log)
	flood, a, b, plain := c.set.Queue(barrier), c.set.Queue(barrier), c.set.Queue(barrier), c.set.Queue(barrier)
	var ahead Mark
	flood.SetSafe(log.Safe)
	a.SetSafe(func() Mark { return ahead })
	b.SetSafe(func() Mark { return ahead })
	flood.Add(0, to("flood.1"))
	b.Add(0, to("b.1"))
	log.mark = 1
	c.set.Seal()
	log.overtakes = true
	for _, turn := range []string{"2", "3"} {
		a.Add(0, to("a."+turn))
		flood.Add(0, to("flood."+turn))
		b.Add(0, to("b."+turn))
		plain.Add(0, to("plain."+turn))
		a.AddAfter(0, 0, to("a.delivery"))
		log.mark++
		c.set.Seal()
	}
	c.expect("")
	ahead = 2
	barrier.Release()
	c.expect("a.2 a.delivery")
	ahead, log.safe = 3, 1
	barrier.Release()
	c.expect("flood.1 b.1 b.2 a.3 a.delivery b.3")
	log.safe = 3
	barrier.Release()
	c.expect("flood.2 plain.2 flood.3 plain.3")
	if !a.Idle() || barrier.Held() != 0 {
		t.Errorf("%d bytes are still held", barrier.Held())
	}
}

package gate

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"peregrine/internal/base/logging"
	"peregrine/internal/seams/peers"
	"peregrine/jetstream/api"
	"peregrine/jetstream/internal/base/port"
	"peregrine/jetstream/internal/state/assignment"
)

// bench is a server with one loop and the replicated stream S. The test runs its timers.
type bench struct {
	port.Runtime
	port.Core
	*Gate
	now      time.Duration
	due      []func()
	leaders  []peers.LinkID
	replayed []string
	resumed  bool
}

func newBench(leaders ...peers.LinkID) *bench { return newBenchWith(api.StreamConfig{}, leaders...) }

func newBenchWith(cfg api.StreamConfig, leaders ...peers.LinkID) *bench {
	cfg.Name, cfg.Subjects = "S", []string{"s.*"}
	b := &bench{leaders: leaders}
	view := assignment.NewView(1)
	b.Gate = New(&port.Env{Runtime: b, Core: b, Log: silentLog{}}, func() time.Duration { return b.now }, view)
	view.SetUp(0, true) // the server of the members
	view.Apply(assignment.Delta{Streams: map[assignment.ID]*assignment.Stream{
		2: {ID: 2, Account: "A", Config: &cfg, Assigned: make([]assignment.AssignedReplica, 3)},
	}})
	return b
}

type silentLog struct{ logging.DebugLog }

func (silentLog) Warnf(string, ...any) {}

func (b *bench) Now() int64     { return int64(b.now) }
func (b *bench) Loops() int     { return 1 }
func (b *bench) Random() uint64 { return 7 }
func (b *bench) Post(f func())  { b.due = append(b.due, f) }
func (b *bench) Resume()        { b.resumed = true }

func (b *bench) After(_ time.Duration, f func()) func() {
	b.Post(f)
	return nil
}

func (b *bench) Leaders(dst []peers.LinkID, _ any, _ string) []peers.LinkID {
	return append(dst, b.leaders...)
}

func (b *bench) Replay(p *peers.Publish, pattern string) {
	b.replayed = append(b.replayed, fmt.Sprintf("%s again=%v stream=%v", p.Reply, p.IdempotencyKey.Again, pattern != ""))
}

func (b *bench) publish(reply string, size int) peers.Admission {
	return b.Admit(0, b, &peers.Publish{Account: "A", Subject: []byte("s.a"), Reply: []byte(reply), Payload: make([]byte, size)})
}

// pass runs the timers for a time.
func (b *bench) pass(d time.Duration) {
	for end := b.now + d; b.now < end; b.now += time.Millisecond {
		due := b.due
		b.due = nil
		for _, f := range due {
			f()
		}
	}
}

func (b *bench) expect(t *testing.T, want ...string) {
	t.Helper()
	b.pass(2 * resendTime)
	if !slices.Equal(b.replayed, want) {
		t.Errorf("replayed %q, want %q", b.replayed, want)
	}
	if l := &b.loops[0]; len(b.due) > 0 || len(l.queues) > 0 || l.kept+l.keptBytes+l.copyBytes != 0 || b.alert.Load() != 0 {
		t.Errorf("the gate does not rest: %d timers, %d queues, %d + %d bytes", len(b.due), len(l.queues), l.keptBytes, l.copyBytes)
	}
}

func TestOnlyUnansweredPublishesAreSentAgain(t *testing.T) {
	b := newBench(1)
	b.publish("first", 1)
	b.publish("second", 1)
	b.Answered(1, []byte("first"))
	b.leaders = nil
	b.publish("third", 1)
	b.leaders = []peers.LinkID{2}
	b.publish("fourth", 1)
	b.expect(t, "second again=true stream=true", "third again=false stream=true", "fourth again=false stream=true")
	if b.Answered(2, []byte("second")) || !b.Answered(1, []byte("second")) {
		t.Error("only the answer of the former leader is outdated")
	}
}

func TestConfigurationMayForbidToSendAgain(t *testing.T) {
	for _, cfg := range []api.StreamConfig{{NoAck: true}, {AllowMsgCounter: true}} {
		b := newBenchWith(cfg, 1)
		b.publish("first", 1)
		b.leaders = nil
		b.publish("second", 1)
		b.leaders = []peers.LinkID{2}
		b.expect(t, "second again=false stream=true")
	}
}

func TestNothingIsSentAgainBehindLaterPublishes(t *testing.T) {
	b := newBench(1)
	b.publish("first", 1)
	b.leaders = []peers.LinkID{1, 2}
	b.publish("second", 1)
	b.leaders = nil
	b.pass(time.Second)
	b.leaders = []peers.LinkID{2}
	b.expect(t)
}

// The replicas have elected leader 2 before this server has found leader 1 silent.
func TestLeaderThatComesEarlyGetsUnansweredPublishes(t *testing.T) {
	first, second := "first again=true stream=true", "second again=false stream=true"
	for name, c := range map[string]struct {
		then func(*bench)
		want []string
	}{
		"the former leader goes":    {func(b *bench) { b.leaders = b.leaders[1:] }, []string{first, second}},
		"the former leader answers": {func(b *bench) { b.Answered(1, []byte("first")) }, []string{second}},
		"the former leader stays":   {func(*bench) {}, []string{second}},
	} {
		t.Run(name, func(t *testing.T) {
			b := newBench(1)
			b.publish("first", 1)
			b.pass(2 * (suspectTime + suspicionLeast))
			b.leaders = []peers.LinkID{1, 2}
			b.publish("second", 1)
			b.pass(waitMax / 2)
			if len(b.replayed) > 0 {
				t.Errorf("%q has overtaken the first publish", b.replayed)
			}
			c.then(b)
			b.expect(t, c.want...)
		})
	}
}

// A stream moves to another cluster, which no replay reaches.
func TestNoPublishWaitsForAFarLeader(t *testing.T) {
	b := newBench(1)
	b.publish("first", 1)
	b.pass(2 * (suspectTime + suspicionLeast))
	b.leaders = []peers.LinkID{1, peers.FarServer}
	if got := b.publish("second", 1); got != peers.Admitted {
		t.Errorf("the admission is %d", got)
	}
	b.expect(t)
}

func TestNothingIsSentAgainAfterAShortDoubt(t *testing.T) {
	b := newBench(1)
	b.publish("first", 1)
	b.pass(suspectTime + suspicionLeast/2) // leader 2 may have a publish that the gate has not seen
	b.leaders = []peers.LinkID{2}
	b.expect(t)
}

func TestPublishesAreForTheLeaderThatOwesAnswers(t *testing.T) {
	b := newBench(1)
	for _, reply := range []string{"first", ""} {
		p := peers.Publish{Account: "A", Subject: []byte("s.a"), Reply: []byte(reply)}
		b.Admit(0, b, &p)
		if p.Leader != 1 {
			t.Errorf("the publish with the reply subject %q is for leader %d", reply, p.Leader)
		}
	}
}

func TestAnswersEndTheDoubt(t *testing.T) {
	b := newBench(1)
	b.publish("first", 1)
	b.publish("second", 1)
	b.pass(2 * suspectTime)
	if b.alert.Load() == 0 {
		t.Error("the gate does not see all publishes")
	}
	b.Answered(1, []byte("first"))
	b.pass(suspectTime / 2)
	if b.alert.Load() != 0 {
		t.Error("the gate doubts a leader that answers")
	}
	b.expect(t)
}

func TestPublishWithOpenFateGetsNoRefusal(t *testing.T) {
	b := newBench(1)
	b.publish("sent", 1)
	b.leaders = nil
	b.publish("kept", 1)
	b.expect(t, "kept again=false stream=false")
}

func TestFullGateStopsPublishers(t *testing.T) {
	for _, size := range []int{0, 1 << 20} {
		b, counts := newBench(), map[peers.Admission]int{}
		for counts[peers.Refused] == 0 {
			counts[b.publish("", size)]++
		}
		if counts[peers.Kept] >= keptMax || counts[peers.Kept]*size >= keptBytesMax || counts[peers.KeptFull] == 0 {
			t.Fatalf("publishes of %d bytes: %v", size, counts)
		}
		b.leaders = []peers.LinkID{peers.OwnServer}
		b.pass(time.Second)
		if !b.resumed || len(b.replayed) != counts[peers.Kept]+counts[peers.KeptFull] {
			t.Fatalf("publishes of %d bytes: %v, %d are replayed, resumed: %v", size, counts, len(b.replayed), b.resumed)
		}
		if dropped := b.env.Drops.Total.Load(); dropped != 1 {
			t.Errorf("one refusal is counted as %d", dropped)
		}
	}
}

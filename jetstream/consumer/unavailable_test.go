package consumer

import (
	"slices"
	"testing"
	"time"

	"peregrine/internal/testworld/outage"
	"peregrine/jetstream/store"
)

// outageBench is a bench whose stream is in files. Each message has a block, and so an index, of its own.
type outageBench struct {
	*bench
	disk  *outage.Disk
	views []store.View
}

func newOutageBench(t *testing.T, cfg Config, policy DeliverPolicy, subjects ...string) *outageBench {
	b := &outageBench{bench: newBench(t, Config{}), disk: outage.New()}
	var err error
	if b.msgs, _, err = store.Open(store.Options{BlockBytes: 1}, store.Files{FS: b.disk, Dir: "s"}); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(b.msgs.Close)
	b.c = nil
	for _, subject := range subjects {
		b.publish(subject)
	}
	b.start(cfg, policy)
	b.c.port = b
	return b
}

func (b *outageBench) Fetch(views []store.View, _ bool) { b.views = slices.Clone(views) }

// wait lets time pass. Reads end when the disk is up, as the host of a stream does it.
func (b *outageBench) wait(d time.Duration) {
	b.pass(d)
	for len(b.views) > 0 && !b.disk.Down.Load() {
		msgs := make([]store.Message, len(b.views))
		for i := range msgs {
			if err := new(store.Reader).Load(&b.views[i], &msgs[i]); err != nil {
				b.t.Fatal(err)
			}
		}
		b.views = nil
		b.c.Fetched(msgs)
		b.run()
	}
}

// during runs f while the indexes of all messages but the last one are unavailable, and then lets the consumer catch up.
func (b *outageBench) during(f func()) {
	b.t.Helper()
	b.msgs.Checkpoints().Request()
	for j := b.msgs.Work(); j != nil; j = b.msgs.Work() {
		j.Run()
		b.msgs.Finish(j)
	}
	b.msgs.Trim(0)
	b.msgs.Trim(0)
	b.c.Cool()
	b.told()
	b.disk.Down.Store(true)
	f()
	b.wait(time.Second)
	b.want()
	b.disk.Down.Store(false)
	if b.disk.Refused.Load() == 0 {
		b.t.Fatal("nothing was read")
	}
	b.wait(time.Second)
}

func (b *outageBench) restart() {
	b.c = New(Options{Name: "C", Config: b.c.Config(), Start: b.c.Start(), Messages: &b.msgs.Queries, State: b.state, Port: b}, b.now)
}

func (b *outageBench) delivered(want ...store.Seq) {
	b.t.Helper()
	var got []store.Seq
	for _, d := range b.got {
		got = append(got, d.seq)
	}
	if !slices.Equal(got, want) {
		b.t.Errorf("delivered %v, want %v", got, want)
	}
}

// eachOrder runs a test for a consumer without keys, and for one with a key for each subject.
func eachOrder(t *testing.T, test func(*testing.T, Config)) {
	t.Run("plain", func(t *testing.T) { test(t, Config{Ack: AckExplicit}) })
	t.Run("keys", func(t *testing.T) { test(t, Config{Ack: AckExplicit, Keys: perSubject}) })
}

var perSubject = []KeyLimit{{Filter: ">", Max: 1}}

func TestOutageSkipsNoMessage(t *testing.T) {
	eachOrder(t, func(t *testing.T, cfg Config) {
		b := newOutageBench(t, cfg, DeliverAll, "a", "b", "c")
		b.during(func() { b.pull("r", Request{Batch: 3, NoWait: true}) })
		b.delivered(1, 2, 3)
	})
}

func TestOutageSettlesNoRedelivery(t *testing.T) {
	eachOrder(t, func(t *testing.T, cfg Config) {
		b := newOutageBench(t, cfg, DeliverAll, "a", "b")
		b.pull("r", Request{Batch: 3})
		b.during(func() { b.ack(Naked, 1) })
		b.delivered(1, 2, 1)
	})
}

func TestOutageKeepsTheNewestOfEachSubject(t *testing.T) {
	eachOrder(t, func(t *testing.T, cfg Config) {
		b := newOutageBench(t, cfg, DeliverLastPerSubject, "a", "a", "b")
		b.publish("a") // so finding the former last message needs an index
		b.during(func() {
			b.restart()
			b.pull("r", Request{Batch: 2})
		})
		b.delivered(2, 3)
	})
}

// A pending message blocks its key also if its subject is unavailable at a restart.
func TestOutageKeepsTheOrderOfAKey(t *testing.T) {
	b := newOutageBench(t, Config{Ack: AckExplicit, Keys: perSubject}, DeliverAll, "a")
	b.pull("r", Request{Batch: 1})
	b.publish("b")
	b.pull("r", Request{Batch: 1})
	b.during(func() {
		b.restart()
		b.pull("r", Request{Batch: 1})
		b.publish("a")
	})
	b.delivered(1, 2)
	b.ack(Acked, 1)
	b.wait(time.Second)
	b.delivered(1, 2, 3)
}

func TestOutageLosesNoDeadLetter(t *testing.T) {
	b := newOutageBench(t, Config{Ack: AckExplicit, DeadLetters: true}, DeliverAll, "a", "b")
	b.pull("r", Request{Batch: 1})
	b.during(func() { b.ack(Termed, 1) })
	if seq, ok := b.c.DeadLetters().Next(); !ok || seq != 1 {
		t.Errorf("the next dead letter is %d, %t", seq, ok)
	}
}

package engine

import (
	"math/rand/v2"
	"testing"
	"time"

	"peregrine/internal/testworld/simfs"
	"peregrine/jetstream/store"
)

// plain is a simulation of one shard with one stream, nothing encrypted.
func plain(t *testing.T, disk *simfs.Mem) (*sim, *StreamAsset) {
	t.Helper()
	w := newSim(1)
	w.options.Shards, w.options.Keys, w.stream = 1, nil, StreamOptions{}
	_, err := w.open(disk)
	must(t, err)
	var st *StreamAsset
	w.e.shards[0].CreateStream([]byte("s"), w.stream, func(made *StreamAsset, err error) { must(t, err); st = made })
	must(t, w.settle())
	return w, st
}

// A checkpoint holds what the application changed and did not log: the checkpoint logs
// it first.
func TestUncommittedConsumer(t *testing.T) {
	disk := simfs.NewMem()
	w, st := plain(t, disk)
	c, err := w.e.shards[0].CreateConsumer(st, nil)
	must(t, err)
	must(t, w.settle())
	c.State.Put(store.PendingMessage{Stream: 7, Delivery: 1, Deliveries: 1})
	c.State.Stand(store.Position{Delivery: 1, Stream: 7}, store.Position{})
	checkpoint(t, w, &c.asset)
	if c.marked == 0 || c.saved != c.marked {
		t.Errorf("the checkpoint holds up to %d, the log %d", c.saved, c.marked)
	}
	c.State.Settle(7)
	must(t, w.e.Close())
	_, err = w.open(disk.Crash(rand.New(rand.NewPCG(1, 1)), simfs.CrashOptions{}))
	must(t, err)
	for _, c := range w.e.shards[0].consumers {
		if c.State.Delivered().Stream != 7 || c.State.NumPending() != 0 {
			t.Errorf("delivered %+v, pending %v", c.State.Delivered(), c.State.AllPending(nil))
		}
		return
	}
	t.Error("the consumer is gone")
}

// A memory consumer leaves nothing behind, and nothing on disk.
func TestMemoryConsumer(t *testing.T) {
	disk := simfs.NewMem()
	w, st := plain(t, disk)
	s := w.e.shards[0]
	mark := s.Mark()
	c, err := s.CreateMemoryConsumer(st, []byte("c"))
	must(t, err)
	c.State.Put(store.PendingMessage{Stream: 7})
	must(t, c.State.Commit())
	if s.Mark() != mark || s.Consumer(c.ID()) != c || c.Stream() != st {
		t.Errorf("mark %d, was %d", s.Mark(), mark)
	}
	lasting, err := s.CreateMemoryConsumer(st, nil)
	must(t, err)
	s.DeleteConsumer(lasting)
	must(t, w.settle())
	must(t, w.e.Close())
	report, err := w.open(disk)
	must(t, err)
	if report.Consumers != 0 || len(report.Quarantined) > 0 {
		t.Errorf("%+v", report)
	}
}

// markers is an application that stores a message for each one that expired.
type markers struct {
	*player
	t *testing.T
}

func (markers) Turn(int64) bool { return false }

func (m markers) Expired(st *StreamAsset, now int64) {
	_, err := st.Messages.Append(&store.Message{Time: now, Subject: []byte("marker")})
	must(m.t, err)
}

// The application is told of expired messages in time to store others beside the
// removal: a crash leaves both or neither.
func TestExpiredTold(t *testing.T) {
	disk := simfs.NewMem()
	w, st := plain(t, disk)
	s := w.e.shards[0]
	s.app = markers{w.apps[0], t}
	_, err := st.Messages.Append(&store.Message{Time: w.now, TTL: 5, Subject: []byte("a")})
	must(t, err)
	s.Step(w.now)
	if last := st.Messages.LastOf([]byte("marker")); last != 0 {
		t.Fatalf("a marker at %d before the time", last)
	}
	for w.e.turn() {
	}
	batches := w.e.log.Stats().Batches
	s.Step(w.now + 6e9)
	for w.e.turn() {
	}
	if msgs, _ := st.Messages.Held(); msgs != 1 || st.Messages.LastOf([]byte("marker")) != 2 {
		t.Errorf("%d messages, the marker at %d", msgs, st.Messages.LastOf([]byte("marker")))
	}
	if got := w.e.log.Stats().Batches; got != batches+1 {
		t.Errorf("removal and marker are in %d batches", got-batches)
	}
}

// A shard sleeps no longer than until the earliest time that it was given.
func TestWake(t *testing.T) {
	w, _ := plain(t, simfs.NewMem())
	s := w.e.shards[0]
	s.Step(w.now)
	quiet := s.sleep(w.now)
	s.Wake(w.now + 7e6)
	s.Wake(w.now + 3e6)
	s.Wake(w.now + 5e6)
	if got := s.sleep(w.now); got != 3*time.Millisecond || quiet <= got {
		t.Errorf("sleeps %v, without being woken %v", got, quiet)
	}
	s.Step(w.now + 2e6)
	if got := s.sleep(w.now + 2e6); got != time.Millisecond {
		t.Errorf("before the time, sleeps %v", got)
	}
	s.Step(w.now + 3e6)
	if got := s.sleep(w.now + 3e6); got < 100*time.Millisecond {
		t.Errorf("after the time, sleeps %v", got)
	}
}

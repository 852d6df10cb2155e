package consumer

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"peregrine/internal/testworld/seeds"
	"peregrine/jetstream/api"
	"peregrine/jetstream/store"
)

// featureRun lets readers leave a consumer while other features are in use.
type featureRun struct {
	*delayedPort
	random  *rand.Rand
	workers [2]string
	inboxes int
	acked   int // number of received deliveries that have an ack
}

// features has an option of the consumer, an event, or both.
var features = map[string]struct {
	configure func(*Config)
	event     func(*featureRun)
}{
	"keys":      {configure: withKeys, event: (*featureRun).removeOne},
	"removal":   {event: (*featureRun).removeOne},
	"purge":     {event: (*featureRun).purge},
	"key purge": {configure: withKeys, event: (*featureRun).purge},
	"pause":     {event: func(r *featureRun) { r.c.Pause(r.now+int64(time.Second), r.now) }},
	"timeouts":  {configure: func(cfg *Config) { cfg.MaxDeliver = 3 }, event: (*featureRun).timeOut},
	"dead letters": {event: (*featureRun).timeOut, configure: func(cfg *Config) {
		cfg.Ack = AckExplicit
		cfg.DeadLetters = true
	}},
	"overflow": {configure: func(cfg *Config) {
		cfg.DeliverSubject = ""
		cfg.Priority = PriorityOverflow
		cfg.Groups = []string{"group"}
	}},
	"update": {event: func(r *featureRun) {
		cfg := *r.c.cfg
		cfg.AckWait += time.Millisecond
		if cfg.Push() && !r.subscribed[cfg.DeliverSubject] {
			cfg.DeliverSubject += "x"
		}
		r.c.Update(&cfg, r.c.Start(), r.now)
	}},
}

func withKeys(cfg *Config) {
	cfg.Ack = AckExplicit
	cfg.Keys = perSubject
}

func (r *featureRun) drop(seq store.Seq) (dropped bool) {
	if seq > r.c.lastStored() || r.msgs.Missing(seq) {
		return false
	}
	if err := r.msgs.Remove(seq); err != nil {
		r.t.Fatal(err)
	}
	r.seen[seq] = true
	return true
}

func (r *featureRun) removeOne() {
	seq := r.state.AckFloor().Stream + 1 + store.Seq(r.random.IntN(10))
	if r.drop(seq) && seq >= r.c.Oldest() {
		r.c.Removed(seq, r.now)
	}
}

func (r *featureRun) purge() {
	for seq := range r.state.AckFloor().Stream + store.Seq(r.random.IntN(10)) {
		r.drop(seq + 1)
	}
	r.c.Purged(r.now)
}

func (r *featureRun) timeOut() {
	r.now += int64(time.Minute)
	r.turn()
}

func (r *featureRun) join(worker, batch int) {
	if r.c.cfg.Push() {
		r.workers[worker] = r.c.cfg.DeliverSubject
		r.subscribe(r.workers[worker], 0, 0)
		return
	}
	if !r.subscribed[r.workers[worker]] {
		r.inboxes++
		r.workers[worker] = fmt.Sprint("inbox", r.inboxes)
	}
	q := Request{To: r.workers[worker], Tag: r.random.IntN(len(r.loops)), Batch: batch, Group: "group"}
	if r.c.cfg.Priority == PriorityOverflow {
		q.MinPending = 1
	}
	r.subscribed[q.To] = true
	r.c.Pull(&q, r.now)
	r.turn()
}

func (r *featureRun) ackAll() {
	for ; r.acked < len(r.received); r.acked++ {
		r.acknowledge(r.received[r.acked])
	}
	for deadLetters := r.c.DeadLetters(); deadLetters != nil; {
		seq, ok := deadLetters.Next()
		if !ok {
			return
		}
		if failure, waits := deadLetters.Failure(seq); waits {
			deadLetters.Stored(&failure, r.now)
		}
	}
}

// check compares the counters with the stored state, and looks for messages that the consumer has given up.
func (r *featureRun) check() {
	var unsent, repeated int
	all := r.state.AllPending(nil)
	for _, p := range all {
		if p.Deliveries == 0 {
			unsent++
		} else if p.Deliveries > 1 {
			repeated++
		}
	}
	if c := r.c; c.pending.count != len(all) || c.pending.unsent != unsent || c.pending.repeated != repeated {
		r.t.Fatalf("%d pending, %d unsent, %d repeated; the state has %v", c.pending.count, c.pending.unsent, c.pending.repeated, all)
	}
	for seq := store.Seq(1); seq <= r.c.lastStored(); seq++ {
		if !r.seen[seq] && (!r.c.Needs(seq) || r.c.Oldest() > seq) {
			r.t.Fatalf("the consumer does not need message %d, which no reader has seen: %+v", seq, r.c.cfg)
		}
	}
}

func (r *featureRun) step(event func(*featureRun)) {
	worker := r.random.IntN(len(r.workers))
	switch n := r.random.IntN(40); {
	case n < 4:
		for range 1 + r.random.IntN(10) {
			r.store(fmt.Sprint("key", r.random.IntN(5)))
		}
	case n < 11:
		r.join(worker, 1+r.random.IntN(20))
	case n < 16:
		delete(r.subscribed, r.workers[worker])
	case n < 27:
		r.deliver(r.random.IntN(len(r.loops)), 1+r.random.IntN(10))
	case n < 31:
		r.ackAll()
	case n < 36:
		r.turn()
	case n < 37:
		r.ackAll()
		r.timeOut()
	case event != nil:
		event(r)
	}
	r.check()
}

// finish lets one reader take the remaining messages.
func (r *featureRun) finish() {
	r.c.Pause(0, r.now)
	r.c.Collect(r.now)
	r.join(0, 1<<20)
	for range 3 {
		for r.quiesce(); r.acked < len(r.received); r.quiesce() {
			r.ackAll()
			r.turn()
		}
		r.ackAll()
		r.timeOut()
	}
	info := r.c.Info(r.now)
	if len(r.seen) != int(r.c.lastStored()) || r.c.pending.count != 0 || info.NumPending != 0 {
		r.t.Fatalf("%d of %d messages were seen, %d are pending: %+v, %+v",
			len(r.seen), r.c.lastStored(), r.c.pending.count, info, r.c.cfg)
	}
	newest := map[uint64]api.Ack{}
	for _, a := range r.received {
		if before := newest[a.StreamSeq]; a.Deliveries != before.Deliveries+1 {
			r.t.Fatalf("%+v follows %+v: %+v", a, before, r.c.cfg)
		}
		newest[a.StreamSeq] = a
	}
}

// I10, together with each other feature.
func TestReadersThatLeaveWithOtherFeatures(t *testing.T) {
	for name, feature := range features {
		t.Run(name, func(t *testing.T) {
			seeds.Each(t, seeds.Count[uint64](50, 500), func(t *testing.T, seed uint64) {
				random := rand.New(rand.NewPCG(seed, 0))
				cfg := Config{Ack: []AckPolicy{AckNone, AckAll, AckExplicit}[random.IntN(3)], MaxDeliver: 1, MaxAckPending: 5 + random.IntN(50)}
				if random.IntN(3) == 0 {
					cfg.DeliverSubject = "push"
				}
				if feature.configure != nil {
					feature.configure(&cfg)
				}
				r := &featureRun{delayedPort: newDelayedPort(t, cfg), random: random}
				for range 200 {
					r.step(feature.event)
				}
				r.finish()
			})
		})
	}
}

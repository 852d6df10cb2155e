package consumer

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"peregrine/internal/testworld/seeds"
	"peregrine/jetstream/store"
)

// TestEveryCombinationOfOptions has a consumer and a naive model of it, with every combination of
// options, go through the same random days. They have to send the same.
func TestEveryCombinationOfOptions(t *testing.T) {
	r := seeds.Rand(t, 1)
	count := 0
	each(AckNone, AckAll, AckExplicit)(func(ack AckPolicy) {
		each(DeliverAll, DeliverNew, DeliverLast, DeliverLastPerSubject)(func(start DeliverPolicy) {
			each(PriorityNone, PriorityOverflow, PriorityPinned, PriorityLevels)(func(priority PriorityPolicy) {
				each(0, 1, 3)(func(maxDeliver int) {
					each(0, 1, 4)(func(maxAckPending int) {
						each(nil, []string{"a"}, []string{"a", "b.*"})(func(filter []string) {
							each(nil, []time.Duration{time.Second, 3 * time.Second})(func(backoff []time.Duration) {
								cfg := Config{
									Ack: ack, Filter: store.NewFilter(filter...), MaxDeliver: maxDeliver, MaxAckPending: maxAckPending,
									AckWait: 2 * time.Second, Backoff: backoff, Priority: priority, HoldsSpent: r.IntN(2) == 0,
								}
								if priority != PriorityNone {
									cfg.Groups, cfg.PriorityTimeout = []string{"g"}, 5*time.Second
								} else if r.IntN(2) == 0 {
									cfg.DeliverSubject = "d"
								}
								compareWithModel(t, cfg, start, r)
								count++
							})
						})
					})
				})
			})
		})
	})
	t.Logf("%d combinations", count)
}

// each calls a function with every value.
func each[T any](values ...T) func(func(T)) {
	return func(f func(T)) {
		for _, v := range values {
			f(v)
		}
	}
}

func compareWithModel(t *testing.T, cfg Config, start DeliverPolicy, r *rand.Rand) {
	t.Helper()
	b := newBench(t, Config{Ack: AckNone})
	n := &naive{cfg: cfg, now: b.now, pending: map[store.Seq]*store.PendingMessage{}, newest: map[store.Seq]bool{}}
	subjects := []string{"a", "b.1", "b.2", "c"}
	publish := func() {
		subject := subjects[r.IntN(len(subjects))]
		n.msgs = append(n.msgs, naiveMessage{subject: subject, time: b.now})
		b.publish(subject)
	}
	for range r.IntN(8) {
		publish()
	}
	b.state.Clear()
	b.start(cfg, start)
	b.told()
	n.begin(start)
	if cfg.Push() {
		n.listening = true
		b.c.clients.Interest(true, 0, b.now)
		b.run()
		n.run()
	}
	var steps []string
	for range 40 {
		step := randomStep(r, b, n, publish)
		steps = append(steps, step)
		info := b.c.Info(b.now)
		got := b.told() + fmt.Sprintf("\nack_pending=%d repeated=%d waiting=%d num_pending=%d delivered=%d", info.AckPending,
			b.c.pending.repeated, info.Waiting,
			info.NumPending, info.Delivered.Delivery)
		if want := n.told() + "\n" + n.state(); got != want {
			t.Fatalf("%+v, begins with %d\n%s\nsent\n%s\nwant\n%s", cfg, start, strings.Join(steps, "\n"), got, want)
		}
	}
}

// restart forgets what is not durable.
func (n *naive) restart() {
	n.requests, n.again, n.pin, n.pinEnds = nil, nil, "", 0
	last := map[string]store.Seq{}
	for seq := n.next; seq <= n.bound; seq++ {
		if m := &n.msgs[seq-1]; !m.gone && n.cfg.Filter.Matches(m.subject) {
			last[m.subject] = seq
		}
	}
	clear(n.newest)
	for _, seq := range last {
		n.newest[seq] = true
	}
	n.tick()
	n.run()
}

// begin finds where the model starts.
func (n *naive) begin(start DeliverPolicy) {
	n.next = store.Seq(len(n.msgs)) + 1
	last := map[string]store.Seq{}
	for i := range n.msgs {
		if n.cfg.Filter.Matches(n.msgs[i].subject) {
			last[n.msgs[i].subject] = store.Seq(i + 1)
		}
	}
	switch start {
	case DeliverAll:
		n.next = 1
	case DeliverLast:
		for _, seq := range last {
			if n.next > store.Seq(len(n.msgs)) || seq > n.next {
				n.next = seq
			}
		}
	case DeliverLastPerSubject:
		n.bound = store.Seq(len(n.msgs))
		for _, seq := range last {
			n.newest[seq], n.next = true, min(n.next, seq)
		}
	}
}

// randomStep does the same to both, and says what.
func randomStep(r *rand.Rand, b *bench, n *naive, publish func()) string {
	switch r.IntN(13) {
	case 0, 1, 2, 3:
		publish()
		n.run()
		return "publish " + n.msgs[len(n.msgs)-1].subject
	case 4, 5, 6:
		if n.cfg.Push() {
			return "nothing"
		}
		q := Request{To: fmt.Sprint("r", r.IntN(9)), Batch: 1 + r.IntN(4), NoWait: r.IntN(4) == 0,
			Expires: time.Duration(r.IntN(4)) * time.Second, Group: "g"}
		if n.cfg.Priority == PriorityNone {
			q.Group = ""
		}
		switch n.cfg.Priority {
		case PriorityOverflow:
			q.MinPending = int64(r.IntN(4))
		case PriorityLevels:
			q.Priority = r.IntN(3)
		case PriorityPinned:
			if r.IntN(2) == 0 {
				q.Pin = n.pin
			}
		}
		if r.IntN(4) == 0 {
			q.MaxBytes = 40 + r.IntN(150)
		}
		b.pull(q.To, q)
		n.pull(q)
		return fmt.Sprintf("pull %+v", q)
	case 7, 8, 9:
		if len(b.got) == 0 || n.cfg.Ack == AckNone {
			return "nothing"
		}
		seq := b.got[len(b.got)-1-r.IntN(min(len(b.got), 5))].seq
		a := Ack{Kind: []AckKind{Acked, Acked, Naked, Working, Termed}[r.IntN(5)], Seq: seq, Delivery: 1 << 40}
		if a.Kind == Naked && r.IntN(2) == 0 {
			a.Delay = int64(time.Second)
		}
		b.sendAck(a)
		n.ack(a.Kind, seq, a.Delay)
		return fmt.Sprintf("ack %d to %d, delay %d", a.Kind, seq, a.Delay)
	case 10:
		var there []store.Seq
		for i := range n.msgs {
			if !n.msgs[i].gone {
				there = append(there, store.Seq(i+1))
			}
		}
		if len(there) == 0 {
			return "nothing"
		}
		seq := there[r.IntN(len(there))]
		n.remove(seq)
		n.run()
		b.remove(seq)
		return fmt.Sprint("remove ", seq)
	case 11:
		if r.IntN(4) > 0 {
			return "nothing"
		}
		b.restart()
		if n.cfg.Push() {
			b.c.clients.Interest(true, 0, b.now)
		}
		b.c.Tick(b.now)
		b.run()
		n.restart()
		return "restart"
	}
	d := time.Duration(r.IntN(4)) * 500 * time.Millisecond
	b.pass(d)
	n.pass(d)
	return "wait " + d.String()
}

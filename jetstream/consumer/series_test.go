package consumer

import (
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"
	"time"

	"peregrine/internal/testworld/seeds"
	"peregrine/jetstream/store"
)

// seriesBench is a bench that takes series. It keeps some, as a loop would.
type seriesBench struct {
	*bench
	window *Window
	random *rand.Rand
	series int
	kept   []func() // each checks that a series is unchanged
}

func (b *seriesBench) Window() *Window { return b.window }

func (b *seriesBench) DeliverSeries(s *Series) {
	b.series++
	from := len(b.got)
	s.Each(nil, func(m *store.Message, ack []byte) {
		b.Deliver(&Delivery{To: s.To, Tag: s.Tag, Message: m, Ack: ack, Count: 1})
	})
	if b.random.IntN(2) == 0 {
		return
	}
	b.window.Keep()
	kept := *s
	b.kept = append(b.kept, func() {
		kept.Each(nil, func(m *store.Message, ack []byte) {
			if want := b.got[from]; string(ack) != want.ack || string(m.Subject) != want.subject {
				b.t.Fatalf("the kept delivery %+v has become %s %s", want, m.Subject, ack)
			}
			from++
		})
	})
}

// Consumers that share a window deliver series. Each has a twin that delivers single messages, and shows the same in all respects.
func TestSeriesAgainstSingleDeliveries(t *testing.T) {
	seeds.Each(t, seeds.Count[uint64](10, 20), func(t *testing.T, seed uint64) {
		r := rand.New(rand.NewPCG(seed, 0))
		msgs, window := store.NewMemory(store.Options{}), new(Window)
		var all []*bench // twins are neighbours
		var tested []*seriesBench
		for i := range 4 {
			cfg := &Config{Stream: "S", Ack: []AckPolicy{AckExplicit, AckAll, AckNone}[r.IntN(3)], AckWait: 20 * time.Second,
				MaxWaiting: 6, MaxAckPending: r.IntN(3) * 100}
			if i > 1 {
				cfg.Filter = store.NewFilter("a", []string{"b", "c"}[i-2])
			}
			for twin := range 2 {
				b := &bench{t: t, msgs: msgs, state: store.NewMemoryConsumer(nil), now: int64(time.Hour), silent: map[string]bool{}}
				o := Options{Name: "C", Config: cfg, Start: Start{Next: 1}, Messages: &msgs.Queries, State: b.state, Port: b, Fresh: true}
				if twin == 1 {
					s := &seriesBench{bench: b, window: window, random: rand.New(rand.NewPCG(seed, 1))}
					o.Port, tested = s, append(tested, s)
				}
				b.c = New(o, b.now)
				all = append(all, b)
			}
		}
		for range 100 {
			event, budget := randomEvent(t, r, msgs, all), 1+r.IntN(300)
			for _, b := range all {
				event(b)
				for b.c.Run(b.now, budget) {
				}
			}
			if r.IntN(4) == 0 {
				window.Clear()
			}
			for pair := range slices.Chunk(all, 2) {
				sameTwins(t, pair[0], pair[1])
			}
		}
		series := 0
		for _, b := range tested {
			series += b.series
			for _, check := range b.kept {
				check()
			}
		}
		if series == 0 {
			t.Error("no series was delivered")
		}
	})
}

// randomEvent may change the stream, and returns what happens to each consumer.
func randomEvent(t *testing.T, r *rand.Rand, msgs *store.Messages, all []*bench) func(*bench) {
	first, last := msgs.Bounds()
	switch r.IntN(10) {
	case 0, 1, 2:
		for range r.IntN(60) {
			m := store.Message{Subject: []byte{"abc"[r.IntN(3)]}, Payload: []byte("payload"), Time: all[0].now}
			seq, err := msgs.Append(&m)
			if err != nil {
				t.Fatal(err)
			}
			for _, b := range all {
				if b.c.cfg.Filter.Matches(string(m.Subject)) {
					b.c.Stored(seq, b.now)
				}
			}
		}
	case 3, 4, 5:
		q := Request{To: "r", Batch: r.IntN(100), NoWait: r.IntN(5) == 0, Expires: time.Duration(r.IntN(3)) * time.Second}
		switch r.IntN(12) {
		case 0:
			q.To = "other"
		case 1:
			q.MaxBytes = 1000
		}
		return func(b *bench) { b.c.Pull(&q, b.now) }
	case 6, 7:
		n, nak := r.IntN(200), r.IntN(5) == 0
		return func(b *bench) {
			pending := b.state.AllPending(nil)
			for i, p := range pending[:min(n, len(pending))] {
				a := Ack{Kind: Acked, Seq: p.Stream, Delivery: p.Delivery}
				if nak && i == n-1 {
					a.Kind = Naked
				}
				b.c.Ack(&a, b.now)
			}
		}
	case 8:
		d, silent := time.Duration(r.IntN(5))*time.Second, r.IntN(4) == 0
		return func(b *bench) {
			b.silent["r"] = silent
			b.pass(d)
		}
	case 9:
		seq := max(last-min(last, store.Seq(r.IntN(30))), first)
		subject, err := msgs.Subject(seq)
		if err != nil || msgs.Remove(seq) != nil {
			break
		}
		return func(b *bench) {
			if b.c.cfg.Filter.Matches(subject) && seq >= b.c.Oldest() {
				b.c.Removed(seq, b.now)
			}
		}
	}
	return func(*bench) {}
}

func sameTwins(t *testing.T, single, series *bench) {
	t.Helper()
	shown := func(b *bench) []any {
		var ack string
		if n := len(b.got); n > 0 {
			ack = b.got[n-1].ack
		}
		settled := b.settled
		b.settled = nil
		return []any{b.told(), ack, settled, b.c.Info(b.now), b.state.Whole(), b.c.NextTick(b.now), b.c.pending.hashes}
	}
	want := shown(single)
	for i, got := range shown(series) {
		if !reflect.DeepEqual(got, want[i]) {
			t.Fatalf("with series:\n%+v\nwithout:\n%+v", got, want[i])
		}
	}
}

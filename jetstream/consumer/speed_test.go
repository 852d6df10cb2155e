package consumer

import (
	"testing"
	"time"

	"peregrine/jetstream/store"
)

// idle takes what a consumer says and does nothing with it.
type idle struct{ seq store.Seq }

func (i *idle) Deliver(d *Delivery)    { i.seq = d.Message.Seq }
func (*idle) Tell(*Status)             {}
func (*idle) Confirm(string, int)      {}
func (*idle) Settled(store.Seq)        {}
func (*idle) Advise(*Advisory)         {}
func (*idle) Fetch([]store.View, bool) {}
func (*idle) Listening(string) bool    { return true }
func (*idle) NewID() string            { return "id" }

func flow(t testing.TB, cfg Config, n int) (*Consumer, *idle, int64) {
	msgs, now := store.NewMemory(store.Options{}), int64(time.Hour)
	for range n {
		if _, err := msgs.Append(&store.Message{Subject: []byte("s"), Payload: make([]byte, 128), Time: now}); err != nil {
			t.Fatal(err)
		}
	}
	cfg.Stream, cfg.MaxWaiting, cfg.AckWait = "S", 512, 30*time.Second
	port := &idle{}
	return New(Options{Config: &cfg, Start: Start{Next: 1}, Messages: &msgs.Queries, State: store.NewMemoryConsumer(nil), Port: port,
		Fresh: true}, now), port, now
}

func TestNoAllocationPerMessage(t *testing.T) {
	const n = 10000
	c, port, now := flow(t, Config{Ack: AckExplicit}, 4*n)
	c.Pull(&Request{To: "r", Batch: 4 * n}, now)
	step := func() {
		c.Run(now, 1)
		c.Ack(&Ack{Kind: Acked, Seq: port.seq}, now)
		if err := c.Commit(); err != nil {
			t.Fatal(err)
		}
	}
	for range n {
		step()
	}
	if each := testing.AllocsPerRun(n, step); each > 0 {
		t.Fatalf("%v allocations per message", each)
	}
}

func BenchmarkPullAck(b *testing.B) {
	c, port, now := flow(b, Config{Ack: AckExplicit}, b.N)
	c.Pull(&Request{To: "r", Batch: b.N}, now)
	b.ReportAllocs()
	b.ResetTimer()
	for range b.N {
		c.Run(now, 1)
		c.Ack(&Ack{Kind: Acked, Seq: port.seq}, now)
	}
}

func BenchmarkOrdered(b *testing.B) {
	c, _, now := flow(b, Config{Ack: AckNone, DeliverSubject: "d"}, b.N)
	c.clients.Interest(true, 0, now)
	b.ReportAllocs()
	b.ResetTimer()
	for c.Run(now, 256) {
	}
}

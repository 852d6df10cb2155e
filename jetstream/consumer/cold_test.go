package consumer

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"peregrine/internal/testworld/seeds"
	"peregrine/internal/testworld/simfs"
	"peregrine/jetstream/store"
)

// cold is the port of a consumer whose messages are on disk. It reads them when the test wants
// it, into two rooms in turn, as Port.Fetch promises.
type cold struct {
	idle
	t      *testing.T
	reader store.Reader
	views  []store.View
	rooms  [2][]byte
	turn   int
	own    bool
	seqs   []store.Seq // delivered
}

func (p *cold) Deliver(d *Delivery) {
	m := d.Message
	if want := payloadOf(m.Seq); string(m.Payload) != want {
		p.t.Fatalf("message %d has payload %.20q, not %.20q", m.Seq, m.Payload, want)
	}
	p.seqs = append(p.seqs, m.Seq)
}

func payloadOf(seq store.Seq) string { return fmt.Sprintf("%0100d", seq) }

func (p *cold) Fetch(views []store.View, own bool) {
	if len(p.views) > 0 {
		p.t.Fatal("two reads at a time")
	}
	p.views = append(p.views, views...)
	p.own = own
}

// read ends the read that is under way.
func (p *cold) read(c *Consumer) {
	var room []byte
	if !p.own {
		p.turn = 1 - p.turn
		if p.rooms[p.turn] == nil {
			p.rooms[p.turn] = make([]byte, 0, 1<<20)
		}
		room = p.rooms[p.turn][:0]
		clear(room[:cap(room)]) // makes a wrong use of the old messages visible
	}
	msgs := make([]store.Message, len(p.views))
	for i := range p.views {
		if p.reader.Load(&p.views[i], &msgs[i]) == nil {
			from := len(room)
			room = append(room, msgs[i].Payload...)
			msgs[i].Payload = room[from:len(room):len(room)]
		}
	}
	p.views = p.views[:0]
	c.Fetched(msgs)
}

// While the messages of one read are delivered, the next read is under way, and every message
// still comes once and in order.
func TestReadingAhead(t *testing.T) {
	seeds.Each(t, 10, func(t *testing.T, seed uint64) { readingAhead(t, seed, 0) })
}

// The same holds for the newest messages of their subjects, and for the messages after them.
func TestReadingNewestAhead(t *testing.T) {
	seeds.Each(t, 10, func(t *testing.T, seed uint64) { readingAhead(t, seed, 4500) })
}

// coldMessages returns a store with n messages on disk.
func coldMessages(t *testing.T, n store.Seq, size int, now int64) *store.Messages {
	disk := simfs.NewMem()
	if err := disk.MkdirAll("s"); err != nil {
		t.Fatal(err)
	}
	msgs, _, err := store.Open(store.Options{ChunkBytes: 4000}, store.Files{FS: disk, Dir: "s", FlushBytes: 4000, CacheBytes: 4000})
	if err != nil {
		t.Fatal(err)
	}
	work := func() {
		for j := msgs.Work(); j != nil; j = msgs.Work() {
			j.Run()
			msgs.Finish(j)
		}
	}
	for i := range n {
		m := store.Message{Subject: fmt.Append(nil, "s.", i), Payload: fmt.Appendf(nil, "%0*d", size, i+1), Time: now}
		if _, err := msgs.Append(&m); err != nil {
			t.Fatal(err)
		}
		work()
	}
	msgs.Trim(0)
	return msgs
}

func readingAhead(t *testing.T, seed uint64, bound store.Seq) {
	rnd := rand.New(rand.NewPCG(seed, 0))
	const n = 5000
	now := int64(time.Hour)
	msgs := coldMessages(t, n, 100, now)
	port := &cold{t: t}
	c := New(Options{Name: "C", Config: &Config{Stream: "S", DeliverSubject: "d"}, Start: Start{Next: 1, Bound: bound},
		Messages: &msgs.Queries, State: store.NewMemoryConsumer(nil), Port: port, Fresh: true}, now)
	c.clients.Interest(true, 0, now)
	removed, beside := map[store.Seq]bool{}, 0
	for rounds := 0; len(port.seqs)+len(removed) < n; rounds++ {
		if rounds > 10*n {
			t.Fatalf("no more than %d messages came, %d were removed", len(port.seqs), len(removed))
		}
		delivered, under := len(port.seqs), len(port.views) > 0
		c.Run(now, 1+rnd.IntN(100))
		moved := len(port.seqs) > delivered
		if moved && under {
			beside++
		}
		if len(port.views) > 0 && (!moved || rnd.IntN(4) == 0) {
			port.read(c)
		}
		if seq := c.state.Delivered().Stream + 1 + store.Seq(rnd.IntN(600)); seq <= n && !removed[seq] {
			if err := msgs.Remove(seq); err != nil {
				t.Fatal(err)
			}
			removed[seq] = true
			c.Removed(seq, now)
		}
	}
	want := store.Seq(0)
	for _, seq := range port.seqs {
		for want++; removed[want]; want++ {
		}
		if seq != want {
			t.Fatalf("message %d came, not %d", seq, want)
		}
	}
	if len(port.seqs)+len(removed) != n || beside == 0 {
		t.Fatalf("%d messages came, %d were removed; %d times some came while others were read", len(port.seqs), len(removed), beside)
	}
}

// scarce is a cold port whose consumer may keep only one message.
type scarce struct {
	cold
	requested int
}

func (*scarce) ReadBytes() int        { return 1300 }
func (*scarce) WindowBytes() int      { return 1 << 20 }
func (p *scarce) RequestedBytes() int { return p.requested }

func (*scarce) Deliver(*Delivery) {}

func TestWaitingBatchTakesOneRead(t *testing.T) {
	f := func(requested, wantReads, wantMessages int) {
		t.Helper()
		now := int64(time.Hour)
		msgs := coldMessages(t, 200, 1000, now)
		port := &scarce{cold: cold{t: t}, requested: requested}
		c := New(Options{Name: "C", Config: &Config{Stream: "S"}, Start: Start{Next: 1},
			Messages: &msgs.Queries, State: store.NewMemoryConsumer(nil), Port: port, Fresh: true}, now)
		c.Pull(&Request{To: "inbox", Batch: 10}, now)
		reads, messages := 0, 0
		for c.Run(now, 100); len(port.views) > 0; c.Run(now, 100) {
			reads++
			messages += len(port.views)
			port.read(c)
		}
		if got := c.state.Delivered().Stream; got != 10 || reads != wantReads || messages != wantMessages {
			t.Errorf("%d deliveries took %d reads of %d messages, want 10, %d and %d", got, reads, messages, wantReads, wantMessages)
		}
	}
	f(1<<20, 1, 10)
	f(0, 11, 11) // one of them is read ahead
}

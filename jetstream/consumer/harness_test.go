package consumer

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"peregrine/jetstream/store"
)

// bench is a consumer of a stream in memory, with a clock that tests move.
type bench struct {
	t       *testing.T
	msgs    *store.Messages
	state   *store.ConsumerState
	c       *Consumer
	now     int64
	silent  map[string]bool // subjects that nobody listens on
	ids     int
	log     []string   // what the port was told since the last call of told
	got     []delivery // all deliveries
	settled []store.Seq
	confirm []string
	events  []Advisory
}

type delivery struct {
	to, ack, subject string
	seq              store.Seq
	count            uint32
	numPending       string
}

func newBench(t *testing.T, cfg Config, subjects ...string) *bench {
	b := &bench{t: t, msgs: store.NewMemory(store.Options{}), state: store.NewMemoryConsumer(nil), now: int64(time.Hour),
		silent: map[string]bool{}}
	for _, subject := range subjects {
		b.publish(subject)
	}
	b.start(cfg, DeliverAll)
	return b
}

func (b *bench) start(cfg Config, policy DeliverPolicy) {
	b.t.Helper()
	if cfg.Stream == "" {
		cfg.Stream = "S"
	}
	if cfg.MaxWaiting == 0 {
		cfg.MaxWaiting = 512
	}
	if cfg.AckWait == 0 {
		cfg.AckWait = 30 * time.Second
	}
	start, err := Begin(&b.msgs.Queries, cfg.Filter, policy, 0, 0)
	if err != nil {
		b.t.Fatal(err)
	}
	b.c = New(Options{Name: "C", Config: &cfg, Start: start, Messages: &b.msgs.Queries, State: b.state, Port: b, Fresh: true}, b.now)
}

// restart makes the consumer again from what is durable.
func (b *bench) restart() {
	cfg := b.c.Config()
	b.c = New(Options{Name: "C", Config: cfg, Start: b.c.Start(), Messages: &b.msgs.Queries, State: b.state, Port: b}, b.now)
}

func (b *bench) publish(subject string) store.Seq {
	b.t.Helper()
	m := store.Message{Subject: []byte(subject), Payload: []byte("payload"), Time: b.now}
	seq, err := b.msgs.Append(&m)
	if err != nil {
		b.t.Fatal(err)
	}
	if b.c != nil && b.c.Config().Filter.Matches(subject) {
		b.c.Stored(seq, b.now)
		b.run()
	}
	return seq
}

func (b *bench) remove(seq store.Seq) {
	b.t.Helper()
	var m store.Message
	if err := b.msgs.Load(seq, &m); err != nil {
		b.t.Fatal(err)
	}
	subject := string(m.Subject)
	if err := b.msgs.Remove(seq); err != nil {
		b.t.Fatal(err)
	}
	if b.c.Config().Filter.Matches(subject) && seq >= b.c.Oldest() {
		b.c.Removed(seq, b.now)
		b.run()
	}
}

func (b *bench) run() {
	for b.c.Run(b.now, 7) {
	}
}

// pass moves the clock, with all that is due on the way.
func (b *bench) pass(d time.Duration) {
	b.t.Helper()
	end := b.now + int64(d)
	for i := 0; ; i++ {
		at := b.c.NextTick(b.now)
		if at == 0 || at > end {
			break
		}
		if i > 100000 {
			b.t.Fatal("time does not pass: ticks without end")
		}
		b.now = max(b.now, at)
		b.c.Tick(b.now)
		if next := b.c.NextTick(b.now); next != 0 && next <= b.now {
			b.t.Fatalf("a tick at %d leaves something due at %d", b.now, next)
		}
		b.run()
	}
	b.now = end
}

func (b *bench) pull(to string, q Request) {
	q.To = to
	b.c.Pull(&q, b.now)
	b.run()
}

func (b *bench) ack(kind AckKind, seq store.Seq) {
	for _, d := range slices.Backward(b.got) {
		if d.seq == seq {
			var deliveries, sseq, cseq, at, numPending uint64
			if _, err := fmt.Sscanf(strings.ReplaceAll(strings.TrimPrefix(d.ack, "$JS.ACK.S.C."), ".", " "), "%d %d %d %d %d", &deliveries,
				&sseq, &cseq, &at, &numPending); err != nil {
				b.t.Fatalf("ack subject %q: %v", d.ack, err)
			}
			b.sendAck(Ack{Kind: kind, Seq: seq, Delivery: store.DeliverySeq(cseq), Deliveries: uint32(deliveries)})
			return
		}
	}
	b.t.Fatalf("message %d was never delivered", seq)
}

func (b *bench) sendAck(a Ack) {
	b.c.Ack(&a, b.now)
	b.run()
}

// told returns what the port was told since the last call, a line each.
func (b *bench) told() string {
	out := strings.Join(b.log, "\n")
	b.log = nil
	return out
}

func (b *bench) want(lines ...string) {
	b.t.Helper()
	if got, want := b.told(), strings.Join(lines, "\n"); got != want {
		b.t.Fatalf("told\n%s\nwant\n%s", got, want)
	}
}

func (b *bench) say(format string, args ...any) { b.log = append(b.log, fmt.Sprintf(format, args...)) }

func (b *bench) Deliver(d *Delivery) {
	ack := string(d.Ack)
	got := delivery{to: d.To, ack: ack, subject: string(d.Message.Subject), seq: d.Message.Seq, count: d.Count,
		numPending: ack[strings.LastIndex(ack, ".")+1:]}
	b.got = append(b.got, got)
	pin := ""
	if d.Pinned {
		pin = " pin=" + d.Pin
	}
	b.say("%s: %d %s #%d num_pending=%s%s", got.to, got.seq, got.subject, got.count, got.numPending, pin)
}

func (b *bench) Tell(s *Status) {
	line := fmt.Sprintf("%s: %d %s", s.To, s.Code, s.Text)
	if s.Ended {
		line += fmt.Sprintf(" unfilled=%d,%d", s.PendingMessages, s.PendingBytes)
	}
	if s.Placed {
		line += fmt.Sprintf(" last=%d,%d", s.Last.Delivery, s.Last.Stream)
	}
	if s.Stalled != "" {
		line += " stalled=" + s.Stalled
	}
	if s.Reply != "" {
		line += " reply=" + s.Reply
	}
	b.say("%s", line)
}

func (b *bench) Confirm(to string, _ int) {
	b.confirm = append(b.confirm, to)
	b.say("%s: confirmed", to)
}
func (b *bench) Settled(seq store.Seq)    { b.settled = append(b.settled, seq) }
func (b *bench) Advise(a *Advisory)       { b.events = append(b.events, *a) }
func (b *bench) Listening(to string) bool { return !b.silent[to] }
func (b *bench) Fetch(views []store.View, _ bool) {
	b.t.Fatalf("%d messages of a memory stream are on disk", len(views))
}
func (b *bench) NewID() string { b.ids++; return fmt.Sprintf("id%d", b.ids) }

package consumer

import (
	"bytes"
	"fmt"
	"maps"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"peregrine/internal/testworld/seeds"
	"peregrine/internal/testworld/simfs"
	"peregrine/jetstream/api"
	"peregrine/jetstream/store"
)

// keyModel drives a consumer with keys and dead letters at random, and compares it with lists of its messages.
type keyModel struct {
	cold
	rnd    *rand.Rand
	msgs   *store.Messages
	state  *store.ConsumerState
	copied *store.ConsumerState // has replayed the log
	c      *Consumer
	now    int64
	floor  store.Position

	subjects    map[store.Seq]string
	waiting     []store.Seq // not delivered, ascending
	returned    []store.Seq // not delivered
	pending     map[store.Seq]*held
	deadLetters []store.Seq
	requested   int
}

// held is a pending message, under its sequence in the stream.
type held struct {
	ack      Ack
	returned bool
	failed   bool
	atWorker bool // its newest delivery has surely not ended
	gone     bool // the stream has removed it
}

func (m *keyModel) Append(kind uint8, head, body []byte) {
	if err := m.copied.Replay(kind, slices.Concat(head, body)); err != nil {
		m.t.Fatal(err)
	}
}
func (*keyModel) End() uint64           { return 0 }
func (*keyModel) Committed() uint64     { return 0 }
func (*keyModel) Need(uint64)           {}
func (*keyModel) AssertionFailed(error) {}

var modelKeys = [][]KeyLimit{
	{{Filter: "s.*.*", Tokens: []int{1}, Max: 1}},
	{{Filter: "s.*.*", Tokens: []int{2}, Max: 2}},
	{{Filter: ">", Max: 1}},
	{{Filter: "s.0.>", Max: 1}, {Filter: "s.1.*", Tokens: []int{2}, Max: 3}},
	{{Filter: "*.*.>", Tokens: []int{0}, Max: 2}},
	nil,
}

// keyIn is a slow nameOf.
func keyIn(limits []KeyLimit, subject string) (name string, limit int) {
	for i, l := range limits {
		if !store.NewFilter(l.Filter).Matches(subject) {
			continue
		}
		name = subject
		if l.Tokens != nil {
			name = strings.Split(subject, ".")[l.Tokens[0]]
		}
		return fmt.Sprint(i, name), l.Max
	}
	return "", 0
}

// blocked reports whether the key of a message is full.
func (m *keyModel) blocked(seq store.Seq) bool {
	name, limit := keyIn(m.c.cfg.Keys, m.subjects[seq])
	n := 0
	for other := range m.pending {
		if key, _ := keyIn(m.c.cfg.Keys, m.subjects[other]); key == name {
			n++
		}
	}
	return limit > 0 && n >= limit
}

func (m *keyModel) Deliver(d *Delivery) {
	m.cold.Deliver(d)
	seq := d.Message.Seq
	a, _ := api.ParseAck(d.Ack)
	ack := Ack{Seq: store.Seq(a.StreamSeq), Delivery: store.DeliverySeq(a.ConsumerSeq), Deliveries: d.Count}
	m.requested--
	if d.Count > 1 {
		if h := m.pending[seq]; h == nil || h.failed || h.gone || d.Count != h.ack.Deliveries+1 {
			m.t.Fatalf("delivery %d of message %d, which is %+v", d.Count, seq, h)
		}
		m.pending[seq].ack, m.pending[seq].atWorker = ack, true
		return
	}
	if m.blocked(seq) || len(m.pending) >= m.c.cfg.MaxAckPending {
		m.t.Fatalf("I3, I6: message %d on %s is delivered beside %v", seq, m.subjects[seq], slices.Sorted(maps.Keys(m.pending)))
	}
	m.pending[seq] = &held{ack: ack, atWorker: true, returned: slices.Contains(m.returned, seq)}
	name, limit := keyIn(m.c.cfg.Keys, m.subjects[seq])
	list := &m.waiting
	if m.pending[seq].returned {
		list = &m.returned
	}
	at := slices.Index(*list, seq)
	if at < 0 {
		m.t.Fatalf("message %d is delivered, and does not wait", seq)
	}
	for _, earlier := range (*list)[:at] {
		if key, _ := keyIn(m.c.cfg.Keys, m.subjects[earlier]); key == name && limit > 0 {
			m.t.Fatalf("I6: message %d passes %d", seq, earlier)
		}
	}
	*list = slices.Delete(*list, at, at+1)
	if int(a.Pending) != len(m.waiting)+len(m.returned) {
		m.t.Fatalf("I4: a delivery shows %d further messages, but there are %v and %v", a.Pending, m.waiting, m.returned)
	}
}

func (m *keyModel) Advise(a *Advisory) {
	if a.Event == MaxDeliveries {
		m.bySeq(a.Stream).failed = true
	}
}

// bySeq returns the pending message that clients know under a sequence.
func (m *keyModel) bySeq(shown store.Seq) *held {
	for _, h := range m.pending {
		if h.ack.Seq == shown {
			return h
		}
	}
	m.t.Fatalf("no pending message has the sequence %d", shown)
	return nil
}

func (m *keyModel) drawConfig() *Config {
	filter := [][]string{nil, nil, {"s.*.0", "s.*.1", "s.*.2"}}[m.rnd.IntN(3)]
	return &Config{Stream: "S", Ack: AckExplicit, AckWait: time.Second, MaxDeliver: 3, MaxAckPending: 3 + m.rnd.IntN(12), MaxWaiting: 1 << 20,
		DeadLetters: true, Filter: store.NewFilter(filter...), Keys: modelKeys[m.rnd.IntN(len(modelKeys))]}
}

func (m *keyModel) publish() {
	_, last := m.msgs.Bounds()
	subject := fmt.Sprintf("s.%d.%d", m.rnd.IntN(1+m.rnd.IntN(6)), m.rnd.IntN(4))
	seq, err := m.msgs.Append(&store.Message{Subject: []byte(subject), Payload: []byte(payloadOf(last + 1)), Time: m.now})
	if err != nil {
		m.t.Fatal(err)
	}
	for j := m.msgs.Work(); j != nil; j = m.msgs.Work() {
		j.Run()
		m.msgs.Finish(j)
	}
	m.subjects[seq] = subject
	if m.c.cfg.Filter.Matches(subject) {
		m.waiting = append(m.waiting, seq)
		m.c.Stored(seq, m.now)
	}
}

// remove removes a message from the stream, and reports that one by one or as a purge.
func (m *keyModel) remove(seq store.Seq, purge bool) {
	h := m.pending[seq]
	if len(m.views) > 0 || m.msgs.Remove(seq) != nil {
		return
	}
	m.waiting = slices.DeleteFunc(m.waiting, func(s store.Seq) bool { return s == seq })
	if matches := m.c.cfg.Filter.Matches(m.subjects[seq]); purge || !matches {
		m.c.Purged(m.now)
	} else if seq >= m.c.Oldest() {
		m.c.RemovedOn(m.subjects[seq], seq, m.now)
	}
	if h == nil || h.returned {
		return
	}
	if _, h.gone = m.state.Pending(seq); (h.failed && h.gone) || (!h.failed && h.atWorker && !h.gone) {
		m.t.Fatalf("I7, I8: the removed message %d is %+v", seq, h)
	}
	if !h.gone {
		delete(m.pending, seq)
	}
}

// timeOut lets ack_wait pass.
func (m *keyModel) timeOut() {
	m.now += int64(time.Second)
	m.c.Tick(m.now)
	maps.DeleteFunc(m.pending, func(_ store.Seq, h *held) bool {
		h.atWorker = false
		return h.gone
	})
}

func (m *keyModel) sendAck(kind AckKind) {
	seqs := slices.Sorted(maps.Keys(m.pending))
	if len(seqs) == 0 {
		return
	}
	seq := seqs[m.rnd.IntN(len(seqs))]
	h := m.pending[seq]
	switch a := h.ack; {
	case h.failed:
	case kind == Acked || (h.gone && kind != Working):
		delete(m.pending, seq)
	case kind == Termed:
		h.failed = true
	case kind == Naked:
		a.Delay = m.rnd.Int64N(2) * 1e6
		h.ack, h.atWorker = a, false
	}
	a := h.ack
	a.Kind = kind
	m.c.Ack(&a, m.now)
}

// storeDeadLetters settles the failed messages.
func (m *keyModel) storeDeadLetters() {
	l := m.c.DeadLetters()
	for id, ok := l.Next(); ok; id, ok = l.Next() {
		f, waits := l.Failure(id)
		if !waits {
			continue
		}
		message := store.Message{Seq: id}
		l.Returned(id, &message)
		if h := m.pending[message.Seq]; h == nil || !h.failed || !l.Stored(&f, m.now) || l.Stored(&f, m.now) {
			m.t.Fatalf("I7: the dead letter of message %d, which is %+v", message.Seq, h)
		}
		delete(m.pending, message.Seq)
		m.deadLetters = append(m.deadLetters, message.Seq)
	}
	for seq, h := range m.pending {
		if h.failed {
			m.t.Fatalf("I7: message %d gets no dead letter", seq)
		}
	}
}

func (m *keyModel) redrive() {
	for _, seq := range m.deadLetters {
		m.c.DeadLetters().Return(&store.Message{Seq: seq, Subject: []byte(m.subjects[seq]), Payload: []byte(payloadOf(seq))})
	}
	m.returned, m.deadLetters = append(m.returned, m.deadLetters...), nil
	slices.Sort(m.returned)
}

func (m *keyModel) update() {
	cfg := m.drawConfig()
	unexamined := m.c.next
	if !reflect.DeepEqual(cfg.Filter, m.c.cfg.Filter) {
		unexamined = m.c.handOverPoint(m.c.next)
	}
	m.waiting = slices.DeleteFunc(m.waiting, func(seq store.Seq) bool { return seq >= unexamined || !cfg.Filter.Matches(m.subjects[seq]) })
	for seq := unexamined; seq <= m.c.lastStored(); seq++ {
		if !m.msgs.Missing(seq) && cfg.Filter.Matches(m.subjects[seq]) {
			m.waiting = append(m.waiting, seq)
		}
	}
	m.c.Update(cfg, m.c.Start(), m.now)
}

// restart goes on with the state that the log has made.
func (m *keyModel) restart() {
	if err := m.c.Commit(); err != nil {
		m.t.Fatal(err)
	}
	kind, record := m.copied.AppendRecord(nil)
	if _, own := m.state.AppendRecord(nil); !bytes.Equal(own, record) {
		m.t.Fatalf("I5: the log has %+v, the consumer %+v", m.copied.Whole(), m.state.Whole())
	}
	m.state, m.views, m.requested = store.NewMemoryConsumer(m), m.views[:0], 0
	if err := m.state.Replay(kind, record); err != nil {
		m.t.Fatal(err)
	}
	m.c = New(Options{Name: "C", Config: m.c.cfg, Start: m.c.Start(), Messages: &m.msgs.Queries, State: m.state, Port: m}, m.now)
}

func (m *keyModel) step() {
	switch n := m.rnd.IntN(200); {
	case n < 50:
		for range 1 + m.rnd.IntN(3) {
			m.publish()
		}
	case n < 80:
		batch := 1 + m.rnd.IntN(6)
		m.requested += batch
		m.c.Pull(&Request{To: "r", Batch: batch}, m.now)
	case n < 150:
		m.sendAck(Acked)
	case n < 165:
		m.sendAck([]AckKind{Naked, Naked, Termed, Working}[m.rnd.IntN(4)])
	case n < 175:
		m.storeDeadLetters()
	case n < 185 && len(m.waiting) > 0:
		m.remove(m.waiting[m.rnd.IntN(len(m.waiting))], n == 184)
	case n < 188:
		m.remove(store.Seq(1+m.rnd.IntN(len(m.subjects)+1)), n == 187)
	case n < 191:
		m.redrive()
	case n < 193:
		m.timeOut()
	case n < 195:
		m.update()
	case n < 197:
		m.restart()
	case n < 198:
		m.c.Cool()
	default:
		m.msgs.Trim(0)
	}
}

// settle lets the consumer deliver all that it can.
func (m *keyModel) settle() {
	for m.c.Run(m.now, 3) || len(m.views) > 0 {
		if len(m.views) > 0 {
			m.read(m.c)
		}
	}
	atLimit := len(m.pending) >= m.c.cfg.MaxAckPending ||
		(m.c.keys != nil && (len(m.c.keys.deferring) >= m.c.cfg.MaxAckPending || len(m.c.keys.unknown) > 0))
	for _, seq := range slices.Concat(m.returned, m.waiting) {
		if m.requested > 0 && !atLimit && !m.blocked(seq) {
			m.t.Fatalf("message %d on %s waits, although its key has room", seq, m.subjects[seq])
		}
	}
}

func (m *keyModel) compare() {
	info := m.c.Info(m.now)
	if int(info.NumPending) != len(m.waiting)+len(m.returned) || info.AckPending != len(m.pending) || info.Deferred > info.NumPending {
		m.t.Fatalf("I4: %+v, but %d and %d messages wait, and %d are pending", info, len(m.waiting), len(m.returned), len(m.pending))
	}
	if info.AckFloor.Stream < m.floor.Stream || info.AckFloor.Delivery < m.floor.Delivery {
		m.t.Fatalf("I1: the ack floor goes from %v to %v", m.floor, info.AckFloor)
	}
	m.floor = info.AckFloor
	low := info.Delivered.Stream + 1
	for seq := max(m.floor.Stream, 20) - 19; seq <= m.c.lastStored(); seq++ {
		h := m.pending[seq]
		open := h != nil && !h.returned
		if _, waits := slices.BinarySearch(m.waiting, seq); open || waits {
			low = min(low, seq)
			open = true
		}
		if !m.msgs.Missing(seq) && (open || m.c.cfg.Filter.Matches(m.subjects[seq])) && (m.c.Needs(seq) != open || (open && seq < m.c.Oldest())) {
			m.t.Fatalf("message %d is open: %t; Needs says %t, and Oldest %d", seq, open, m.c.Needs(seq), m.c.Oldest())
		}
	}
	if m.floor.Stream >= low {
		m.t.Fatalf("the ack floor %v is not below %d", m.floor, low)
	}
}

func TestKeysAndDeadLettersAgainstAModel(t *testing.T) {
	seeds.Each(t, 40, func(t *testing.T, seed uint64) {
		disk := simfs.NewMem()
		if err := disk.MkdirAll("s"); err != nil {
			t.Fatal(err)
		}
		msgs, _, err := store.Open(store.Options{ChunkBytes: 1000}, store.Files{FS: disk, Dir: "s", FlushBytes: 1000, CacheBytes: 2000})
		if err != nil {
			t.Fatal(err)
		}
		m := &keyModel{t: t, rnd: rand.New(rand.NewPCG(seed, 42)), msgs: msgs, copied: store.NewMemoryConsumer(nil),
			now:      int64(time.Hour),
			subjects: map[store.Seq]string{}, pending: map[store.Seq]*held{}}
		m.state = store.NewMemoryConsumer(m)
		o := Options{Name: "C", Config: m.drawConfig(), Start: Start{Next: 1}, Messages: &msgs.Queries, State: m.state, Port: m, Fresh: true}
		m.c = New(o, m.now)
		for range 1000 {
			m.step()
			if m.rnd.IntN(4) == 0 {
				m.c.Run(m.now, 2) // may leave a read under way
			} else {
				m.settle()
			}
			m.compare()
		}
		for len(m.waiting)+len(m.returned)+len(m.pending)+len(m.deadLetters) > 0 {
			m.storeDeadLetters()
			m.redrive()
			m.requested++
			m.c.Pull(&Request{To: "r", Batch: 1}, m.now)
			m.settle()
			m.sendAck(Acked)
		}
		m.settle()
		if info := m.c.Info(m.now); info.AckFloor != info.Delivered || m.state.AttributeBytes() > 0 {
			t.Errorf("in the end: %+v, attributes %q", info, m.state.Attributes())
		}
	})
}

package broker

import (
	"encoding/binary"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"testing"
	"time"

	"peregrine/codec/mqtt"
	"peregrine/internal/mqtt/message"
	"peregrine/sublist"
)

// world is a broker between a fake JetStream and clients that follow the standard. It is the broker's Host.
type world struct {
	t        *testing.T
	random   *rand.Rand
	settings Settings
	now      Time
	js       fakeJetStream
	broker   *Broker
	devices  []*device

	listening map[string]int
	requests  []message.Message // on their way to JetStream
	answers   []message.Message // on their way back
	jobs      int               // that the broker has not finished
	history   []string
}

func (w *world) Noticef(format string, args ...any) { w.note(format, args...) }
func (w *world) Warnf(format string, args ...any)   { w.fail(format, args...) }
func (w *world) Errorf(format string, args ...any)  { w.note(format, args...) }
func (w *world) Watch(_, _ string) func()           { return func() {} }
func (w *world) Interested([]byte) bool             { return false }
func (w *world) Finished(*Job)                      { w.jobs-- }
func (w *world) Random() uint64                     { return w.random.Uint64() }

func (w *world) Publish(m *message.Message, _ uint64) { w.requests = append(w.requests, m.Clone()) }

func (w *world) Listen(subject string) func() {
	listening := w.listening
	listening[subject]++
	return func() { listening[subject]-- }
}

func (w *world) note(format string, args ...any) {
	w.history = append(w.history, fmt.Sprintf(format, args...))
}

func (w *world) fail(format string, args ...any) {
	for _, line := range w.history[max(0, len(w.history)-40):] {
		w.t.Log(line)
	}
	w.t.Fatalf(format, args...)
}

func (w *world) step(f func(b *Broker)) {
	w.broker.Begin(w.now, &w.settings)
	f(w.broker)
	for !w.broker.Proceed() {
	}
	w.broker.End()
}

// restart replaces the broker and loses all that is not on disk.
func (w *world) restart() {
	w.note("restart")
	w.js.crash()
	w.listening, w.requests, w.answers, w.jobs = map[string]int{}, nil, nil, 0
	for _, d := range w.devices {
		d.conn = nil
	}
	w.broker = New(w, &w.settings)
	w.step((*Broker).Recover)
}

func (w *world) pass(d time.Duration) {
	w.now = Time{w.now.Nanos + int64(d), w.now.UnixMillis + d.Milliseconds()}
	w.step(func(*Broker) {})
}

func (w *world) deliverAnswer() {
	m := w.answers[0]
	w.answers = w.answers[1:]
	for subject, n := range w.listening {
		if n > 0 && sublist.SubsetMatch(m.Subject, subject) {
			w.step(func(b *Broker) { b.Receive(&m) })
			return
		}
	}
}

// act does one random thing. With faults, that may be a crash, a cut connection or a lost push.
func (w *world) act(faults bool) {
	d := w.devices[w.random.IntN(len(w.devices))]
	switch n := w.random.IntN(1000); {
	case n < 200 && len(w.requests) > 0:
		m := w.requests[0]
		w.requests = w.requests[1:]
		w.js.take(m)
	case n < 450 && len(w.answers) > 0:
		if m := w.answers[0]; faults && n%40 == 0 && !sublist.SubsetMatch(m.Subject, "$MQTT.JSA.>") {
			w.answers = w.answers[1:]
		} else {
			w.deliverAnswer()
		}
	case n < 500:
		w.js.sync()
	case n < 520:
		w.pass(time.Duration(w.random.IntN(300)) * time.Millisecond)
	case n < 990 || !faults:
		d.act(faults)
	case n < 998:
		d.cut()
	default:
		w.restart()
	}
}

// device has a kept session. It subscribes to all subjects, and publishes numbered messages to its own one.
type device struct {
	w          *world
	id         int
	qos        uint8
	version    mqtt.Version
	conn       *conn
	subscribed bool

	next     int
	open     map[int]bool // its messages by number: true after the PUBREC
	held     map[uint16]bool
	received []int // by publisher: the number of the next message
}

// conn is a Peer.
type conn struct {
	d        *device
	link     Link
	in       [][]byte
	resumed  *Resumed
	ready    bool
	closed   bool
	ids      IDSet
	inFlight map[uint16]bool
}

func (c *conn) Send(packet []byte)               { c.in = append(c.in, slices.Clone(packet)) }
func (c *conn) Backlog() int                     { return 0 }
func (c *conn) Accept(r Resumed)                 { c.resumed = &r }
func (c *conn) Close(mqtt.Code, string)          { c.closed = true }
func (c *conn) PublishWill()                     { c.d.w.fail("there is no will") }
func (c *conn) SendMessage(head, payload []byte) { c.in = append(c.in, slices.Concat(head, payload)) }

func (d *device) cut() {
	if c := d.conn; c != nil {
		d.w.note("%d: cut", d.id)
		d.conn = nil
		d.w.step(func(b *Broker) { b.Gone(&c.link, Farewell{Expiry: Forever}) })
	}
}

func (d *device) job(answer mqtt.Type, id uint16) *Job {
	d.w.jobs++
	return &Job{Link: &d.conn.link, Answer: answer, ID: id}
}

func (d *device) act(publishing bool) {
	w, c := d.w, d.conn
	switch {
	case c == nil:
		c = &conn{d: d, inFlight: map[uint16]bool{}}
		c.link = Link{Peer: c, ClientID: fmt.Sprint(d.id), Version: d.version, Expiry: Forever, ReceiveMax: uint16(w.random.IntN(6))}
		d.conn = c
		w.step(func(b *Broker) { b.Connect(&c.link) })
	case c.closed:
		d.cut()
	case c.resumed != nil:
		d.begin(c)
	case len(c.in) > 0 && (!publishing || w.random.IntN(12) > 0):
		packet := c.in[0]
		c.in = c.in[1:]
		d.handle(packet)
	case c.ready && publishing && len(d.open) < 4 && !slices.ContainsFunc(w.devices, func(d *device) bool { return !d.subscribed }):
		d.open[d.next] = false
		d.next++
		d.publish(d.next - 1)
	}
}

func (d *device) begin(c *conn) {
	w := d.w
	if d.subscribed && (!c.resumed.Present || len(c.resumed.Subscriptions) != 1) {
		w.fail("%d: the session is lost", d.id)
	}
	c.ids, c.resumed, c.ready = c.resumed.Received, nil, true
	w.step(func(b *Broker) { b.Ready(&c.link, nil) })
	if !d.subscribed {
		w.step(func(b *Broker) {
			b.Subscribe(d.job(mqtt.SubAck, 1), []Change{{Subscription: Subscription{Filter: "+", QoS: 2}}})
		})
	}
	for _, n := range slices.Sorted(maps.Keys(d.open)) {
		if d.open[n] {
			d.release(n)
		} else {
			d.publish(n)
		}
	}
}

func (d *device) publish(n int) {
	d.w.note("%d: publishes %d", d.id, n)
	j := d.job([...]mqtt.Type{1: mqtt.PubAck, 2: mqtt.PubRec}[d.qos], uint16(n+1))
	if d.qos == 2 && d.conn.ids.Has(j.ID) {
		d.w.step(func(b *Broker) { b.Answer(j) })
		return
	}
	d.conn.ids.Add(j.ID)
	j.QoS, j.Message = d.qos, message.Message{Subject: []byte(strconv.Itoa(d.id)), Payload: []byte(strconv.Itoa(n))}
	d.w.step(func(b *Broker) { b.Publish(j) })
}

func (d *device) release(n int) {
	d.open[n] = true
	d.conn.ids.Remove(uint16(n + 1))
	d.w.step(func(b *Broker) { b.Release(d.job(mqtt.PubComp, uint16(n+1))) })
}

func (d *device) ack(t mqtt.Type, id uint16) {
	if t != mqtt.PubRec {
		delete(d.conn.inFlight, id)
	}
	d.w.step(func(b *Broker) { b.Acknowledge(&d.conn.link, t, id, mqtt.Success) })
}

func (d *device) handle(packet []byte) {
	id := binary.BigEndian.Uint16(packet[2:])
	switch mqtt.Type(packet[0] >> 4) {
	case mqtt.SubAck:
		d.subscribed = true
	case mqtt.PubAck, mqtt.PubComp:
		delete(d.open, int(id)-1)
	case mqtt.PubRec:
		d.release(int(id) - 1)
	case mqtt.PubRel:
		d.w.note("%d: PUBREL %d", d.id, id)
		delete(d.held, id)
		d.ack(mqtt.PubComp, id)
	case mqtt.Publish:
		d.take(packet)
	}
}

// take checks order, loss and repetitions.
func (d *device) take(packet []byte) {
	var p mqtt.Packet
	if _, err := (&mqtt.Parser{Version: d.version}).Next(packet, &p); err != nil {
		d.w.fail("%d: % x: %v", d.id, packet, err)
	}
	from, n, c := number(p.Topic), number(p.Payload), d.conn
	d.w.note("%d: gets %d of %d, QoS %d, id %d, dup %t", d.id, n, from, p.QoS, p.ID, p.Dup)
	if c.inFlight[p.ID] = true; c.link.ReceiveMax > 0 && len(c.inFlight) > int(c.link.ReceiveMax) {
		d.w.fail("%d: more than its receive maximum", d.id)
	}
	switch want := &d.received[from]; {
	case p.QoS == 2 && d.held[p.ID]:
	case n == *want:
		*want++
	case n > *want || p.QoS == 2:
		d.w.fail("%d: gets message %d of %d instead of %d", d.id, n, from, *want)
	}
	if p.QoS == 1 {
		d.ack(mqtt.PubAck, p.ID)
		return
	}
	d.held[p.ID] = true
	d.ack(mqtt.PubRec, p.ID)
}

func (w *world) complete() bool {
	for _, d := range w.devices {
		for _, from := range w.devices {
			if d.received[from.id] != from.next || len(d.open)+len(d.held) > 0 {
				return false
			}
		}
	}
	queues := w.js.streams["$MQTT_msgs"]
	return w.jobs == 0 && !slices.ContainsFunc(queues.messages, func(m fakeMessage) bool { return m.Subject[len(m.Subject)-1] == 'q' })
}

func simulate(t *testing.T, seed uint64) {
	w := &world{t: t, random: rand.New(rand.NewPCG(seed, 0)), now: Time{1, 1e12}, settings: Settings{
		APIPrefix: "$JS.API.", Linked: seed%2 == 0, Timeout: time.Hour, AckWait: time.Duration(1+seed%3*20) * time.Second, MaxAckPending: 8,
	}}
	w.js.send = func(m message.Message) { w.answers = append(w.answers, m) }
	for id := range 3 {
		w.devices = append(w.devices, &device{
			w: w, id: id, qos: uint8(2 - id%2), version: mqtt.V311 + mqtt.Version(w.random.IntN(2)),
			open: map[int]bool{}, held: map[uint16]bool{}, received: make([]int, 3),
		})
	}
	w.restart()
	for range 6000 {
		w.act(true)
	}
	for n := 0; !w.complete(); n++ {
		if w.act(false); n == 200_000 {
			w.fail("messages are lost, or stay in the stream")
		}
	}
}

// TestSimulation runs devices through crashes, cut connections and lost pushes. Messages arrive in order: those of QoS 1
// at least once, and those of QoS 2 exactly once (I1, I3 to I6). SEED repeats one run.
func TestSimulation(t *testing.T) {
	first, runs := uint64(1), uint64(50)
	if os.Getenv("SOAK") != "" {
		runs = 3000
	}
	if seed, err := strconv.ParseUint(os.Getenv("SEED"), 10, 64); err == nil {
		first, runs = seed, 1
	}
	for seed := first; seed < first+runs && !t.Failed(); seed++ {
		t.Run(fmt.Sprint("SEED=", seed), func(t *testing.T) { simulate(t, seed) })
	}
}

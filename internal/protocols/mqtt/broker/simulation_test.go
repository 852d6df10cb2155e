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
	"peregrine/internal/protocols/mqtt/message"
	"peregrine/sublist"
)

// world is one broker or three, between a fake JetStream and clients that follow the standard.
type world struct {
	t        *testing.T
	random   *rand.Rand
	settings Settings
	now      Time
	js       fakeJetStream
	servers  []*server
	devices  []*device
	electing bool // the streams have no leader
	history  []string
}

// server is the Host of a broker.
type server struct {
	*world
	name   string
	broker *Broker
	conns  []*conn

	listening map[string]int
	requests  []message.Message // on their way to JetStream
	answers   []message.Message // on their way back
	events    []func(*Broker)
	taken     []func(*Broker) // the broker knows that these have arrived
	jobs      int             // that the broker has not finished
	stalled   bool            // its link to JetStream carries nothing for a while
}

func (w *world) Noticef(format string, args ...any) { w.note(format, args...) }
func (w *world) Warnf(format string, args ...any)   { w.fail(format, args...) }
func (w *world) Errorf(format string, args ...any)  { w.note(format, args...) }
func (w *world) Watch(_, _ string) func()           { return func() {} }
func (w *world) Mark(_, _ string) func()            { return func() {} }
func (w *world) Interested([]byte) bool             { return false }
func (w *world) Random() uint64                     { return w.random.Uint64() }

func (w *world) WillMessage(*Will, string) (m message.Message, ok bool) {
	w.fail("there is no will")
	return m, false
}

func (w *world) DeliverWill(*Job) bool {
	w.fail("there is no will")
	return false
}

func (s *server) Flush(done func()) { s.post(func(*Broker) { done() }) }
func (s *server) Finished(*Job)     { s.jobs-- }

func (s *server) Publish(m *message.Message, _ uint64) { s.requests = append(s.requests, m.Clone()) }

func (s *server) Attempt(m *message.Message, request uint64) { s.Publish(m, request) }

func (s *server) Listen(subject string) func() {
	listening := s.listening
	listening[subject]++
	return func() {
		if listening[subject]--; listening[subject] == 0 {
			delete(listening, subject)
		}
	}
}

func (s *server) listens(subject []byte) bool {
	for pattern := range s.listening {
		if sublist.SubsetMatch(subject, pattern) {
			return true
		}
	}
	return false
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

func (w *world) send(m message.Message) {
	for _, s := range w.servers {
		if s.listens(m.Subject) {
			s.answers = append(s.answers, m)
		}
	}
}

func (s *server) post(event func(*Broker)) { s.events = append(s.events, event) }

// do posts an event and runs a step.
func (s *server) do(event func(*Broker)) {
	s.post(event)
	s.step(nil)
}

// step runs the broker as a home does. answer may be nil.
func (s *server) step(answer *message.Message) {
	b, settings := s.broker, s.settings
	settings.ServerName = s.name
	b.Begin(s.now, &settings)
	if answer != nil {
		b.Receive(answer)
	}
	for !b.Waits() {
		if !b.Proceed() {
			continue
		}
		if len(s.taken) == 0 {
			s.taken, s.events = s.events, nil
			if len(s.taken) == 0 {
				break
			}
			b.Arrived()
		}
		event := s.taken[0]
		s.taken = s.taken[1:]
		event(b)
	}
	b.End()
}

// restart replaces the broker. A single server loses all that is not on disk.
func (s *server) restart() {
	s.note("%s: restart", s.name)
	if !s.js.replicated {
		s.js.crash()
	}
	for _, d := range s.devices {
		if d.conn != nil && d.conn.server == s {
			d.conn = nil
		}
	}
	*s = server{world: s.world, name: s.name, listening: map[string]int{}}
	s.broker = New(s, &s.settings)
	s.do((*Broker).Recover)
}

// loseLeader ends the leader of the streams. Its last changes may be committed, and some of its messages never leave.
func (w *world) loseLeader() {
	w.note("the leader is lost")
	if w.random.IntN(2) == 0 {
		w.js.sync()
	}
	w.js.crash()
	w.electing = true
	for _, s := range w.servers {
		s.requests, s.answers = s.requests[w.random.IntN(len(s.requests)+1):], s.answers[:w.random.IntN(len(s.answers)+1)]
	}
}

func (w *world) elect() {
	w.electing = false
	w.send(message.Message{Subject: []byte(electedPrefix + "$MQTT_msgs")})
}

func (w *world) pass(d time.Duration) {
	w.now = Time{w.now.Nanos + int64(d), w.now.UnixMillis + d.Milliseconds()}
	for _, s := range w.servers {
		s.step(nil)
	}
}

func (s *server) deliverRequest() {
	m := s.requests[0]
	switch s.requests = s.requests[1:]; {
	case !s.electing:
		s.js.take(m)
	case len(m.Reply) > 0 && s.random.IntN(4) > 0:
		s.send(message.Message{Subject: m.Reply, Header: []byte("NATS/1.0 503\r\n\r\n")})
	}
}

// act does one random thing. With faults, that may be a crash, an election, a slow link, a cut connection or a lost push.
func (w *world) act(faults bool) {
	d, s := w.devices[w.random.IntN(len(w.devices))], w.servers[w.random.IntN(len(w.servers))]
	switch n := w.random.IntN(1000); {
	case n < 200 && len(s.requests) > 0 && !s.stalled:
		s.deliverRequest()
	case n < 450 && len(s.answers) > 0 && !s.stalled:
		m := s.answers[0]
		s.answers = s.answers[1:]
		if !faults || n%40 != 0 || sublist.SubsetMatch(m.Subject, "$MQTT.JSA.>") {
			s.step(&m)
		}
	case n < 500:
		w.js.sync()
	case n < 520:
		w.pass(time.Duration(w.random.IntN(300/len(w.servers))) * time.Millisecond)
	case n < 530 && w.electing:
		w.elect()
	case n < 540 && s.stalled:
		s.stalled = false
	case n < 560:
		s.noticeClosed()
	case n < 990 || !faults:
		d.act(faults)
	case w.js.replicated && w.random.IntN(3) > 0: // its work takes more steps
	case n < 993 && w.js.replicated:
		w.loseLeader()
	case n < 995 && w.js.replicated:
		s.stalled = true
	case n < 998:
		d.cut()
	default:
		s.restart()
	}
}

// noticeClosed ends the connections that the broker or the client has closed.
func (s *server) noticeClosed() {
	for _, c := range slices.Clone(s.conns) {
		if c.closed {
			c.end()
		}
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
	*server
	d        *device
	state    Conn
	in       [][]byte
	resumed  *Resumed
	ready    bool
	closed   bool
	left     bool // the broker knows that the socket has ended
	ids      IDSet
	inFlight map[uint16]bool
}

func (c *conn) WatchRetained() uint64                  { return 1 }
func (c *conn) Superseded(string, []byte, uint64) bool { return false }
func (c *conn) EndWatch()                              {}
func (c *conn) Send(packet []byte)                     { c.receive(slices.Clone(packet)) }
func (c *conn) Backlog() int                           { return 0 }
func (c *conn) Accept(r Resumed)                       { c.resumed = &r }
func (c *conn) Close(mqtt.Code, string)                { c.closed = true }
func (c *conn) PublishWill()                           { c.d.w.fail("there is no will") }
func (c *conn) SendMessage(head, payload []byte)       { c.receive(slices.Concat(head, payload)) }

func (c *conn) receive(packet []byte) {
	if c.left {
		c.d.w.fail("%d: the broker sends to a connection that has ended", c.d.id)
	}
	c.in = append(c.in, packet)
}

// leave reports the end of the socket. Its last event follows in noticeClosed.
func (c *conn) leave() {
	c.closed = true
	c.do(func(b *Broker) {
		b.Leaving(&c.state)
		c.left = true
	})
}

func (c *conn) end() {
	if c.d.conn == c {
		c.d.conn = nil
	}
	c.conns = slices.DeleteFunc(c.conns, func(other *conn) bool { return other == c })
	c.do(func(b *Broker) { b.Gone(&c.state, Disconnect{Expiry: Forever}) })
}

// cut ends the connection. In a cluster, its server may not notice.
func (d *device) cut() {
	if c := d.conn; c != nil {
		d.w.note("%d: cut", d.id)
		d.conn = nil
		if !d.w.js.replicated || d.w.random.IntN(2) == 0 {
			c.leave()
		}
	}
}

// post passes an event of the present connection to its broker.
func (d *device) post(event func(*Broker, *Conn)) {
	c := d.conn
	c.do(func(b *Broker) { event(b, &c.state) })
}

func (d *device) job(answer mqtt.Type, id uint16) *Job {
	d.conn.jobs++
	return &Job{Conn: &d.conn.state, Answer: answer, ID: id}
}

func (d *device) act(publishing bool) {
	w, c := d.w, d.conn
	switch {
	case c == nil:
		c = &conn{server: w.servers[w.random.IntN(len(w.servers))], d: d, inFlight: map[uint16]bool{}}
		c.state = Conn{Peer: c, ClientID: fmt.Sprint(d.id), Version: d.version, Expiry: Forever, ReceiveMax: uint16(w.random.IntN(6))}
		w.note("%d: connects to %s", d.id, c.name)
		d.conn, c.conns = c, append(c.conns, c)
		d.post((*Broker).Connect)
	case c.closed:
		c.end()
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
	d.post(func(b *Broker, bc *Conn) { b.Ready(bc, nil) })
	if !d.subscribed {
		j := d.job(mqtt.SubAck, 1)
		c.do(func(b *Broker) { b.Subscribe(j, []Change{{Filter: "+", QoS: 2}}) })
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
		d.conn.do(func(b *Broker) { b.Answer(j) })
		return
	}
	d.conn.ids.Add(j.ID)
	j.QoS, j.Message = d.qos, message.Message{Subject: []byte(strconv.Itoa(d.id)), Payload: []byte(strconv.Itoa(n))}
	d.conn.do(func(b *Broker) { b.Publish(j) })
}

func (d *device) release(n int) {
	d.open[n] = true
	d.conn.ids.Remove(uint16(n + 1))
	j := d.job(mqtt.PubComp, uint16(n+1))
	d.conn.do(func(b *Broker) { b.Release(j) })
}

func (d *device) ack(t mqtt.Type, id uint16) {
	if t != mqtt.PubRec {
		delete(d.conn.inFlight, id)
	}
	d.post(func(b *Broker, c *Conn) { b.Acknowledge(c, t, id, mqtt.Success) })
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
	c.inFlight[p.ID] = true
	if c.state.ReceiveMax > 0 && len(c.inFlight) > int(c.state.ReceiveMax) {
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
	return !slices.ContainsFunc(w.servers, func(s *server) bool { return s.jobs != 0 }) &&
		!slices.ContainsFunc(queues.messages, func(m fakeMessage) bool { return string(m.Subject[len(m.Subject)-2:]) == queueToken })
}

func simulate(t *testing.T, seed uint64, servers int) {
	w := &world{t: t, random: rand.New(rand.NewPCG(seed, 0)), now: Time{1, 1e12}, settings: Settings{
		APIPrefix: "$JS.API.", Linked: seed%2 == 0, Timeout: time.Hour, AckWait: time.Duration(1+seed%3*20) * time.Second, MaxAckPending: 8,
	}}
	w.settings.Members = func() int { return servers }
	w.js.send, w.js.replicated = w.send, servers > 1
	w.js.crash()
	if servers > 1 {
		w.settings.Linked, w.settings.Local, w.settings.Replicated, w.settings.Timeout = true, true, true, time.Duration(1+seed%2*4)*time.Second
	}
	for id := range 3 {
		w.devices = append(w.devices, &device{
			w: w, id: id, qos: uint8(2 - id%2), version: mqtt.V311 + mqtt.Version(w.random.IntN(2)),
			open: map[int]bool{}, held: map[uint16]bool{}, received: make([]int, 3),
		})
	}
	for i := range servers {
		w.servers = append(w.servers, &server{world: w, name: fmt.Sprint("n", i)})
		w.servers[i].restart()
	}
	for range 6000 * servers {
		w.act(true)
	}
	for n := 0; !w.complete(); n++ {
		w.act(false)
		if n == 200_000 {
			w.fail("messages are lost, or stay in the stream")
		}
	}
}

// TestSimulation runs devices through crashes, cut connections and lost pushes; on three servers also through
// elections, slow links and takeovers. Messages arrive in order: those of QoS 1 at least once, and those of QoS 2 exactly once
// (I1, I3 to I8). SEED repeats one run.
func TestSimulation(t *testing.T) {
	first, runs := uint64(1), uint64(50)
	if os.Getenv("SOAK") != "" {
		runs = 3000
	}
	if seed, err := strconv.ParseUint(os.Getenv("SEED"), 10, 64); err == nil {
		first, runs = seed, 1
	}
	for seed := first; seed < first+runs && !t.Failed(); seed++ {
		t.Run(fmt.Sprint("SEED=", seed), func(t *testing.T) {
			simulate(t, seed, 1)
			if seed-first <= runs/4 {
				simulate(t, seed, 3)
			}
		})
	}
}

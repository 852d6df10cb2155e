package load

import (
	"fmt"
	"slices"
	"time"

	"peregrine/codec"
	"peregrine/internal/testworld/sim/node"
	"peregrine/internal/testworld/sim/virtual"
	"peregrine/jetstream/api"
)

// consumer is a durable consumer of a feed, with what its clients have acknowledged.
type consumer struct {
	*feed
	config   api.ConsumerConfig
	asset    asset
	filter   []int // subjects; nil: all
	workers  int
	orphaned bool // a session in a cluster has ended with an open pull request

	settled   map[*message]bool  // a client has sent an acknowledgement
	confirmed map[*message]int64 // time of the server's confirmation
	confirmer map[int64]int      // by the time of a confirmation: its server. A former leader may release an old delivery late
	firstSent map[*message]int64 // time of the first delivery that a worker has seen
	floors    []floor            // with AckAll: confirmations, ascending
	highest   uint64             // with AckAll: highest sequence that a client has acknowledged
	finished  int64              // time of an answer that showed that nothing is left
}

// floor is the confirmation that all messages up to seq are acknowledged. It does not cover a message that had reached no worker,
// because it was taken back from one that has left, or was still waiting for an event loop.
type floor struct {
	seq     uint64
	ackedAt int64 // when the worker has sent the acknowledgement
	at      int64
}

func newConsumer(f *feed, r virtual.Random, name string, filter ...int) *consumer {
	k := &consumer{
		feed: f, filter: filter, workers: 1, asset: asset{path: f.name + "." + name, storage: f.storage},
		config:  api.ConsumerConfig{Durable: name, AckPolicy: api.AckExplicit, AckWait: r.Duration(200*time.Millisecond, 3*time.Second)},
		settled: map[*message]bool{}, confirmed: map[*message]int64{}, confirmer: map[int64]int{}, firstSent: map[*message]int64{},
	}
	for _, subject := range filter {
		k.config.FilterSubjects = append(k.config.FilterSubjects, subjectOf(f.name, subject))
	}
	if f.config.Retention != api.RetentionWorkQueue && r.Percent(20) {
		k.config.AckPolicy = api.AckAll
	}
	switch {
	case r.Percent(35):
		k.config.DeliverSubject = "push." + k.asset.path
		k.config.FlowControl = true
		k.config.Heartbeat = 2 * time.Second
	case r.Percent(30):
		k.workers = 2
	}
	return k
}

// ensure creates the consumer, or updates its limit.
func (k *consumer) ensure(c *client) error {
	cfg := k.config
	cfg.MaxAckPending = virtual.Pick(c.random, 20, 100, 1000)
	return c.ensure(&k.asset, "CONSUMER", &api.CreateConsumerRequest{Stream: k.name, Config: cfg})
}

func (k *consumer) start() {
	for i := range k.workers {
		name := fmt.Sprintf("%s worker %d", k.asset.path, i)
		k.s.Spawn(name, func() {
			c := k.newClient(name, true)
			c.run(func() error {
				w := &worker{consumer: k, c: c, seen: map[delivery]bool{}, redirected: map[string]bool{}, asked: map[string]sentAck{}}
				return w.session()
			})
		})
	}
}

// worker is the session of a client that takes and acknowledges messages. It never acknowledges a
// delivery of an earlier session, whose sequence may have another message by now.
type worker struct {
	*consumer
	c          *client
	pull       string // reply subject of the last pull request
	wanted     int    // messages that this request may still bring
	lastNew    uint64 // sequence of the last first delivery
	lastNumber uint64 // consumer sequence of that delivery
	lastAt     int64  // time of that delivery
	lastFrom   int    // server of that delivery
	seen       map[delivery]bool
	redirected map[string]bool    // reply subjects of the requests that got "Leadership Change"
	asked      map[string]sentAck // by the subject on which the confirmation comes
}

type delivery struct {
	message *message
	seq     uint64
}

// sentAck is an acknowledgement that waits for its confirmation.
type sentAck struct {
	delivery
	at int64
}

func (w *worker) session() error {
	c := w.c
	if err := c.ensure(w.stream, "STREAM", &w.feed.config); err != nil {
		return err
	}
	if err := w.ensure(c); err != nil {
		return err
	}
	if w.config.IsPush() {
		c.conn.Subscribe(w.config.DeliverSubject)
	}
	for !w.drained {
		if !w.config.IsPush() && w.wanted == 0 {
			w.wanted = virtual.Pick(c.random, 1, 5, 30, 100)
			w.pull = c.send(api.Prefix+".CONSUMER.MSG.NEXT."+w.asset.path, nil, fmt.Appendf(nil, `{"batch":%d,"expires":3000000000}`, w.wanted))
		}
		m, err := c.next()
		if err == nil {
			err = w.handle(m)
		}
		if err != nil {
			w.orphaned = w.orphaned || (w.wanted > 0 && w.clustered())
			return err
		}
	}
	return nil
}

// concurrent reports whether two pull requests may have been open at once. The leader serves the request of an ended session
// until it hears that the subscriber has gone.
func (k *consumer) concurrent() bool { return k.workers > 1 || k.orphaned }

func (w *worker) handle(m node.Message) error {
	c := w.c
	switch code := status(m); {
	case code == 100:
		if stalled := codec.HeaderGet(m.Header, "Nats-Consumer-Stalled"); len(stalled) > 0 {
			m.Reply = string(stalled)
		}
		if m.Reply != "" {
			c.conn.Publish(node.Message{To: m.Reply})
		}
	case code == 408 && m.To == w.pull:
		w.wanted = 0
	case code == 408 && w.redirected[m.To]: // the old leader has refused a request that its successor has accepted
	case code == 409 && string(statusText(m)) == "Leadership Change": // the next leader may repeat it for an earlier request
		if m.To == w.pull {
			w.wanted = 0
			w.redirected[m.To] = true
		}
	case code == 409 && string(statusText(m)) == "Server Shutdown":
		return node.ErrClosed
	case code != 0:
		return c.statusError(m)
	case m.Reply != "":
		if !w.redirected[m.To] { // the successor may serve a request that the old leader has refused
			w.wanted--
		}
		w.answer(m.Reply, w.delivered(m))
	default:
		w.confirmer[m.Sent] = m.From
		w.confirm(w.asked[m.To], m.Sent)
		delete(w.asked, m.To)
	}
	return nil
}

func statusText(m node.Message) []byte {
	_, text := codec.HeaderStatus(m.Header)
	return text
}

// delivered checks a delivery.
func (w *worker) delivered(m node.Message) delivery {
	c := w.c
	ack, ok := api.ParseAck([]byte(m.Reply))
	if !ok {
		c.fail(virtual.Altered, "a delivery has the reply subject %q", m.Reply)
	}
	d := delivery{w.shown(c, w.name, c.storedOf(ack.StreamSeq, m.Subject, m.Payload, m.Sent)), ack.StreamSeq}
	if !w.matches(d.message) {
		c.fail(virtual.Altered, "%v does not match the filter", d.message)
	}
	if _, seen := w.firstSent[d.message]; !seen {
		w.firstSent[d.message] = m.Dispatched
	}
	if at := w.confirmation(d); at != 0 && at < m.Sent && !(m.Late && m.From != w.confirmer[at]) {
		c.fail(virtual.Forgotten, "%v is delivered again, but its acknowledgement was confirmed at %v", d.message, virtual.Elapsed(at))
	}
	w.checkOrder(d, &ack, m)
	w.seen[d] = true
	if w.config.IsPush() {
		w.s.Count("push delivery")
	} else {
		w.s.Count("pull delivery")
	}
	return d
}

// checkOrder checks that first deliveries come in the order of the stream.
func (w *worker) checkOrder(d delivery, ack *api.Ack, m node.Message) {
	switch {
	case ack.Deliveries > 1:
		w.s.Count("redelivery")
	case m.From != w.lastFrom || w.lastForgotten(m.Sent): // the deliveries of two leaders take different ways
		w.lastNew = d.seq
		w.lastFrom = m.From
		w.lastAt = m.Sent
		w.lastNumber = ack.ConsumerSeq
	case w.concurrent() && d.seq < w.lastNew && ack.ConsumerSeq < w.lastNumber && !w.seen[d]:
		w.s.Count("delivery taken back from another worker") // it keeps its consumer sequence
	case d.seq <= w.lastNew:
		w.c.fail(virtual.Disorder, "%v is first delivered after sequence %d", d.message, w.lastNew)
	default:
		w.lastNew = d.seq
		w.lastAt = m.Sent
		w.lastNumber = ack.ConsumerSeq
	}
}

// lastForgotten reports whether a restart before a time may have removed the record of the last first delivery. An unreplicated
// consumer keeps delivering after its disk has failed, and a worker on another server stays connected during the restart.
func (w *worker) lastForgotten(at int64) bool {
	unrecorded := w.storage.Replicas == 1 && w.servers.Failing(w.lastAt)
	restarted := !w.servers.Failing(at)
	return !w.servers.Kept(w.lastAt, w.storage) || (unrecorded && restarted)
}

func (k *consumer) matches(m *message) bool {
	return k.filter == nil || slices.Contains(k.filter, m.subject)
}

// confirmation returns the time of the first confirmation that covers a message and holds, or 0.
func (k *consumer) confirmation(d delivery) int64 {
	if at := k.confirmed[d.message]; k.servers.Kept(at, k.storage) {
		return at
	}
	for _, f := range k.floors {
		unsent := k.concurrent() && k.firstSent[d.message] > f.ackedAt
		if f.seq >= d.seq && !unsent && k.servers.Kept(f.at, k.storage) {
			return f.at
		}
	}
	return 0
}

// answer acknowledges a delivery, refuses it or lets it time out.
func (w *worker) answer(to string, d delivery) {
	c := w.c
	verb := "+ACK"
	confirm := true
	switch n := c.random.IntN(100); {
	case w.calm:
	case n < 3:
		return
	case n < 6:
		c.conn.Publish(node.Message{To: to, Payload: []byte(virtual.Pick(c.random, "-NAK", `-NAK {"delay":300000000}`, "+WPI"))})
		return
	case n < 9:
		verb = "+TERM"
	case n < 50:
		confirm = false
	}
	w.settled[d.message] = true
	if w.config.AckPolicy == api.AckAll {
		w.highest = max(w.highest, d.seq)
	}
	if confirm {
		w.asked[c.send(to, nil, []byte(verb))] = sentAck{d, w.s.Now()}
	} else {
		c.conn.Publish(node.Message{To: to, Payload: []byte(verb)})
	}
}

// confirm notes the server's confirmation of an acknowledgement.
func (w *worker) confirm(ack sentAck, at int64) {
	d := ack.delivery
	if d.message == nil {
		w.c.fail(virtual.Twice, "a confirmation comes that nobody has asked for")
	}
	w.s.Count("confirmed acknowledgement")
	switch {
	case w.confirmation(d) != 0:
	case w.config.AckPolicy == api.AckAll:
		w.floors = append(w.floors, floor{seq: d.seq, ackedAt: ack.at, at: at})
	default:
		w.confirmed[d.message] = at
	}
}

// unfinished describes the work that the consumer has left, or returns "".
func (k *consumer) unfinished(c *client) (string, error) {
	var r api.ConsumerInfoResponse
	at, err := c.call("CONSUMER.INFO."+k.asset.path, nil, &r)
	if err != nil {
		return "", err
	}
	if r.NumPending > 0 || r.NumAckPending > 0 {
		return fmt.Sprintf("%s has %d messages to deliver and %d without an acknowledgement (delivered %d, floor %d)",
			k.asset.path, r.NumPending, r.NumAckPending, r.Delivered.Stream, r.AckFloor.Stream), nil
	}
	if k.finished == 0 {
		k.finished = at
	}
	return "", nil
}

// verify checks that the consumer is still finished, and that its clients have seen every message.
func (k *consumer) verify(c *client) error {
	text, err := k.unfinished(c)
	if text != "" && k.servers.Kept(k.finished, k.storage) {
		c.fail(virtual.Forgotten, "%s, but was finished at %v", text, virtual.Elapsed(k.finished))
	}
	for _, m := range k.messages {
		covered := k.config.AckPolicy == api.AckAll && m.seq <= k.highest
		if k.matches(m) && k.due(m, k.finished, k.s.Now()) && m.expires == 0 && !k.settled[m] && !covered {
			c.fail(virtual.Skipped, "%s is finished, but no client has acknowledged %v", k.asset.path, m)
		}
	}
	return err
}

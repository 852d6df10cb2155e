package mqtt

import (
	"bytes"
	"math/rand/v2"

	"peregrine/codec/mqtt"
	"peregrine/internal/base/logging"
	"peregrine/internal/delivery"
	"peregrine/internal/protocols/mqtt/broker"
	"peregrine/internal/protocols/mqtt/message"
	"peregrine/internal/protocols/mqtt/topic"
	"peregrine/loop"
)

// host is a runner as its broker sees it. It implements broker.Host.
type host struct {
	*runner
	logging.NoticeLog
}

// output collects what a step sends.
type output struct {
	batch  *batch // nil: the step has published nothing
	spare  []*batch
	mapped []byte
	will   bool            // batch may have a will
	origin delivery.Origin // names the account whose counters get the messages to clients

	// A large payload is copied once for all of its receivers.
	payload []byte
	shared  *loop.Shared
}

// batch holds the messages that one step publishes.
type batch struct {
	delivery.Batch
	requests  []uint64 // for each message
	delivered func()
}

// Limits of the batches that a runner keeps for later steps.
const (
	spareBatches  = 4
	spareMessages = 4 << 10
)

func (h host) Publish(m *message.Message, request uint64) { h.publish(m, request, false) }

func (h host) Attempt(m *message.Message, request uint64) { h.publish(m, request, true) }

func (h host) publish(m *message.Message, request uint64, retried bool) {
	o := &h.output
	subject := m.Subject
	// Mappings lead the API of a domain to this server, or the plain API to another domain.
	if ms := h.account.Mappings.Load(); ms != nil && bytes.HasPrefix(subject, []byte("$JS.")) {
		var changed bool
		if o.mapped, changed = ms.Map(o.mapped[:0], subject, "", nil); changed && len(o.mapped) > 0 {
			subject = o.mapped
		}
	}
	if o.batch == nil {
		o.batch = h.newBatch()
	}
	o.batch.Add(&delivery.Outgoing{
		Account: h.account, Subject: subject, Reply: m.Reply, Header: m.Header, Payload: m.Payload, Asks: true, Retried: retried,
	})
	o.batch.requests = append(o.batch.requests, request)
}

func (r *runner) newBatch() *batch {
	o := &r.output
	if n := len(o.spare); n > 0 {
		b := o.spare[n-1]
		o.spare = o.spare[:n-1]
		return b
	}
	b := new(batch)
	b.delivered = func() {
		for i, request := range b.requests {
			if request != 0 && !b.Reached(i) {
				r.mu.Lock()
				r.replies.items = append(r.replies.items, reply{unreached: request})
				r.unlockAndRing()
			}
		}
		b.Reset()
		if len(o.spare) < spareBatches && len(b.requests) <= spareMessages {
			b.requests = b.requests[:0]
			o.spare = append(o.spare, b)
		}
	}
	return b
}

// flush ends the output of a step.
func (r *runner) flush() {
	o := &r.output
	if b := o.batch; b != nil {
		o.batch = nil
		if !r.d.Deliver(&b.Batch, b.delivered) {
			b.Reset()
		}
	}
	if o.will {
		o.will = false
		r.d.Loop.PostTask(func() { r.drain(r.d) })
	}
	o.unshare()
	r.d.PublishTally(&o.origin)
}

// shareMin is the size in bytes from which receivers share a payload.
const shareMin = 4 << 10

// share returns a large payload in a buffer that queues can refer to.
func (o *output) share(payload []byte) ([]byte, *loop.Shared) {
	if len(payload) < shareMin {
		return payload, nil
	}
	if len(payload) != len(o.payload) || &payload[0] != &o.payload[0] {
		o.unshare()
		o.payload = payload
		o.shared = loop.NewShared(len(payload))
		copy(o.shared.Bytes(), payload)
	}
	return o.shared.Bytes()[:len(payload)], o.shared
}

func (o *output) unshare() {
	if o.shared != nil {
		o.shared.Release()
		o.payload = nil
		o.shared = nil
	}
}

func (h host) Listen(subject string) (stop func()) {
	return h.listen(delivery.Listen, subject, "", h.runner)
}

func (h host) Watch(subject, group string) (stop func()) {
	return h.listen(delivery.Follow, subject, group, picker{h.runner})
}

func (h host) Mark(subject, group string) (stop func()) {
	return h.listen(delivery.Listen, subject, group, marker{})
}

func (h host) Flush(done func()) {
	after := func() { h.run(func(*broker.Broker) { done() }) }
	if h.settings.Load().Linked {
		h.service.Flush(h.account, after)
	} else {
		after()
	}
}

// subscriber is delivery.Listen, or delivery.Follow for a receiver that also gets the messages of stream imports.
type subscriber func(acc *delivery.Account, subject, group string, r delivery.Receiver) (*delivery.Listener, error)

func (h host) listen(subscribe subscriber, subject, group string, r delivery.Receiver) (stop func()) {
	l, err := subscribe(h.account, subject, group, r)
	if err != nil {
		h.Errorf("MQTT in account %q: unable to subscribe to %q: %v", h.account.Name, subject, err)
		return func() {}
	}
	return l.Close
}

func (h host) Interested(subject []byte) bool { return delivery.Interested(h.account, subject) }

// Random does not use the source of the runner's loop, because broker.New calls it on the loop of the first client.
func (h host) Random() uint64 { return rand.Uint64() }

func (h host) Finished(j *broker.Job) {
	if j.Retains {
		h.retaining.Add(-1)
	}
	if j.Unstored != nil {
		h.receipts.countUnstored(j.Unstored.Error(), h.d.Loop.Now())
	}
	var c *Conn
	if j.Conn != nil {
		c = (*Conn)(j.Conn.Peer.(*peer))
	}
	if j.Answer == mqtt.SubAck {
		c.recent.countSubscribe(-1)
	}
	h.finished(c, j.Cost)
}

// picker receives the messages for the targets of a broker.
type picker struct{ *runner }

// Receive implements delivery.Receiver.
func (p picker) Receive(d *delivery.Dispatcher, m *delivery.Message, sub *delivery.Subscription) bool {
	if m.TraceOnly() || (message.MayHaveFencingToken(m.HeaderLen) && p.late(d, m)) {
		return false
	}
	qos := message.QoS(m.Header())
	return qos > 0 && wanted(m, sub) && !p.defers(d, m, sub) && p.pick(d, m, sub, qos)
}

// late reports whether m follows a newer value of its client, see broker.Broker.Late. It runs on the loop of d.
func (r *runner) late(d *delivery.Dispatcher, m *delivery.Message) bool {
	return r.broker.Late(m.Subject, m.Header(), d.Loop.Now())
}

// wanted reports whether an MQTT filter with the subject of sub gets m. Deliveries of JetStream consumers are left
// out, as in nats-server: the client has got the message when it was published.
func wanted(m *delivery.Message, sub *delivery.Subscription) bool {
	return !topic.Hides(sub.Subject, m.Subject) && !bytes.HasPrefix(m.Reply, []byte("$JS.ACK."))
}

// pick passes a message of QoS 1 or 2 to the target with the subject and the group of sub.
func (r *runner) pick(d *delivery.Dispatcher, m *delivery.Message, sub *delivery.Subscription, qos uint8) bool {
	pick := broker.Pick{Subject: sub.Subject, Group: sub.Queue}
	if j := r.arrivingJob(d, m); j != nil {
		if pick.Group != "" { // the broker finds the other targets itself
			j.Picks = append(j.Picks, pick)
		}
		return true
	}
	if !r.admits(m.From) {
		r.noteMissed(pick)
		return false
	}
	header, payload := m.Content()
	borrowed := message.Message{Subject: m.Subject, Reply: m.Reply, Header: header, Payload: payload}
	j := &broker.Job{Message: borrowed.Clone(), QoS: qos, Picks: []broker.Pick{pick}, Cost: jobCost + borrowed.Size()}
	r.cost.Add(int64(j.Cost))
	r.post(event{kind: publishEvent, job: j})
	r.throttle(d, m.From)
	return true
}

package delivery

import (
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"peregrine/account"
	"peregrine/codec"
	"peregrine/internal/seams/peers"
)

// gateBench is a server with a gate, and with routes that record their messages. Only the first loop uses it.
type gateBench struct {
	peers.Gate
	*house
	acc      *Account
	d        *Dispatcher
	outdated bool
	events   []string
}

func newGateBench(t *testing.T) *gateBench {
	h := newHouse(t)
	b := &gateBench{house: h, acc: h.accounts["A"], d: h.hub.Dispatchers()[0]}
	h.hub.SetGate(b)
	return b
}

func (b *gateBench) Alert() *atomic.Int32 { return new(atomic.Int32) }

func (b *gateBench) Answered(peers.LinkID, []byte) bool {
	b.events = append(b.events, "gate")
	return b.outdated
}

// want runs f on the loop, and compares the receivers that have got a message.
func (b *gateBench) want(t *testing.T, f func(), want ...string) {
	t.Helper()
	done := make(chan []string)
	b.d.Loop.PostTask(func() {
		b.events = nil
		f()
		done <- b.events
	})
	if got := recv(t, done); !slices.Equal(got, want) {
		t.Errorf("the receivers are %q, want %q", got, want)
	}
}

type namedReceiver struct {
	bench *gateBench
	name  string
	key   peers.IdempotencyKey // the last one
}

func (r *namedReceiver) Receive(_ *Dispatcher, m *Message, _ *Subscription) bool {
	r.bench.events = append(r.bench.events, r.name)
	if key := m.Ticket(); key != nil {
		r.key = *key
	}
	return true
}

type namedRoute struct {
	namedReceiver
	origin Origin
}

func (r *namedRoute) Link() *Origin     { return &r.origin }
func (r *namedRoute) Account() *Account { return r.bench.acc }

func (b *gateBench) route(name string) *namedRoute {
	b.connect("A")
	r := &namedRoute{namedReceiver: namedReceiver{bench: b, name: name}}
	r.origin.Dispatcher = b.d
	r.origin.Conn = b.newest.Load().Conn
	r.origin.Kind = account.Routes
	r.origin.Relays = true
	return r
}

func (b *gateBench) subscribe(subject, queue string, r Receiver) {
	_, remote := r.(linked)
	if err := b.acc.Interest.Insert(subject, queue, 0, 1, &Subscription{Via: r, Remote: remote, Queue: queue}); err != nil {
		b.t.Fatal(err)
	}
}

func (r *namedRoute) relay(subject, groups, content string) {
	f := &codec.Frame{Subject: []byte(subject), Payload: []byte(content), Size: len(content), HeaderLen: -1}
	if strings.HasPrefix(content, "NATS/") {
		f.HeaderLen = len(content)
	}
	r.bench.d.Relay(&r.origin, r.bench.acc, f, codec.Names(groups), nil, nil)
}

func TestGateSeesEachAnswerFirst(t *testing.T) {
	b := newGateBench(t)
	leader := b.route("leader")
	b.subscribe("inbox", "", &namedReceiver{bench: b, name: "client"})
	for _, answer := range []string{`{"stream":"S","seq":1}`, `{"error":{"code":429}}`, "NATS/1.0 503\r\n\r\n"} {
		for _, groups := range []string{"", "audit"} {
			arrive := func() { leader.relay("inbox", groups, answer) }
			b.outdated = false
			b.want(t, arrive, "gate", "client")
			b.outdated = true
			b.want(t, arrive, "gate")
		}
	}
}

func TestRefusalTakesOnlyTheRouteOfItsPublish(t *testing.T) {
	b := newGateBench(t)
	producer := b.route("producer")
	stream := &namedReceiver{bench: b, name: "stream"}
	b.subscribe("s", "", stream)
	var mark marking
	mark.set(markIdempotent, peers.IdempotencyKey{Origin: 1, Number: 1})
	b.want(t, func() { producer.relay("s", mark.name, "") }, "stream")

	refuse := func() {
		var batch Batch
		batch.Add(&Outgoing{Account: b.acc, To: BehindRoute(b.acc, stream.key.Route), Subject: []byte("inbox")})
		batch.deliverNext(b.d, 1)
	}
	for _, queue := range []string{"", "readers"} {
		b.subscribe("inbox", queue, b.route("other"))
		b.subscribe("inbox", queue, &namedReceiver{bench: b, name: "local"})
	}
	b.want(t, refuse)
	b.subscribe("inbox", "readers", producer)
	b.want(t, refuse, "producer")
	b.subscribe("inbox", "", producer)
	b.want(t, refuse, "producer", "producer")
}

func TestReplayThatNeedsALocalReply(t *testing.T) {
	b := newGateBench(t)
	b.subscribe("s.*", "", b.route("leader"))
	b.subscribe("inbox", "", b.route("reader"))
	b.subscribe("inbox", "readers", &namedReceiver{bench: b})
	p := peers.Publish{Place: b.acc, Subject: []byte("s.a"), Reply: []byte("inbox")}
	replay := func() { b.hub.gate.Load().on(b.d).Replay(&p, "s.*") }
	b.want(t, replay, "leader")
	p.NeedsLocalReply = true
	b.want(t, replay)
	b.subscribe("inbox", "", &namedReceiver{bench: b})
	b.want(t, replay, "leader")
}

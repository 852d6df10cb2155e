package mqtt

import (
	"bytes"
	"fmt"
	"strings"
	"time"

	"peregrine/codec/mqtt"
	"peregrine/internal/protocols/mqtt/broker"
	"peregrine/internal/protocols/mqtt/message"
	"peregrine/internal/testworld/sim/node"
	"peregrine/internal/testworld/sim/virtual"
)

// server runs the broker of one process. It implements broker.Host.
type server struct {
	*node.Resident
	run      *Run
	name     string
	broker   *broker.Broker
	settings broker.Settings

	events  []func() // wait in the inbox
	taken   []func() // the broker knows that these have arrived
	replies []node.Message
	rung    bool
	due     int64 // of the timer; 0: none

	publishing bool // a connection is publishing, so the broker gets the message from it
	retaining  int

	askedAt, answeredAt int64 // of the broker's last request, and of the last answer to any
}

func newServer(r *Run, n *node.Node) *server {
	clustered := r.replicas > 1
	s := &server{Resident: n.Reside(), run: r, name: n.Name(), settings: broker.Settings{
		Account: "A", ServerName: n.Name(), APIPrefix: "$JS.API.", Linked: clustered, Local: true, Replicated: clustered, Replicas: r.replicas,
		Timeout: 5 * time.Second, AckWait: 30 * time.Second, MaxAckPending: 8,
	}}
	s.broker = broker.New(s, &s.settings)
	s.Await = func(done func()) {
		if s.retaining == 0 {
			done()
			return
		}
		s.post(func() { s.broker.AwaitRetained(done) })
	}
	s.post(s.broker.Recover)
	return s
}

func (s *server) post(event func()) {
	s.events = append(s.events, event)
	s.ring()
}

func (s *server) ring() {
	if !s.rung {
		s.rung = true
		s.After(0, s.step)
	}
}

func (s *server) now() int64 { return int64(virtual.Elapsed(s.run.s.Now())) + 1 }

func (s *server) unixMillis() int64 { return s.Wall() / int64(time.Millisecond) }

// step runs the broker as a home does.
func (s *server) step() {
	b := s.broker
	replies := s.replies
	s.rung = false
	s.replies = nil
	b.Begin(broker.Time{Nanos: s.now(), UnixMillis: s.unixMillis()}, &s.settings)
	for refilled := false; b.Proceed(); {
		if len(s.taken) == 0 && !refilled {
			s.taken = s.events
			s.events = nil
			refilled = true
			b.Arrived()
		}
		if len(s.taken) == 0 {
			break
		}
		event := s.taken[0]
		s.taken = s.taken[1:]
		event()
	}
	waited := !b.Proceed()
	for _, m := range replies {
		if strings.HasPrefix(m.To, "$MQTT.JSA.") && !isUnavailable(m) {
			s.answeredAt = s.now()
		}
		b.Receive(messageOf(m))
	}
	switch next := b.End(); {
	case (waited || len(s.taken) > 0) && !b.Waits():
		s.ring()
	case next != 0 && (s.due == 0 || next < s.due):
		s.due = next
		s.After(time.Duration(next-s.now()), func() {
			if s.due == next {
				s.due = 0
				s.ring()
			}
		})
	}
}

func messageOf(m node.Message) *message.Message {
	return &message.Message{Subject: []byte(m.To), Reply: []byte(m.Reply), Header: m.Header, Payload: m.Payload}
}

func nodeMessage(m *message.Message) node.Message {
	return node.Message{To: string(m.Subject), Reply: string(m.Reply), Header: bytes.Clone(m.Header), Payload: bytes.Clone(m.Payload)}
}

func (s *server) Publish(m *message.Message, request uint64) { s.send(nodeMessage(m), request) }

func (s *server) Attempt(m *message.Message, request uint64) {
	retried := nodeMessage(m)
	retried.Retried = true
	s.send(retried, request)
}

func (s *server) send(m node.Message, request uint64) {
	if request != 0 {
		s.askedAt = s.now()
	}
	s.Resident.Publish(m)
}

// isUnavailable reports whether a reply only says that JetStream cannot be reached. A server that is cut off sends these itself.
func isUnavailable(m node.Message) bool {
	return bytes.HasPrefix(m.Header, []byte("NATS/1.0 503")) || bytes.Contains(m.Payload, []byte(`"err_code":10008`))
}

// unanswered reports whether JetStream has left the broker without any answer for nearly a timeout. The request that
// times out may have left just before the last answer to another one.
func (s *server) unanswered() bool {
	return s.askedAt >= s.answeredAt && s.now()-s.answeredAt >= int64(s.settings.Timeout)/10*9
}

func (s *server) Listen(subject string) func() {
	return s.Subscribe(subject, func(m node.Message) {
		s.replies = append(s.replies, m)
		s.ring()
	})
}

func (s *server) Watch(subject, _ string) func() {
	return s.Subscribe(subject, func(m node.Message) {
		if s.broker.Late([]byte(m.To), m.Header, s.now()) {
			return
		}
		if qos := message.QoS(m.Header); qos > 0 && !s.publishing {
			j := &broker.Job{Message: *messageOf(m), QoS: qos, Picks: []broker.Pick{{Subject: subject}}}
			s.post(func() { s.broker.Publish(j) })
		}
	})
}

func (s *server) Flush(done func()) {
	after := func() { s.post(done) }
	if s.settings.Linked {
		s.Resident.Flush(after)
	} else {
		after()
	}
}

func (s *server) WillMessage(w *broker.Will, kept string) (message.Message, bool) {
	s.run.s.Count("will of another process")
	s.run.onWill(w, s)
	return s.compose(&mqtt.Packet{Topic: []byte(w.Subject), Payload: w.Payload, QoS: w.QoS, Retain: w.Retain}, kept), true
}

// DeliverWill has no shares, because a simulated run has one account and no capturing stream.
func (s *server) DeliverWill(j *broker.Job) bool {
	s.Publish(&j.Message, 0)
	return false
}

// compose returns the message for a PUBLISH. The clients use topics that are their own subjects, except for the separator.
func (s *server) compose(p *mqtt.Packet, kept string) message.Message {
	m := message.Message{Subject: subjectOf(p.Topic), Header: message.AppendHeader(nil, p, kept, s.unixMillis), Payload: p.Payload}
	if kept != "" {
		message.Seal(m.Header, m.Subject)
	}
	return m
}

func subjectOf(topic []byte) []byte { return bytes.ReplaceAll(topic, []byte("/"), []byte(".")) }

func (s *server) Finished(j *broker.Job) {
	if j.Retains {
		s.retaining--
	}
}

func (s *server) Mark(_, _ string) func()          { return func() {} }
func (s *server) Interested(subject []byte) bool   { return s.Listening(string(subject)) }
func (s *server) Random() uint64                   { return s.run.random.Uint64() }
func (s *server) Noticef(format string, a ...any)  { s.log(format, a) }
func (s *server) Warnf(format string, args ...any) { s.log(format, args) }

// Errorf fails the run unless a fault explains the error.
func (s *server) Errorf(format string, args ...any) {
	s.log(format, args)
	if strings.Contains(fmt.Sprint(args...), "insufficient resources") {
		for _, f := range s.run.onRefusal {
			f()
		}
	}
	if now := s.run.s.Now(); !s.run.troubled(now-2*int64(s.settings.Timeout), now) {
		s.run.s.Fail(virtual.Refused, s.name+": "+format, args...)
	}
}

func (s *server) log(format string, args []any) {
	if s.run.s.Recording() {
		s.run.s.Record(s.name+" mqtt", fmt.Sprintf(format, args...))
	}
}

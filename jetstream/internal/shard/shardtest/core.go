package shardtest

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"

	"peregrine/internal/base/tracking"
	"peregrine/jetstream/api"
	"peregrine/jetstream/internal/base/port"
	"peregrine/sublist"
)

// Message is a message that the server has sent.
type Message struct {
	Reply, Header, Payload string
	Loop                   int
}

// summary returns the form of a message in an effect:
//
//	409 Leadership Change   a status
//	error 10059             a refusal of the API or of a stream
//	ack 1, duplicate 1      the answer to a publish
//	message 1 value         the answer to STREAM.MSG.GET
//	ok                      another answer of the API
//	value                   any other payload, up to 40 characters
func (m Message) summary() string {
	line, _, _ := strings.Cut(m.Header, "\r\n")
	if status, ok := strings.CutPrefix(line, "NATS/1.0 "); ok {
		return status
	}
	var answer struct {
		Type, Stream string
		Seq          uint64
		Duplicate    bool
		Message      *api.StoredMsg
		Error        *struct {
			Code int `json:"err_code"`
		}
	}
	_ = json.Unmarshal([]byte(m.Payload), &answer) // other payloads leave it empty
	switch {
	case answer.Error != nil:
		return fmt.Sprint("error ", answer.Error.Code)
	case answer.Message != nil:
		return fmt.Sprintf("message %d %s", answer.Message.Sequence, answer.Message.Data)
	case answer.Type != "":
		return "ok"
	case answer.Duplicate:
		return fmt.Sprint("duplicate ", answer.Seq)
	case answer.Stream != "":
		return fmt.Sprint("ack ", answer.Seq)
	}
	return fmt.Sprintf("%.40s", cmp.Or(m.Payload, "empty"))
}

// core implements port.Core.
type core struct {
	port.CoreDefaults
	*Shard
}

func (c core) Loops() int        { return 2 }
func (c core) TracksDeliveries() {}
func (c core) Room()             { c.Record("room") }
func (c core) Batch() port.Batch { return &batch{shard: c.Shard} }

type batch struct {
	shard      *Shard
	to         []string
	messages   []Message
	trackers   []*tracking.Tracker
	namespaces []port.Namespace
}

func (b *batch) Add(m port.Outgoing) {
	b.to = append(b.to, string(m.To))
	b.messages = append(b.messages, Message{Reply: string(m.Reply), Header: string(m.Header), Payload: string(m.Payload)})
	b.trackers = append(b.trackers, m.Tracker)
	b.namespaces = append(b.namespaces, m.Namespace)
}

func (b *batch) Answer(in port.Namespace, to, payload []byte) {
	b.Add(port.Outgoing{Namespace: in, To: to, Payload: payload})
}

func (b *batch) Send(loop int, done func()) {
	s := b.shard
	s.batches = append(s.batches, func() {
		for i, m := range b.messages {
			b.trackers[i].Deliver(func() bool {
				if b.trackers[i] != nil && !b.namespaces[i].Listening(b.to[i]) {
					return false
				}
				m.Loop = loop
				s.Last[b.to[i]] = m
				s.Record("%s: %s", b.to[i], m.summary())
				return true
			})
		}
		done()
	})
}

// Namespace implements port.Namespace. Each subject has a subscriber, unless it begins with $ or Subscribed says otherwise.
type Namespace struct {
	Subscribed map[string]bool

	name      string
	receivers map[string]port.Receiver // by pattern
}

// NewNamespace returns an account.
func NewNamespace(name string) *Namespace {
	return &Namespace{Subscribed: map[string]bool{}, name: name, receivers: map[string]port.Receiver{}}
}

func (p *Namespace) Name() string        { return p.name }
func (p *Namespace) Imports(string) bool { return false }

func (p *Namespace) Listening(subject string) bool {
	if subscribed, ok := p.Subscribed[subject]; ok {
		return subscribed
	}
	return !strings.HasPrefix(subject, "$")
}

func (p *Namespace) Join(pattern string, r port.Receiver) (leave func(), err error) {
	p.receivers[pattern] = r
	return func() { delete(p.receivers, pattern) }, nil
}

func (p *Namespace) Watch(subject, _ string, changed func(bool)) (stop func()) {
	changed(p.Listening(subject))
	return func() {}
}

// Deliver passes a message of a client to the first receiver that has joined its subject.
func (p *Namespace) Deliver(in *port.Incoming) port.Verdict {
	for _, pattern := range slices.Sorted(maps.Keys(p.receivers)) {
		if sublist.SubsetMatch(string(in.Subject), pattern) {
			return p.receivers[pattern].Take(in)
		}
	}
	return port.Passed
}

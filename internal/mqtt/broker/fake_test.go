package broker

import (
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"peregrine/codec"
	"peregrine/internal/mqtt/message"
	"peregrine/jetstream/api"
	"peregrine/sublist"
)

// fakeJetStream has as much of JetStream as a broker uses. Changes and their answers wait for sync. Direct gets
// are answered at once, so they also find messages that a crash removes.
type fakeJetStream struct {
	streams, onDisk map[string]fakeStream
	batch           []fakeMessage
	held            []message.Message // until sync
	send            func(message.Message)
}

type fakeStream struct {
	config   api.StreamConfig
	last     uint64
	messages []fakeMessage // never changed in place
}

type fakeMessage struct {
	seq uint64
	message.Message
}

func copyOf(streams map[string]fakeStream) map[string]fakeStream {
	c := map[string]fakeStream{}
	for name, s := range streams {
		s.messages = slices.Clip(s.messages)
		c[name] = s
	}
	return c
}

func (j *fakeJetStream) sync() {
	j.onDisk = copyOf(j.streams)
	for _, m := range j.held {
		j.send(m)
	}
	j.held = nil
}

func (j *fakeJetStream) crash() { j.streams, j.held, j.batch = copyOf(j.onDisk), nil, nil }

func (j *fakeJetStream) answer(m *message.Message, format string, args ...any) {
	if len(m.Reply) > 0 {
		j.held = append(j.held, message.Message{Subject: m.Reply, Payload: fmt.Appendf(nil, format, args...)})
	}
}

func (j *fakeJetStream) take(m message.Message) {
	endpoint, isAPI := strings.CutPrefix(string(m.Subject), "$JS.API.")
	name := endpoint[strings.LastIndexByte(endpoint, '.')+1:]
	s, exists := j.streams[name]
	switch {
	case !isAPI:
		j.store(m)
		return
	case endpoint == "INFO":
	case strings.HasPrefix(endpoint, "DIRECT.GET."):
		j.get(s, m)
		return
	case strings.HasPrefix(endpoint, "STREAM.CREATE."), strings.HasPrefix(endpoint, "STREAM.UPDATE."):
		_ = json.Unmarshal(m.Payload, &s.config)
		j.streams[name] = s
	case !exists:
		j.answer(&m, `{"error":{"code":404,"err_code":10059}}`)
		return
	case strings.HasPrefix(endpoint, "STREAM.PURGE."):
		var r api.StreamPurgeRequest
		_ = json.Unmarshal(m.Payload, &r)
		s.remove(r.Subject, r.Sequence)
		j.streams[name] = s
	}
	j.answer(&m, `{"config":%s,"state":{"last_seq":%d}}`, encoded(&s.config), s.last)
}

func (s *fakeStream) remove(filter string, below uint64) {
	s.messages = slices.DeleteFunc(slices.Clone(s.messages), func(m fakeMessage) bool {
		return (below == 0 || m.seq < below) && sublist.SubsetMatch(m.Subject, filter)
	})
}

func (s *fakeStream) lastOf(subject []byte) uint64 {
	for _, m := range slices.Backward(s.messages) {
		if string(m.Subject) == string(subject) {
			return m.seq
		}
	}
	return 0
}

func (j *fakeJetStream) store(m message.Message) {
	for name, s := range j.streams {
		if !sublist.SubsetMatch(m.Subject, s.config.Subjects[0]) {
			continue
		}
		all := []fakeMessage{{0, m}}
		if n := int(headerNumber(m.Header, "Nats-Batch-Sequence")); n > 0 {
			if n == 1 || n != len(j.batch)+1 || string(codec.HeaderGet(j.batch[0].Header, "Nats-Batch-Id")) != string(codec.HeaderGet(m.Header, "Nats-Batch-Id")) {
				j.batch = nil
			}
			if n != len(j.batch)+1 {
				j.answer(&m, `{"error":{"code":400,"err_code":10176}}`)
				return
			}
			if j.batch = append(j.batch, all...); codec.HeaderGet(m.Header, "Nats-Batch-Commit") == nil {
				return
			}
			all, j.batch = j.batch, nil
		}
		if want := codec.HeaderGet(m.Header, "Nats-Expected-Last-Subject-Sequence"); want != nil && leadingNumber(want) != s.lastOf(m.Subject) {
			j.answer(&m, `{"error":{"code":400,"err_code":10071,"description":"wrong last sequence: %d"}}`, s.lastOf(m.Subject))
			return
		}
		for _, one := range all {
			j.append(&s, one.Message)
		}
		j.streams[name] = s
		j.answer(&m, `{"stream":%q,"seq":%d}`, name, s.last)
	}
}

func (j *fakeJetStream) append(s *fakeStream, m message.Message) {
	// Other subjects use up sequences, so that packet ids meet again soon.
	if s.last++; s.config.AllowAtomic && m.Reply != nil && codec.HeaderGet(m.Header, "Nats-Batch-Id") == nil && s.last%7 == 0 {
		s.last += 0xffff - 5
	}
	if r := s.config.Republish; r != nil && sublist.SubsetMatch(m.Subject, r.Source) {
		subject := strings.Replace(r.Destination, "{{wildcard(1)}}", sublist.Token(string(m.Subject), 4), 1)
		header := api.AppendRepublished(nil, m.Header, &api.Origin{Subject: m.Subject, Seq: s.last}, s.lastOf(m.Subject), -1)
		j.held = append(j.held, message.Message{Subject: []byte(subject), Header: header, Payload: m.Payload})
	}
	if codec.HeaderGet(m.Header, "Nats-Rollup") != nil {
		s.remove(string(m.Subject), 0)
	}
	s.messages = append(s.messages, fakeMessage{s.last, m})
}

func (j *fakeJetStream) get(s fakeStream, m message.Message) {
	var r api.MsgGetRequest
	_ = json.Unmarshal(m.Payload, &r)
	sent, pending, last := 0, uint64(0), uint64(0)
	for _, found := range s.messages {
		if found.seq < r.Seq || r.NextFor != "" && !sublist.SubsetMatch(found.Subject, r.NextFor) || r.MultiLast != nil && !slices.Contains(r.MultiLast, string(found.Subject)) {
			continue
		}
		if r.Batch > 0 && sent == r.Batch {
			pending++
			continue
		}
		header := api.AppendDirectBatch(nil, found.Header, &api.Origin{Subject: found.Subject, Seq: found.seq}, 0, last)
		j.send(message.Message{Subject: m.Reply, Header: header, Payload: found.Payload})
		sent, last = sent+1, found.seq
	}
	end := api.AppendDirectEnd(nil, pending, last, 0)
	if sent == 0 {
		end = []byte(api.StatusMessageNotFound)
	}
	j.send(message.Message{Subject: m.Reply, Header: end})
}

func number(b []byte) int {
	n, _ := strconv.Atoi(string(b))
	return n
}

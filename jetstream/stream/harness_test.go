package stream

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"peregrine/jetstream/api"
	"peregrine/jetstream/store"
)

// harness publishes to one stream and reads what comes back as text.
type harness struct {
	t   *testing.T
	s   *Stream
	out Effects
	now int64
}

// begin makes a stream that takes everything but for what change says.
func begin(t *testing.T, change func(*api.StreamConfig)) *harness {
	t.Helper()
	c := &api.StreamConfig{
		Name: "S", Subjects: []string{">"}, MaxMsgs: -1, MaxBytes: -1, MaxMsgsPerSubject: -1, MaxMsgSize: -1, AllowRollup: true,
		DuplicateWindow: 2 * time.Minute,
	}
	if change != nil {
		change(c)
	}
	now := time.Date(2026, 12, 18, 12, 0, 0, 0, time.UTC).UnixNano()
	return &harness{t: t, s: newStream(t, c, now), now: now}
}

// block is a header block of lines.
func block(lines ...string) string {
	if len(lines) == 0 {
		return ""
	}
	return "NATS/1.0\r\n" + strings.Join(lines, "\r\n") + "\r\n\r\n"
}

// send publishes and returns all that the publisher gets, one frame behind the other.
func (h *harness) send(subject, reply, payload string, lines ...string) string {
	h.t.Helper()
	h.out.Reset()
	ack, form := h.s.Publish(&Message{
		Subject: []byte(subject), Reply: []byte(reply), Header: []byte(block(lines...)), Payload: []byte(payload),
	}, h.now, &h.out)
	var got []string
	for _, p := range h.out.Publishes {
		if string(p.Subject) == reply {
			got = append(got, string(p.Payload))
		}
	}
	switch form {
	case EmptyAck:
		got = append(got, "empty")
	case FullAck:
		ack.Stream = "S"
		got = append(got, strings.Replace(string(api.AppendPubAck(nil, &ack)), `"stream":"S",`, "", 1))
	}
	return strings.Join(got, " ")
}

// pub publishes and checks the ack: a text that it contains.
func (h *harness) pub(want, subject, payload string, lines ...string) {
	h.t.Helper()
	if got := h.send(subject, "", payload, lines...); !strings.Contains(got, want) {
		h.t.Errorf("publish %s %q %q: got %s, want %s", subject, payload, lines, got, want)
	}
}

// stored are all messages: sequence, subject, headers but for the first line, payload.
func (h *harness) stored() (all []string) {
	h.t.Helper()
	for next := store.Seq(0); ; {
		var m store.Message
		if err := h.s.messages.LoadNext(store.Filter{}, next, &m); err != nil {
			return all
		}
		header := strings.TrimSuffix(strings.TrimPrefix(string(m.Header), "NATS/1.0\r\n"), "\r\n\r\n")
		text := fmt.Sprintf("%d %s", m.Seq, m.Subject)
		for line := range strings.SplitSeq(header, "\r\n") {
			if line != "" {
				text += " [" + line + "]"
			}
		}
		all = append(all, strings.TrimSpace(text+" "+string(m.Payload)))
		next = m.Seq + 1
	}
}

// holds checks the messages of the stream.
func (h *harness) holds(want ...string) {
	h.t.Helper()
	if got := h.stored(); strings.Join(got, "\n") != strings.Join(want, "\n") {
		h.t.Errorf("stored:\n%s\nwant:\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
	}
}

// pass lets time go by in steps, with all that the engine and the shard do meanwhile.
func (h *harness) pass(d, step time.Duration) {
	h.t.Helper()
	for end := h.now + int64(d); h.now < end; {
		h.now = min(end, h.now+int64(step))
		if _, err := h.s.messages.Expire(h.now, 1000); err != nil {
			h.t.Fatal(err)
		}
		for more := true; more; {
			var err error
			if more, err = h.s.Tick(h.now, &h.out); err != nil {
				h.t.Fatal(err)
			}
		}
	}
}

// restart makes the stream anew from its messages.
func (h *harness) restart() {
	h.t.Helper()
	s, err := New(Options{Config: h.s.config, Messages: h.s.messages}, h.now)
	if err != nil {
		h.t.Fatal(err)
	}
	learn(h.t, s)
	h.s = s
}

package stream

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	"peregrine/jetstream/api"
	"peregrine/jetstream/store"
)

func TestPublishLimits(t *testing.T) {
	h := begin(t, nil)
	h.pub("message too large", "a", strings.Repeat("x", 32<<20))
	h.pub(`"seq":1`, "a", "next")
	h.pub("10097", "a", "", "X: "+strings.Repeat("x", 1<<16))
	h.s.options.Room = func(bytes, _ uint64) *api.Error {
		if bytes > 100 {
			return api.ErrAccountResourcesExceeded.Err()
		}
		return nil
	}
	h.pub("10002", "a", strings.Repeat("x", 100))
	h.pub(`"seq":2`, "a", strings.Repeat("x", 60))
}

// A status line is not stored, and nothing else is changed.
func TestHeaderIsKept(t *testing.T) {
	h := begin(t, nil)
	publish := func(header string) {
		t.Helper()
		if ack, _ := h.s.Publish(&Message{Subject: []byte("a"), Header: []byte(header)}, h.now, &h.out); ack.Error != nil {
			t.Fatal(ack.Error)
		}
	}
	publish("NATS/1.0 100 Text\r\nB: 2\r\nA:1\r\nB:  3 \r\n\r\n")
	publish("NATS/1.0 503\r\n\r\n")
	publish("NATS/1.0\r\nNats-Request-Info: {}\r\nX: y\r\n\r\n")
	h.holds("1 a [B: 2] [A:1] [B:  3 ]", "2 a", "3 a [X: y]")
}

func TestNoAck(t *testing.T) {
	h := begin(t, func(c *api.StreamConfig) { c.NoAck = true })
	if got := h.send("a", "", ""); got != "" {
		t.Error(got)
	}
	h = begin(t, nil)
	trial := func(want AckForm, lines ...string) {
		t.Helper()
		m := Message{Subject: []byte("a"), Header: []byte(block(lines...)), Trial: true}
		if _, got := h.s.Publish(&m, h.now, &h.out); got != want {
			t.Errorf("%q: form %d, want %d", lines, got, want)
		}
	}
	trial(NoAck)
	trial(FullAck, "Nats-Expected-Stream: T")
	h.holds()
	m := Message{Subject: []byte("a"), Header: []byte(block("Nats-Msg-Id: 1"))}
	h.s.Publish(&m, h.now, &h.out)
	trial(FullAck, "Nats-Msg-Id: 1")
	trial(NoAck, "Nats-Msg-Id: 2")
}

// The stream does not transform the subjects of its own delete markers.
func TestMarkerKeepsSubject(t *testing.T) {
	h := begin(t, func(c *api.StreamConfig) {
		c.SubjectTransform = &api.SubjectTransform{Destination: "in.>"}
		c.AllowMsgTTL, c.SubjectDeleteMarkerTTL = true, 5*time.Second
	})
	h.pub("", "a", "", "Nats-TTL: 1s")
	h.pass(6*time.Second, time.Second)
	h.holds("2 in.a [Nats-Marker-Reason: MaxAge] [Nats-TTL: 5s] [Nats-Rollup: sub]")
	h.pass(5*time.Second, time.Second)
	h.holds()
}

func TestRepublish(t *testing.T) {
	try := func(r api.Republish, want ...string) {
		t.Helper()
		h := begin(t, func(c *api.StreamConfig) { c.Republish = &r })
		var got []string
		for _, subject := range []string{"a.1", "b.1", "a.1"} {
			h.pub("", subject, "body", "X: 1")
			for _, p := range h.out.Publishes {
				got = append(got, fmt.Sprintf("%s %q %s", p.Subject, p.Header, p.Payload))
			}
		}
		if strings.Join(got, "\n") != strings.Join(want, "\n") {
			t.Errorf("%+v:\n%s\nwant\n%s", r, strings.Join(got, "\n"), strings.Join(want, "\n"))
		}
	}
	line := func(to string, seq, last int, more, body string) string {
		stamp := time.Date(2026, 12, 18, 12, 0, 0, seq-1, time.UTC).Format(time.RFC3339Nano)
		return to + fmt.Sprintf(` "NATS/1.0\r\nX: 1\r\nNats-Stream: S\r\nNats-Subject: a.1\r\nNats-Sequence: %d\r\n`+
			`Nats-Time-Stamp: %s\r\nNats-Last-Sequence: %d\r\n%s\r\n" %s`, seq, stamp, last, more, body)
	}
	try(api.Republish{Source: "a.*", Destination: "r.$1"}, line("r.1", 1, 0, "", "body"), line("r.1", 3, 1, "", "body"))
	try(api.Republish{Source: "a.*", Destination: "r.$1", HeadersOnly: true},
		line("r.1", 1, 0, `Nats-Msg-Size: 4\r\n`, ""), line("r.1", 3, 1, `Nats-Msg-Size: 4\r\n`, ""))
	try(api.Republish{Source: "a.*", Destination: "$JS.API.$1"})
}

func TestPurgeMovesTheStream(t *testing.T) {
	h := begin(t, nil)
	h.pub("", "a", "")
	purge := func(q api.StreamPurgeRequest, want uint64) {
		t.Helper()
		if n, err := h.s.Purge(&q, h.now, &h.out); err != nil || n != want {
			t.Errorf("%+v: %d, %v, want %d", q, n, err, want)
		}
	}
	purge(api.StreamPurgeRequest{Sequence: 1}, 0)
	purge(api.StreamPurgeRequest{Sequence: 1, Subject: "a"}, 0)
	purge(api.StreamPurgeRequest{Sequence: 1000}, 1)
	h.pub(`"seq":1000`, "a", "")
	if _, err := h.s.Purge(&api.StreamPurgeRequest{Sequence: 5, Keep: 1}, h.now, &h.out); err == nil || err.Code != api.ErrBadRequest {
		t.Error("seq and keep:", err)
	}
}

func TestDeleteErrors(t *testing.T) {
	h := begin(t, nil)
	for range 3 {
		h.pub("", "a", "")
	}
	remove := func(seq uint64, want string) {
		t.Helper()
		err := h.s.Delete(&api.MsgDeleteRequest{Seq: seq}, h.now, &h.out)
		if got := fmt.Sprint(err); (err == nil && want != "") || (err != nil && !strings.Contains(got, want)) {
			t.Errorf("delete %d: %v, want %s", seq, got, want)
		}
	}
	remove(2, "")
	remove(2, "sequence 2 not found")
	remove(9, "stream store EOF")
	remove(1, "")
	remove(1, "no message found")
}

func TestStateAndDetails(t *testing.T) {
	h := begin(t, nil)
	st, err := h.s.State()
	if err != nil || st.FirstSeq != 0 || !st.FirstTime.IsZero() || !st.LastTime.IsZero() {
		t.Errorf("fresh: %+v, %v", st, err)
	}
	for _, subject := range []string{"a", "b", "a", "c.x"} {
		h.pub("", subject, "")
	}
	h.s.Delete(&api.MsgDeleteRequest{Seq: 2}, h.now, &h.out)
	for _, hidden := range []bool{true, false} {
		if _, err := h.s.Add(&countingConsumer{messages: h.s.messages}, nil, hidden, h.now); err != nil {
			t.Fatal(err)
		}
	}
	if st, err = h.s.State(); err != nil || st.Msgs != 3 || st.LastSeq != 4 || st.NumDeleted != 1 || st.NumSubjects != 2 ||
		st.Consumers != 1 ||
		st.LastTime.UnixNano() != h.now+3 {
		t.Errorf("%+v, %v", st, err)
	}
	page := func(filter string, offset int, most int64, want string) {
		t.Helper()
		p := NewSubjectPage(&h.s.messages.Queries, &api.StreamInfoRequest{SubjectsFilter: filter, Offset: offset}, most)
		var st, got api.StreamState
		p.Reserve(&st)
		text, _ := json.Marshal(&st)
		if err := json.Unmarshal(p.Fill(text), &got); err != nil || fmt.Sprint(got.Subjects, p.Paged) != want {
			t.Errorf("%s from %d: %v %v, %v; want %s", filter, offset, got.Subjects, p.Paged, err, want)
		}
	}
	page(">", 0, 100, "map[a:2 c.x:1] {2 0 100000}")
	page("none", 0, 100, "map[] {0 0 0}")
	page(">", 1, 100, "map[c.x:1] {2 1 100000}")
	page(">", 2, 100, "map[] {2 2 100000}")
	page(">", 0, 10, "map[a:2] {2 0 1}")
	h.pub("", `c."\<`, "")
	page("c.*", 0, 100, `map[c."\<:1 c.x:1] {2 0 100000}`)
}

// Publishing does not allocate, with the headers that clients send most.
func TestPublishAllocations(t *testing.T) {
	h := begin(t, func(c *api.StreamConfig) {
		c.MaxMsgs, c.MaxMsgsPerSubject, c.Discard, c.DuplicateWindow = 10_000, 3, api.DiscardNew, 10*time.Millisecond
	})
	consumers := []*quietConsumer{{}, {}}
	h.s.Add(consumers[0], nil, false, h.now)
	h.s.Add(consumers[1], []string{"orders.*"}, false, h.now)
	id := []byte(block("Nats-Msg-Id: 000000000000", "Nats-Expected-Stream: S"))
	for name, header := range map[string][]byte{"plain": nil, "id": id} {
		m := Message{Subject: []byte("orders.1"), Header: header, Payload: make([]byte, 128)}
		n := 0
		if got := testing.AllocsPerRun(20_000, func() {
			n++
			h.now += 1000
			if header != nil {
				for i, rest := len("NATS/1.0\r\nNats-Msg-Id: "), n; rest > 0; i, rest = i+1, rest/10 {
					header[i] = '0' + byte(rest%10)
				}
			}
			if ack, _ := h.s.Publish(&m, h.now, &h.out); ack.Error != nil || ack.Duplicate {
				t.Fatal(ack)
			}
		}); got > 0 {
			t.Errorf("%s: %v allocations", name, got)
		}
	}
	if consumers[0].stored == 0 || consumers[0].stored != consumers[1].stored {
		t.Error(consumers[0].stored, consumers[1].stored)
	}
}

// quietConsumer counts what it is told and wants nothing old.
type quietConsumer struct{ stored int }

func (c *quietConsumer) Stored(store.Seq, int64)  { c.stored++ }
func (c *quietConsumer) Oldest() store.Seq        { return 1 << 62 }
func (c *quietConsumer) Removed(store.Seq, int64) {}
func (c *quietConsumer) Purged(int64)             {}
func (c *quietConsumer) Passed(store.Seq, int64)  {}
func (c *quietConsumer) Needs(store.Seq) bool     { return false }

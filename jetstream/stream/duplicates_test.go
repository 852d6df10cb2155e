package stream

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"peregrine/internal/formats/idlist"
	"peregrine/jetstream/api"
	"peregrine/jetstream/store"
)

// I8
func TestRetryIsADuplicateWhateverTheFirstAttemptHasChanged(t *testing.T) {
	f := func(name string, before, after func(*api.StreamConfig), lines ...string) {
		t.Run(name, func(t *testing.T) {
			h := begin(t, before)
			lines = append(lines, "Nats-Msg-Id: x")
			h.pub(`{"seq":1`, "a", "", lines...)
			if after != nil {
				c := *h.s.config
				after(&c)
				if err := h.s.Configure(&c, h.now, &h.out); err != nil {
					t.Fatal(err)
				}
			}
			h.pub(`{"seq":1,"duplicate": true}`, "a", "", lines...)
			h.pub(`"error"`, "a", "", append(lines, "Nats-Expected-Stream: OTHER")...)
		})
	}
	f("create", nil, nil, "Nats-Expected-Last-Subject-Sequence: 0")
	f("filter", nil, nil, "Nats-Expected-Last-Subject-Sequence: 0", "Nats-Expected-Last-Subject-Sequence-Subject: *")
	f("last sequence", nil, nil, "Nats-Expected-Last-Sequence: 0")
	f("full", func(c *api.StreamConfig) { c.MaxMsgs, c.Discard = 1, api.DiscardNew }, nil)
	f("counter", func(c *api.StreamConfig) { c.AllowMsgCounter = true }, nil, "Nats-Incr: +1")
	f("sealed", nil, func(c *api.StreamConfig) { c.Sealed = true })
	f("smaller", nil, func(c *api.StreamConfig) { c.MaxMsgSize = 1 })
}

func TestRetryOfAnAtomicBatch(t *testing.T) {
	h := begin(t, atomicStream)
	batch := func(want string, ids ...string) {
		t.Helper()
		for i, id := range ids {
			lines := []string{"Nats-Batch-Id: b", fmt.Sprint("Nats-Batch-Sequence: ", i+1), "Nats-Expected-Last-Subject-Sequence: 0"}
			if id != "" {
				lines = append(lines, "Nats-Msg-Id: "+id)
			}
			if i < len(ids)-1 {
				h.pub("empty", fmt.Sprint("k", i), "", lines...)
			} else {
				h.pub(want, fmt.Sprint("k", i), "", append(lines, commit)...)
			}
		}
	}
	batch(`{"seq":2,"batch":"b","count":2}`, "x", "y")
	batch(`{"seq":2,"duplicate": true,"batch":"b","count":2}`, "x", "y")
	batch("10201", "", "y")
	batch("10201", "x", "y", "z")
	batch("10201", "y")
	batch("10071", "v", "w")
}

// I8
func TestCopyIsDroppedOnlyIfTheStreamHasIt(t *testing.T) {
	headers := map[bool]string{
		true:  "Nats-Stream-Source: %s %d > > a",
		false: "Nats-Stream: %s\r\nNats-Sequence: %d\r\nNats-Time-Stamp: t\r\nNats-Last-Sequence: 0",
	}
	for sourced, format := range headers {
		h := begin(t, nil)
		copied := func(stored bool, origin string, seq int, subject, payload string) {
			t.Helper()
			header := block("Nats-Msg-Id: 1", fmt.Sprintf(format, origin, seq))
			m := &Message{Subject: []byte(subject), Header: []byte(header), Payload: []byte(payload), Sourced: sourced}
			if ack, _ := h.s.Publish(m, h.now, &h.out); ack.Error != nil || ack.Duplicate == stored {
				t.Errorf("%q: %+v", header, ack)
			}
		}
		copied(true, "A", 1, "a", "x")
		copied(false, "A", 1, "a", "x")
		copied(false, "B", 7, "a", "x")
		copied(true, "A", 2, "a", "x")
		copied(true, "B", 8, "a", "y")
		copied(true, "A", 3, "b", "y")
		h.pub(`{"seq":5}`, "b", "own", "Nats-Msg-Id: 1")
		h.pub("duplicate\": true", "b", "retry", "Nats-Msg-Id: 1")
		if _, err := h.s.Purge(&api.StreamPurgeRequest{}, h.now, &h.out); err != nil {
			t.Fatal(err)
		}
		copied(true, "B", 9, "b", "z")
		copied(false, "C", 1, "a", "x")
	}
}

// The late copy from a redundant origin does not replace the newer value that has removed the first copy.
func TestLateCopyOfAReplacedValueIsDropped(t *testing.T) {
	h := begin(t, func(c *api.StreamConfig) {
		c.MaxMsgsPerSubject = 1
		c.Sources = []*api.StreamSource{{Name: "A"}, {Name: "B"}}
		c.DuplicateWindow = time.Minute
	})
	for i, c := range []struct {
		origin, id, payload string
		stored              bool
	}{
		{"A", "1", "old", true}, {"A", "2", "new", true}, {"B", "1", "old", false}, {"B", "2", "new", false},
		{"B", "1", "other", true}, {"A", "2", "new", true},
	} {
		header := block("Nats-Msg-Id: "+c.id, fmt.Sprintf("Nats-Stream-Source: %s %d > > a", c.origin, i+1))
		m := &Message{Subject: []byte("a"), Header: []byte(header), Payload: []byte(c.payload), Sourced: true}
		if ack, _ := h.s.Publish(m, h.now, &h.out); ack.Error != nil || ack.Duplicate == c.stored {
			t.Errorf("%+v: %+v", c, ack)
		}
	}
	h.pass(3*time.Minute, time.Minute)
	if n := len(h.s.ids.index); n > 0 {
		t.Errorf("%d ids outlive the duplicate window", n)
	}
}

// A client's write is no duplicate of a copy with other content, whether that copy is there or not.
func TestWriteIsNoDuplicateOfARemovedCopy(t *testing.T) {
	h := begin(t, nil)
	deliver(h, "A", 1, "x")
	if _, err := h.s.Purge(&api.StreamPurgeRequest{}, h.now, &h.out); err != nil {
		t.Fatal(err)
	}
	h.pub(`{"seq":2}`, "a", "own", "Nats-Msg-Id: 1")
}

// A leader with version 0.4 has passed on only the Nats-Msg-Id of a sourced message.
func TestSourcedMessageWithAPlainIDIsACopy(t *testing.T) {
	f := func(origin, payload string, duplicate bool) {
		t.Helper()
		h := begin(t, func(c *api.StreamConfig) { c.Sources = []*api.StreamSource{{Name: "A"}, {Name: "B"}} })
		publish := func(origin, payload string) api.PubAck {
			m := &Message{Subject: []byte("a"), Header: []byte(block("Nats-Msg-Id: 1")), Payload: []byte(payload), Sourced: origin != ""}
			if m.Sourced {
				m.Header = []byte(block("Nats-Msg-Id: 1", "Nats-Stream-Source: "+origin+" > > a"))
			}
			ack, _ := h.s.Publish(m, h.now, &h.out)
			return ack
		}
		publish("A 1", "x")
		k := &listKeeper{from: 1, ids: []keptID{{"1", 1, h.now}}}
		var err error
		if h.s, err = New(Options{Config: h.s.config, Messages: h.s.messages, IDs: k}, h.now); err != nil {
			t.Fatal(err)
		}
		if ack := publish(origin, payload); ack.Error != nil || ack.Duplicate != duplicate {
			t.Errorf("%q from %q: %+v", payload, origin, ack)
		}
	}
	f("", "x", true)
	f("", "y", false)
	f("A 1", "x", true)
	f("A 2", "x", false)
	f("B 2", "x", true)
	f("B 2", "y", false)
}

// deliver publishes a message with the id 1 as a push consumer of another stream does.
func deliver(h *harness, origin string, deliveries int, payload string, headers ...string) api.PubAck {
	m := &Message{Subject: []byte("a"), Reply: fmt.Appendf(nil, "$JS.ACK.%s.C.%d.1.1.1.0", origin, deliveries),
		Header: []byte(block(append(headers, "Nats-Msg-Id: 1")...)), Payload: []byte(payload)}
	ack, _ := h.s.Publish(m, h.now, &h.out)
	return ack
}

func TestRedeliveriesAreStoredOnce(t *testing.T) {
	expect := func(ack api.PubAck, seq uint64, duplicate bool) {
		t.Helper()
		if ack.Error != nil || ack.Seq != seq || ack.Duplicate != duplicate {
			t.Errorf("%+v, want sequence %d and duplicate %v", ack, seq, duplicate)
		}
	}
	h := begin(t, nil)
	for deliveries := 1; deliveries <= 3; deliveries++ {
		expect(deliver(h, "A", deliveries, "x"), 1, deliveries > 1)
		expect(deliver(h, "B", deliveries, "y"), 2, deliveries > 1)
	}
	if _, err := h.s.Purge(&api.StreamPurgeRequest{}, h.now, &h.out); err != nil {
		t.Fatal(err)
	}
	expect(deliver(h, "A", 4, "x"), 1, true)
	expect(deliver(h, "C", 1, "z"), 3, false)

	h = begin(t, func(c *api.StreamConfig) { c.AllowMsgCounter = true })
	for deliveries := 1; deliveries <= 2; deliveries++ {
		expect(deliver(h, "A", deliveries, `{"val":"5"}`, "Nats-Incr: +5"), 1, deliveries > 1)
	}
}

func TestStreamWithoutMemoryForItsIDsRefusesUnknownOnes(t *testing.T) {
	h := begin(t, nil)
	h.pub(`{"seq":1}`, "a", "", "Nats-Msg-Id: old")
	h.pub(`{"seq":2}`, "a", "", "Nats-Msg-Id: new")
	h.s.ids.Halve()
	h.pub("shorten its duplicate_window", "a", "", "Nats-Msg-Id: old")
	h.pub("duplicate\": true", "a", "", "Nats-Msg-Id: new")
	h.pub(`{"seq":3}`, "a", "")
	h.pass(3*time.Minute, time.Minute)
	h.pub(`{"seq":4}`, "a", "", "Nats-Msg-Id: old")
}

// checkingSaver fails if it gets an id after a later operation has removed its message.
type checkingSaver struct {
	h     *harness
	saved map[store.Seq]bool
}

func (c *checkingSaver) SaveIDs(list []byte, _ idlist.ID) bool {
	_, last := c.h.s.messages.Bounds()
	for id := range idlist.All(list) {
		if c.saved[id.Seq] || (c.h.s.messages.Missing(id.Seq) && id.Seq != last) {
			c.h.t.Fatalf("the id of message %d comes too late, or twice", id.Seq)
		}
		c.saved[id.Seq] = true
	}
	return true
}

// I9
func TestIDsAreSavedBeforeTheirMessagesAreRemoved(t *testing.T) {
	const none = -1
	for seed := range uint64(200) {
		r := rand.New(rand.NewPCG(seed, 0))
		limit := func(most int64) int64 { return [...]int64{none, none, 1 + r.Int64N(most)}[r.IntN(3)] }
		limits := func(c *api.StreamConfig) {
			c.MaxMsgs, c.MaxBytes, c.MaxMsgsPerSubject = limit(30), limit(3000), limit(3)
		}
		h := begin(t, limits)
		saver := &checkingSaver{h, map[store.Seq]bool{}}
		h.s.options.Saver = saver
		for n := range 100 {
			id := fmt.Sprint("Nats-Msg-Id: ", n)
			subject := fmt.Sprint(r.IntN(20))
			switch r.IntN(40) {
			case 0:
				_, _ = h.s.Purge(&api.StreamPurgeRequest{Sequence: r.Uint64N(uint64(n/2 + 1))}, h.now, &h.out)
			case 1:
				_ = h.s.Delete(&api.MsgDeleteRequest{Seq: r.Uint64N(uint64(n + 1))}, h.now, &h.out)
			case 2:
				c := *h.s.config
				limits(&c)
				_ = h.s.Configure(&c, h.now, &h.out)
			case 3, 4:
				h.send(subject, "", "", id, "Nats-Rollup: "+[]string{"sub", "sub", "all"}[r.IntN(3)])
			case 5, 6, 7:
				h.send(subject, "", strings.Repeat("x", r.IntN(1000)))
			default:
				h.send(subject, "", "", id)
			}
			h.s.ids.SaveDue()
			for id := range h.s.ids.from(0) {
				if h.s.messages.Missing(id.Seq) && !saver.saved[id.Seq] {
					t.Fatalf("seed %d: message %d is gone without its id", seed, id.Seq)
				}
			}
		}
	}
}

func TestStreamThatRemovesNothingSavesNoIDs(t *testing.T) {
	h := begin(t, func(c *api.StreamConfig) { c.MaxMsgs, c.MaxBytes, c.MaxMsgsPerSubject = 100, 1<<20, 1 })
	saver := &checkingSaver{h, map[store.Seq]bool{}}
	h.s.options.Saver = saver
	for n := range 100 {
		h.pub("seq", fmt.Sprint(n), "", fmt.Sprint("Nats-Msg-Id: ", n))
		h.s.ids.SaveDue()
	}
	if len(saver.saved) > 0 {
		t.Errorf("%d ids are saved", len(saver.saved))
	}
}

package stream

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"peregrine/jetstream/api"
	"peregrine/jetstream/store"
)

func atomicStream(c *api.StreamConfig) { c.AllowAtomic, c.AllowMsgTTL = true, true }

// part publishes message seq of the batch b.
func (h *harness) part(want, subject string, seq int, lines ...string) {
	h.t.Helper()
	h.pub(want, subject, fmt.Sprint("m", seq), append([]string{"Nats-Batch-Id: b", fmt.Sprint("Nats-Batch-Sequence: ", seq)}, lines...)...)
}

const commit, eob = "Nats-Batch-Commit: 1", "Nats-Batch-Commit: eob"

func TestAtomicBatch(t *testing.T) {
	h := begin(t, atomicStream)
	h.pub(`"seq":1`, "x", "before")
	h.part("empty", "a", 1)
	h.part("empty", "b", 2)
	h.holds("1 x before")
	h.pub(`"seq":2`, "x", "between")
	h.part(`{"seq":5,"batch":"b","count":3}`, "a", 3, commit)
	h.holds("1 x before", "2 x between", "3 a [Nats-Batch-Id: b] [Nats-Batch-Sequence: 1] m1",
		"4 b [Nats-Batch-Id: b] [Nats-Batch-Sequence: 2] m2", "5 a [Nats-Batch-Id: b] [Nats-Batch-Sequence: 3] [Nats-Batch-Commit: 1] m3")

	h.part("empty", "a", 1)
	h.part(`{"seq":6,"batch":"b","count":1}`, "a", 2, eob)
	if last := h.stored()[5]; last != "6 a [Nats-Batch-Id: b] [Nats-Batch-Sequence: 1] [Nats-Batch-Commit: 1] m1" {
		t.Error("the last message of a batch that ends with eob:", last)
	}
	h.part(`{"seq":7,"batch":"b","count":1}`, "a", 1, commit)
	if len(h.s.batches.atomic) > 0 {
		t.Error("batches stay")
	}
}

func TestAtomicBatchRefused(t *testing.T) {
	h := begin(t, nil)
	h.part("10174", "a", 1)
	h = begin(t, atomicStream)
	h.s.options.Batches.MaxMsgs = 3
	abandoned := func(want string) {
		t.Helper()
		if len(h.out.Abandoned) != 1 || h.out.Abandoned[0] != (Abandoned{"b", want}) {
			t.Errorf("abandoned %v, want %s", h.out.Abandoned, want)
		}
	}
	h.part("10176", "a", 2)
	h.part("10199", "a", 9)
	h.pub("10175", "a", "", "Nats-Batch-Id: b")
	h.pub("10175", "a", "", "Nats-Batch-Id: b", "Nats-Batch-Sequence: -1")
	h.pub("10179", "a", "", "Nats-Batch-Id: "+strings.Repeat("x", 65), "Nats-Batch-Sequence: 1")
	h.part("10176", "a", 1, eob)
	abandoned("incomplete")
	h.part("10200", "a", 1, "Nats-Batch-Commit: 0")
	h.part("10200", "a", 1, "Nats-Batch-Commit:")
	h.part("10185", "a", 1, "Nats-Required-Api-Level: 99")
	abandoned("unsupported")

	h.part("empty", "a", 1, "Nats-Required-Api-Level: 2")
	h.part("10176", "a", 3)
	abandoned("incomplete")
	h.part("10176", "a", 2)
	for seq := range 3 {
		h.part("empty", "a", seq+1)
	}
	h.part("10199", "a", 4, commit)
	abandoned("large")
	for seq := range 3 {
		h.part("empty", "a", seq+1)
	}
	h.part(`"count":3`, "a", 4, eob) // what ends a batch does not count

	h.part("empty", "a", 1)
	h.out.Reset()
	h.pass(10*time.Second, time.Second)
	abandoned("timeout")
	h.part("10176", "a", 2)

	h.part("empty", "a", 1)
	c := *h.s.config
	c.AllowAtomic = false
	if err := h.s.Configure(&c, h.now, &h.out); err != nil || len(h.s.batches.atomic) > 0 {
		t.Error("batches stay when they are turned off:", err)
	}
	if got := len(h.stored()); got != 3 {
		t.Errorf("%d messages, want 3", got)
	}
}

// A batch is checked as if its messages were there already, and stored whole or not at all.
func TestAtomicBatchConditions(t *testing.T) {
	try := func(change func(*api.StreamConfig), want string, parts ...[]string) {
		t.Helper()
		h := begin(t, func(c *api.StreamConfig) {
			atomicStream(c)
			if change != nil {
				change(c)
			}
		})
		h.pub(`"seq":1`, "a", "", "Nats-Msg-Id: known")
		before := h.stored()
		for i, part := range parts {
			lines, expect := part[1:], "empty"
			if i == len(parts)-1 {
				lines, expect = append(slices.Clone(lines), commit), want
			}
			h.part(expect, part[0], i+1, lines...)
		}
		if strings.HasPrefix(want, "1") && !slices.Equal(h.stored(), before) {
			t.Error("a part of the batch was stored:", h.stored())
		}
	}
	try(nil, "10201", []string{"a", "Nats-Msg-Id: x"}, []string{"a", "Nats-Msg-Id: x"})
	try(nil, "10201", []string{"a"}, []string{"a", "Nats-Msg-Id: known"})
	try(nil, "10177", []string{"a"}, []string{"a", "Nats-Expected-Last-Msg-Id: x"})
	try(nil, `"seq":3`, []string{"a", "Nats-Expected-Last-Sequence: 1"}, []string{"b"})
	try(nil, "10071", []string{"a"}, []string{"b", "Nats-Expected-Last-Sequence: 1"})
	try(nil, "10164", []string{"a"}, []string{"b", "Nats-Expected-Last-Sequence: 2"})
	try(nil, `"seq":3`, []string{"a", "Nats-Expected-Last-Subject-Sequence: 1"}, []string{"b", "Nats-Expected-Last-Subject-Sequence: 0"})
	try(nil, "10164", []string{"a"}, []string{"a", "Nats-Expected-Last-Subject-Sequence: 1"})
	try(nil, `"seq":3`, []string{"a", "Nats-Rollup: all"}, []string{"a"})
	try(nil, "10111", []string{"a"}, []string{"b", "Nats-Rollup: all"})
	try(nil, "10111", []string{"a"}, []string{"a", "Nats-Rollup: sub"})
	try(func(c *api.StreamConfig) { c.Discard, c.MaxMsgs = api.DiscardNew, 2 }, "maximum messages exceeded", []string{"b"}, []string{"b"})
	try(func(c *api.StreamConfig) { c.Discard, c.MaxBytes = api.DiscardNew, 200 }, "maximum bytes exceeded", []string{"b"}, []string{"b"})
	try(func(c *api.StreamConfig) {
		c.Discard, c.MaxMsgsPerSubject, c.DiscardNewPerSubject = api.DiscardNew, 1, true
	}, "maximum messages per subject exceeded", []string{"b"}, []string{"b"})
}

// A rollup in a batch removes older messages, but no messages of the batch.
func TestAtomicBatchRollup(t *testing.T) {
	h := begin(t, atomicStream)
	h.pub("", "a", "old")
	h.pub("", "b", "old")
	h.part("empty", "a", 1, "Nats-Rollup: sub")
	h.part(`"seq":4`, "a", 2, commit)
	if got := h.stored(); len(got) != 3 || got[0] != "2 b old" {
		t.Error(got)
	}
	h.part("empty", "c", 1, "Nats-Rollup: all")
	h.part(`"seq":6`, "b", 2, commit)
	if got := h.stored(); len(got) != 2 || !strings.HasPrefix(got[0], "5 c") {
		t.Error(got)
	}
}

// tape is a log in memory.
type tape []struct {
	kind    uint8
	payload []byte
}

func (l *tape) Append(kind uint8, head, body []byte) {
	*l = append(*l, struct {
		kind    uint8
		payload []byte
	}{kind, append(bytes.Clone(head), body...)})
}
func (l *tape) End() uint64           { return uint64(len(*l)) }
func (l *tape) Committed() uint64     { return l.End() }
func (l *tape) Need(uint64)           {}
func (l *tape) AssertionFailed(error) {}

// Wherever a crash ends the log, the stream has either the whole batch or the messages that it replaces.
func TestTornBatch(t *testing.T) {
	h, log := begin(t, func(c *api.StreamConfig) { c.AllowAtomic, c.MaxMsgsPerSubject = true, 1 }), new(tape)
	o := store.Options{Limits: Limits(h.s.config), Log: log}
	restart := func(messages *store.Messages) {
		t.Helper()
		var err error
		if h.s, err = New(Options{Config: h.s.config, Messages: &messages.Writer}, h.now); err != nil {
			t.Fatal(err)
		}
		learn(t, h.s)
	}
	restart(store.NewMemory(o))
	h.pub(`"seq":1`, "a", "old")
	h.pub(`"seq":2`, "b", "old")
	before, begun := h.stored(), len(*log)
	h.part("empty", "a", 1)
	h.part("empty", "c", 2)
	h.part(`"seq":5`, "b", 3, commit)
	after := h.stored()
	o.Log = nil
	for n := begun; n <= len(*log); n++ {
		messages := store.NewMemory(o)
		for _, record := range (*log)[:n] {
			if err := messages.Replay(record.kind, record.payload); err != nil {
				t.Fatal(err)
			}
		}
		if err := messages.Recovered(); err != nil {
			t.Fatal(err)
		}
		restart(messages)
		if n < len(*log) {
			h.holds(before...)
		} else {
			h.holds(after...)
		}
	}
}

// A start removes nothing, also if the last message looks like the beginning of a batch. That may be
// because a schedule has published it, or because others were deleted before a backup.
func TestBatchAfterRestart(t *testing.T) {
	h := begin(t, func(c *api.StreamConfig) { c.AllowAtomic, c.AllowMsgSchedules = true, true })
	h.pub(`"seq":1`, "a", "", "Nats-Msg-Id: first")
	h.part("empty", "a", 1)
	h.part("empty", "s", 2, toTarget, h.at(time.Second))
	h.part(`"seq":4`, "a", 3, commit)
	h.pass(time.Second, time.Second)
	before := h.stored()
	if last := before[len(before)-1]; !strings.HasPrefix(last, "5 target [Nats-Batch-Id: b] [Nats-Batch-Sequence: 2]") {
		t.Fatal("the last message:", last)
	}
	h.restart()
	h.holds(before...)
	h.pub(`"duplicate": true`, "a", "", "Nats-Msg-Id: first")
}

// A delete marker that is due does not get between the messages of a batch.
func TestBatchAndMarker(t *testing.T) {
	h := begin(t, func(c *api.StreamConfig) {
		c.AllowAtomic, c.AllowMsgTTL, c.SubjectDeleteMarkerTTL = true, true, time.Hour
	})
	h.pub(`"seq":1`, "old", "", "Nats-TTL: 3600")
	h.part("empty", "a", 1)
	h.now += int64(2 * time.Hour)
	if _, err := h.s.messages.Expire(h.now, 10); err != nil {
		t.Fatal(err)
	}
	h.part(`{"seq":4,"batch":"b","count":2}`, "a", 2, commit)
	if got := h.stored(); len(got) != 3 || !strings.HasPrefix(got[0], "2 old [Nats-Marker-Reason: MaxAge]") {
		t.Error(got)
	}
}

func TestBatchLimits(t *testing.T) {
	h := begin(t, func(c *api.StreamConfig) { c.AllowAtomic, c.AllowBatched = true, true })
	memory, slots := &Slots{Most: 4000}, &Slots{Most: 2}
	h.s.options.Batches.Memory, h.s.options.Batches.AtomicSlots = memory, slots
	first := func(want, id, payload string) {
		t.Helper()
		h.pub(want, "a", payload, "Nats-Batch-Id: "+id, "Nats-Batch-Sequence: 1")
	}
	first("empty", "1", strings.Repeat("x", 3000))
	first("10210", "2", strings.Repeat("x", 3000))
	first("empty", "3", "")
	first("10210", "4", "")
	h.pass(11*time.Second, time.Second)
	if memory.used.Load() != 0 || slots.used.Load() != 0 {
		t.Errorf("%d bytes and %d batches stay", memory.used.Load(), slots.used.Load())
	}
}

// The message id is that of the message, however often its header is written anew.
func TestBatchRewritesHeaders(t *testing.T) {
	h := begin(t, func(c *api.StreamConfig) { atomicStream(c); c.SubjectDeleteMarkerTTL = 20 * time.Second })
	h.part("empty", "a", 1, "Nats-TTL: 5s", "Nats-Msg-Id: one", "X: a long line that moves everything behind it")
	h.part(`"seq":1`, "a", 2, eob)
	h.holds("1 a [Nats-Batch-Id: b] [Nats-Batch-Sequence: 1] [Nats-Msg-Id: one] [X: a long line that moves everything behind it] [Nats-TTL: " +
		"20] [Nats-Batch-Commit: 1] m1")
	h.pub(`{"seq":1,"duplicate": true}`, "a", "", "Nats-Msg-Id: one")
	h.pub(`"seq":2`, "a", "", "Nats-Expected-Last-Msg-Id: one")
}

// Batches use the memory of earlier ones, and none gets into another that is still open.
func TestBatchesInTurn(t *testing.T) {
	h := begin(t, atomicStream)
	part := func(want, batch string, seq int, lines ...string) {
		t.Helper()
		h.pub(want, "a", fmt.Sprint(batch, seq),
			append([]string{"Nats-Batch-Id: " + batch, fmt.Sprint("Nats-Batch-Sequence: ", seq)}, lines...)...)
	}
	part("empty", "b", 1)
	part("empty", "c", 1)
	part(`"count":2`, "b", 2, commit)
	part("empty", "d", 1)
	part("empty", "c", 2)
	part(`"count":2`, "d", 2, commit)
	part(`"count":3`, "c", 3, commit)
	var got []string
	for _, m := range h.stored() {
		got = append(got, m[strings.LastIndexByte(m, ' ')+1:])
	}
	if want := "b1 b2 d1 d2 c1 c2 c3"; strings.Join(got, " ") != want {
		t.Errorf("stored %v, want %s", got, want)
	}
}

// BenchmarkAtomicBatch stores batches of 1,000 messages. A round is one message.
func BenchmarkAtomicBatch(b *testing.B) {
	c := &api.StreamConfig{Name: "S", Subjects: []string{">"}, MaxMsgs: 100_000, MaxBytes: -1, MaxMsgsPerSubject: -1, MaxMsgSize: -1,
		AllowAtomic: true}
	s := newStream(b, c, 0)
	const size = 1000
	var messages [size]Message
	for i := range messages {
		lines := []string{"Nats-Batch-Id: b", fmt.Sprint("Nats-Batch-Sequence: ", i+1)}
		if i == size-1 {
			lines = append(lines, commit)
		}
		messages[i] = Message{Subject: []byte("orders.0"), Header: []byte(block(lines...)), Payload: make([]byte, 128)}
	}
	var out Effects
	b.ReportAllocs()
	for i := 0; b.Loop(); i++ {
		if ack, _ := s.Publish(&messages[i%size], int64(i), &out); ack.Error != nil {
			b.Fatal(ack.Error)
		}
	}
}

func TestBatchesWithReplicasHaveAFurtherLimit(t *testing.T) {
	h := begin(t, atomicStream)
	memory, replicated := &Slots{Most: 100_000}, &Slots{Most: 4000}
	h.s.options.Batches.Memory, h.s.options.Batches.ReplicatedMemory = memory, replicated
	first := func(want, id string) {
		t.Helper()
		h.pub(want, "a", strings.Repeat("x", 3000), "Nats-Batch-Id: "+id, "Nats-Batch-Sequence: 1")
	}
	first("empty", "1")
	first("empty", "2")
	h.s.config.Replicas = 3
	first("empty", "3")
	first("10210", "4")
	h.pass(11*time.Second, time.Second)
	if memory.used.Load() != 0 || replicated.used.Load() != 0 {
		t.Errorf("%d and %d bytes stay", memory.used.Load(), replicated.used.Load())
	}
}

package stream

import (
	"fmt"
	"testing"
	"time"

	"peregrine/jetstream/api"
	"peregrine/jetstream/store"
)

// A message wakes the consumers that want it and nobody else, each once.
func TestMembersMatch(t *testing.T) {
	var ms members
	add := func(filters ...string) *Member {
		t.Helper()
		m := &Member{consumer: &quietConsumer{}, filters: narrow(filters)}
		if err := ms.add(m); err != nil {
			t.Fatal(err)
		}
		return m
	}
	check := func(subject string, want ...*Member) {
		t.Helper()
		got := make(map[*Member]int)
		for _, m := range ms.active.match([]byte(subject)) {
			got[m]++
		}
		for _, m := range want {
			if got[m] != 1 {
				t.Errorf("%s: %q found %d times", subject, m.filters, got[m])
			}
		}
		if len(got) != len(want) {
			t.Errorf("%s: %d members, want %d", subject, len(got), len(want))
		}
	}
	check("a")
	all, star, both := add(), add("a.*"), add("a.*", "*.b")
	check("a.b", all, star, both)
	check("c.b", all, both)
	check("c", all)
	ms.remove(all)
	check("a.c", star, both)
	check("c.b", both)
	every := add("x", ">")
	check("c", every)
	ms.remove(star)
	ms.remove(both)
	check("a.b", every)
	if ms.active.list != nil {
		t.Error("the list of filters stays")
	}
	if err := ms.add(&Member{consumer: &quietConsumer{}, filters: []string{"a", "b..c"}}); err == nil {
		t.Error("a bad filter is accepted")
	}
	check("a", every)
}

// With an own filter for each of many consumers, a publish costs what the one costs that
// wants it.
func BenchmarkPublish(b *testing.B) {
	for _, n := range []int{0, 1, 1000, 100_000} {
		b.Run(fmt.Sprintf("consumers=%d", n), func(b *testing.B) {
			c := &api.StreamConfig{Name: "S", Subjects: []string{">"}, MaxMsgs: 100_000, MaxBytes: -1, MaxMsgsPerSubject: -1, MaxMsgSize: -1}
			s := newStream(b, c, 0)
			consumers := make([]quietConsumer, n)
			for i := range consumers {
				if _, err := s.Add(&consumers[i], []string{fmt.Sprint("orders.", i)}, false, 0); err != nil {
					b.Fatal(err)
				}
			}
			m := Message{Subject: []byte("orders.0"), Payload: make([]byte, 128)}
			var out Effects
			now := int64(0)
			b.ReportAllocs()
			for b.Loop() {
				now++
				if ack, _ := s.Publish(&m, now, &out); ack.Error != nil {
					b.Fatal(ack.Error)
				}
			}
			if n > 1 && consumers[1].stored > 0 {
				b.Fatal("a consumer is woken for nothing")
			}
		})
	}
}

// timedConsumer records the time of the last removal.
type timedConsumer struct {
	idleConsumer
	removedAt int64
}

func (c *timedConsumer) Removed(_ store.Seq, now int64) { c.removedAt = now }

// The engine removes expired messages by itself. A change of the members reports them first, and consumers store that time.
func TestChangeOfMembersReportsRemovalsWithItsTime(t *testing.T) {
	h := begin(t, func(c *api.StreamConfig) { c.MaxAge = time.Second })
	c := new(timedConsumer)
	member, err := h.s.Add(c, nil, false, h.now)
	if err != nil {
		t.Fatal(err)
	}
	check := func(name string, change func() error) {
		t.Helper()
		h.pub("seq", "a", "")
		h.now += int64(time.Minute)
		if _, err := h.s.messages.Expire(h.now, 10); err != nil {
			t.Fatal(err)
		}
		if err := change(); err != nil || c.removedAt != h.now {
			t.Errorf("%s: error %v, removal at %d, want %d", name, err, c.removedAt, h.now)
		}
	}
	check("Refilter", func() error { return h.s.Refilter(member, []string{"a"}, h.now) })
	check("Add", func() error {
		_, err := h.s.Add(new(idleConsumer), nil, false, h.now)
		return err
	})
}

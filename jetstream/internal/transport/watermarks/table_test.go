package watermarks

import (
	"fmt"
	"testing"
	"time"

	"peregrine/jetstream/api"
	"peregrine/jetstream/internal/state/assignment"
	"peregrine/raft"
)

type fixture struct {
	*Table
	now     time.Duration
	streams map[string]*assignment.Stream
}

func begin(names ...string) *fixture {
	f := &fixture{now: time.Hour, streams: map[string]*assignment.Stream{}}
	for _, name := range names {
		f.streams[name] = &assignment.Stream{ID: 1, Group: 1}
	}
	f.Table = New(func(account string, name []byte) *assignment.Stream {
		if account != "A" {
			return nil
		}
		return f.streams[string(name)]
	}, func() time.Duration { return f.now })
	return f
}

func (f *fixture) ack(a api.PubAck) bool { return f.Acknowledged("A", api.AppendPubAck(nil, &a)) }

func (f *fixture) needs(t *testing.T, stream string, want Watermark) {
	t.Helper()
	if got := f.Watermark("A", []byte(stream), f.streams[stream].ID); got != want {
		t.Errorf("a get of %s needs %+v, want %+v", stream, got, want)
	}
}

func TestAllFormsOfAcknowledgementsCount(t *testing.T) {
	for _, a := range []api.PubAck{
		{Stream: "S", Seq: 7}, {Stream: "S", Domain: "hub", Seq: 7}, {Stream: "S", Seq: 7, Duplicate: true},
		{Stream: "S", Seq: 7, Value: "12"}, {Stream: "S", Seq: 7, Batch: `","seq":1`, Count: 2}, {Stream: `a"<ü`, Seq: 7},
	} {
		f := begin(a.Stream)
		f.needs(t, a.Stream, Watermark{})
		if !f.ack(a) {
			t.Errorf("%+v is no acknowledgement", a)
		}
		f.needs(t, a.Stream, Watermark{Seq: 7, Acked: f.now})
	}
}

func TestASequenceThatIsTooHighDoesNotStay(t *testing.T) { // I2
	f := begin("S")
	f.ack(api.PubAck{Stream: "S", Seq: 1000})
	f.now += time.Second
	f.ack(api.PubAck{Stream: "S", Seq: 2})
	f.needs(t, "S", Watermark{Seq: 2, Acked: f.now, Changed: f.now})
}

func TestWritesToStreamsThatAreNotKnownYetCount(t *testing.T) {
	f := begin()
	f.ack(api.PubAck{Stream: "S", Seq: 1})
	f.streams["S"] = &assignment.Stream{ID: 1}
	f.needs(t, "S", Watermark{Changed: f.now})
	f.now += time.Second
	f.streams["S"] = &assignment.Stream{ID: 2}
	f.needs(t, "S", Watermark{Changed: f.now})
}

func TestEntriesOfDeletedStreamsGo(t *testing.T) {
	f := begin()
	for i := range 5 * entriesLeast {
		name := fmt.Sprint(i)
		f.streams = map[string]*assignment.Stream{name: {}}
		f.ack(api.PubAck{Stream: name, Seq: 1})
	}
	if len(f.entries) > entriesLeast {
		t.Errorf("%d entries for one stream", len(f.entries))
	}
}

func TestAStampCarriesAgesAndKeepsOtherHeaders(t *testing.T) {
	f := begin("S")
	f.Changed("A", "S")
	f.now += 64 * time.Second
	f.ack(api.PubAck{Stream: "S", Seq: 7})
	subject := []byte("$JS.API.DIRECT.GET.S.key")
	alone, beside := f.AppendHeader(nil, "A", subject, nil), f.AppendHeader(nil, "A", subject, []byte("NATS/1.0\r\nA: b\r\n\r\n"))
	if want := string(alone[:len(alone)-2]) + "A: b\r\n\r\n"; string(beside) != want || !OnlyOwnHeader(alone) || OnlyOwnHeader(beside) {
		t.Errorf("the headers are %q and %q", alone, beside)
	}
	for now, changed := range map[time.Duration]time.Duration{100 * time.Second: 37 * time.Second, time.Second: 1} {
		if got, ok := ParseWatermark(beside, now); !ok || got != (Watermark{7, now, changed}) {
			t.Errorf("at %v, %q needs %+v", now, beside, got)
		}
	}
	if got, ok := ParseWatermark(nil, time.Second); ok || got != (Watermark{Changed: time.Second}) {
		t.Errorf("a get without a stamp needs %+v", got)
	}
}

type follower raft.Witness

func (f *follower) Witness() (raft.Witness, bool) { return raft.Witness(*f), f.Term != 0 }

func TestAWitnessReplacesTheStampWhileAFollowerHasOne(t *testing.T) {
	f, replica := begin("S"), &follower{Group: 1, Replica: 1<<64 - 1}
	subject := []byte("$JS.API.DIRECT.GET.S.key")
	check := func(want bool) {
		t.Helper()
		header := f.AppendHeader(nil, "A", subject, nil)
		got, witnessed := Witnessed(header)
		if _, parsed := ParseWatermark(header, f.now); witnessed != want || parsed == want || !OnlyOwnHeader(header) ||
			(want && got != raft.Witness(*replica)) {
			t.Errorf("the header is %q", header)
		}
	}
	f.AddFollower(replica)
	check(false)
	replica.Term = 7
	check(true)
	f.RemoveFollower(&follower{Group: 1})
	check(true)
	f.RemoveFollower(replica)
	check(false)
}

func TestAcknowledgementsAndStampsAllocateNothing(t *testing.T) {
	f := begin("S", "T")
	s, u, subject, room := []byte(`{"stream":"S","seq":1}`), []byte(`{"stream":"T","seq":1}`), []byte("$JS.API.DIRECT.GET.S"),
		make([]byte, 0, 100)
	if n := testing.AllocsPerRun(10, func() {
		f.Acknowledged("A", s)
		f.Acknowledged("A", u)
		ParseWatermark(f.AppendHeader(room, "A", subject, nil), f.now)
	}); n != 0 {
		t.Errorf("%v allocations", n)
	}
}

func FuzzAcknowledgementsAndStamps(f *testing.F) {
	for _, seed := range []string{`{"stream":"S","seq":1}`, `{"stream":"\"`, `{"stream":"S","seq":`,
		watermarkHead + "1 99999999999999999999 3\r\n\r\n", watermarkHead, witnessHead + "1 2 3\r\n\r\n"} {
		f.Add([]byte(seed))
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		begin("S").Acknowledged("A", b)
		if w, ok := Witnessed(b); ok {
			if again, _ := Witnessed(appendWitness(nil, nil, w)); again != w {
				t.Errorf("%+v is read as %+v", w, again)
			}
		}
		if n, _ := ParseWatermark(b, time.Hour); min(n.Acked, n.Changed) < 0 || n.After(time.Hour) != (Watermark{}) {
			t.Errorf("no question settles %+v", n)
		}
	})
}

package origin

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"peregrine/jetstream/api"
	"peregrine/jetstream/internal/state/progress"
)

func TestIndexName(t *testing.T) {
	for want, s := range map[string]api.StreamSource{
		"O > >":                           {Name: "O"},
		"O a.* >":                         {Name: "O", FilterSubject: "a.*"},
		"O a\f> b\f>":                     {Name: "O", SubjectTransforms: []api.SubjectTransform{{Source: "a", Destination: "b"}, {}}},
		"O:" + api.Hash("$JS.x") + " > >": {Name: "O", External: &api.ExternalStream{APIPrefix: "$JS.x"}},
		"O:C=" + api.Hash("c") + " > >":   {Name: "O", Consumer: &api.SourceConsumer{Name: "c"}},
	} {
		if got := IndexName(&s); got != want {
			t.Errorf("%q, want %q", got, want)
		}
	}
}

func TestParseHeader(t *testing.T) {
	for text, want := range map[string]Position{
		"O 5 > > a.b":            {"O > >", 5, ""},
		"O 5 a.* > a.b IDENTITY": {"O a.* >", 5, "IDENTITY"},
		"O 7":                    {"O", 7, ""},
		"$JS.ACK.O.c.1.9.3.1.0":  {"O", 9, ""},
	} {
		got, ok := ParseHeader(text)
		if !ok || got != want || !got.Is(&api.StreamSource{Name: "O", FilterSubject: map[bool]string{true: "a.*"}[strings.Contains(text, "*")]}) {
			t.Errorf("%s: %+v, %v", text, got, ok)
		}
	}
	for _, text := range []string{"", "O", "O x", "O 5 >", "$JS.ACK.x"} {
		if got, ok := ParseHeader(text); ok {
			t.Errorf("%q: %+v", text, got)
		}
	}
}

// A copied message has a header with its origin, and no longer the headers with conditions
// for publishing.
func TestSourceHeader(t *testing.T) {
	source := &api.StreamSource{Name: "O", SubjectTransforms: []api.SubjectTransform{{Source: "a.*", Destination: "b.$1"}}}
	w := newWorld(t, 1, source, false)
	w.publish("a.x")
	w.publish("other")
	w.msgs[0].header = "NATS/1.0\r\nNats-Stream-Source: OLD 1\r\nNats-Expected-Stream: O\r\nNats-Batch-Id: 1\r\nX: 1\r\n\r\n"
	w.run(time.Second)
	want := stored{1, "b.x", "m1", "NATS/1.0\r\nX: 1\r\nNats-Stream-Source: O 1 a.* b.$1 a.x one\r\n\r\n"}
	if len(w.copies) != 1 || w.copies[0] != want {
		t.Errorf("%+v, want %+v", w.copies, want)
	}
	r := w.requests[0]
	if r.subject != "$JS.API.CONSUMER.CREATE.O."+r.body.Config.Name+".a.*" || !strings.HasPrefix(r.body.Config.Name, "JS_SRC_") ||
		!strings.HasPrefix(r.body.Config.DeliverSubject, "$JS.S.") || !r.body.Config.Direct || !r.body.Config.Sourcing {
		t.Errorf("%+v", r)
	}
}

// A transform without a destination only chooses messages.
func TestFilters(t *testing.T) {
	w := newWorld(t, 1, &api.StreamSource{Name: "O",
		SubjectTransforms: []api.SubjectTransform{{Source: "a"}, {Source: "b.*", Destination: "c.$1"}}}, false)
	for _, subject := range []string{"a", "b.x", "other"} {
		w.publish(subject)
	}
	w.run(time.Second)
	if len(w.copies) != 2 || w.copies[0].subject != "a" || w.copies[1].subject != "c.x" {
		t.Errorf("%+v", w.copies)
	}
}

func TestStart(t *testing.T) {
	at := time.Unix(0, 5e18).UTC()
	first := func(source api.StreamSource, mirror bool, end uint64, want string) {
		t.Helper()
		source.Name = "O"
		w := newWorld(t, 1, &source, mirror)
		w.end = end
		w.run(time.Second)
		c := w.requests[0].body.Config
		if got := fmt.Sprintln(c.DeliverPolicy, c.OptStartSeq, c.OptStartTime); got != want {
			t.Errorf("%+v, mirror %v at %d: %s, want %s", source, mirror, end, got, want)
		}
	}
	for _, mirror := range []bool{true, false} {
		first(api.StreamSource{}, mirror, 0, fmt.Sprintln(api.DeliverAll, 0, (*time.Time)(nil)))
		first(api.StreamSource{OptStartSeq: 7}, mirror, 0, fmt.Sprintln(api.DeliverByStartSequence, 7, (*time.Time)(nil)))
		first(api.StreamSource{OptStartTime: &at}, mirror, 0, fmt.Sprintln(api.DeliverByStartTime, 0, &at))
	}
	first(api.StreamSource{OptStartSeq: 7}, true, 20, fmt.Sprintln(api.DeliverByStartSequence, 21, (*time.Time)(nil)))
}

// The messages of other sources do not move the start, nor does the guess of an earlier release.
func TestStartTimeBesideAnotherSource(t *testing.T) {
	at := time.Unix(0, 5e17).UTC()
	source := &api.StreamSource{Name: "O", OptStartTime: &at}
	w := newWorld(t, 1, source, false)
	w.end, w.newest = 1, at.Add(time.Hour)
	for guess, want := range map[int64]time.Time{0: at, 4e17: at, 6e17: at} {
		w.requests = nil
		w.begin(Options{Source: source, Progress: &progress.State{Guess: guess}})
		w.run(time.Second)
		if got := w.requests[0].body.Config.OptStartTime; got == nil || !got.Equal(want) {
			t.Errorf("the consumer starts at %v, want %v", got, want)
		}
	}
}

// An origin that has fewer levels of the API is asked for less.
func TestOldOrigin(t *testing.T) {
	w := newWorld(t, 1, &api.StreamSource{Name: "O"}, false)
	w.level = 1
	w.publish("a")
	w.run(2 * time.Second)
	w.whole()
	if n := len(w.requests); n != 3 || w.requests[2].body.Config.Sourcing || w.requests[2].header != "" ||
		w.requests[2].body.Config.Name == w.requests[1].body.Config.Name {
		t.Errorf("%+v", w.requests)
	}
}

// A source begins anew when its origin is another stream of the same name.
func TestRecreatedOrigin(t *testing.T) {
	w := newWorld(t, 1, &api.StreamSource{Name: "O"}, false)
	for range 5 {
		w.publish("a")
	}
	w.run(2 * time.Second)
	w.msgs, w.last, w.identity, w.consumer = nil, 0, "two", nil
	w.publish("b")
	w.run(20 * time.Second)
	if n := len(w.copies); n != 6 || w.copies[5].subject != "b" || w.link.Identity() != "two" || w.link.Seq() != 1 {
		t.Errorf("%+v, at %d of %s", w.copies, w.link.Seq(), w.link.Identity())
	}
}

func TestFlowControl(t *testing.T) {
	w := newWorld(t, 1, &api.StreamSource{Name: "O"}, true)
	w.publish("a")
	w.run(time.Second)
	control := func(reply, more string) {
		w.link.Received(&Message{Reply: []byte(reply), Header: []byte("NATS/1.0 100 X\r\n" + more + "\r\n")}, w.now)
	}
	control("$JS.FC.O.c.1234", "")
	control("$JS.API.STREAM.DELETE.COPY", "")
	for range 3 {
		control("", "Nats-Last-Consumer: 1\r\nNats-Consumer-Stalled: $JS.FC.O.c.5678\r\n")
	}
	control("", "Nats-Last-Consumer: 1\r\nNats-Consumer-Stalled: elsewhere\r\n")
	want := "$JS.FC.O.c.1234 NATS/1.0\r\nNats-Last-Consumer: 1\r\nNats-Last-Stream: 1\r\n\r\n" + strings.Repeat("$JS.FC.O.c.5678 ", 3)
	if got := strings.Join(w.sent, ""); got != want {
		t.Errorf("%q, want %q", got, want)
	}
}

func TestStalled(t *testing.T) {
	w := newWorld(t, 1, &api.StreamSource{Name: "O"}, true)
	w.run(time.Second)
	beat := func(more string, stalled bool) {
		t.Helper()
		w.link.Received(&Message{Header: []byte("NATS/1.0 100 Idle Heartbeat\r\n" + more + "\r\n")}, w.now)
		if err := w.link.Info(w.now).Error; (err != nil) != stalled {
			t.Errorf("%q: %v", more, err)
		}
	}
	beat("Nats-Consumer-Stalled: $JS.FC.O.c.5678\r\n", false)
	beat("Nats-Consumer-Stalled: $JS.FC.O.c.5678\r\n", false)
	beat("Nats-Consumer-Stalled: $JS.FC.O.c.5678\r\n", false) // they may have waited for a slow line together
	w.now += int64(2 * time.Second)
	beat("Nats-Consumer-Stalled: $JS.FC.O.c.5678\r\n", true)
	beat("", false)
}

// After a new link between servers, an origin behind it is followed again within seconds, however long
// it was out of reach. Other links keep their consumers.
func TestLinked(t *testing.T) {
	source := &api.StreamSource{Name: "O"}
	for _, away := range []time.Duration{time.Second, 5 * time.Second, time.Minute, time.Hour} {
		w := newWorld(t, 1, source, true)
		w.run(time.Second)
		w.loss = 1
		w.run(away / 2)
		w.consumer = nil // the server of the origin has ended
		w.run(away / 2)
		w.loss = 0
		w.publish("a")
		w.link.Linked(w.now)
		w.run(6 * time.Second)
		if !w.link.Caught() {
			t.Errorf("after %v: %+v", away, w.link.Info(w.now))
		}
		w.whole()
		before := len(w.requests)
		w.link.Linked(w.now)
		w.run(time.Minute)
		if len(w.requests) != before {
			t.Errorf("after %v: a consumer that works was replaced", away)
		}
	}
}

// A given consumer is reset, must be acknowledged by flow control, and stays.
func TestGivenConsumer(t *testing.T) {
	w := newWorld(t, 1, &api.StreamSource{Name: "O", Consumer: &api.SourceConsumer{Name: "c", DeliverSubject: "to.me"}}, true)
	w.run(time.Second)
	if r := w.requests[0]; r.subject != "$JS.API.CONSUMER.RESET.O.c" {
		t.Errorf("%+v", r)
	}
	if err := w.link.Info(w.now).Error; err == nil || err.Code != api.ErrMirrorConsumerRequiresAckFC {
		t.Error(err)
	}
	before := len(w.requests)
	w.link.Close(true)
	if len(w.requests) != before {
		t.Error("a given consumer is deleted")
	}
}

func TestClose(t *testing.T) {
	w := newWorld(t, 1, &api.StreamSource{Name: "O", External: &api.ExternalStream{APIPrefix: "$JS.hub.API", DeliverPrefix: "to."}}, false)
	w.run(time.Second)
	if !strings.HasPrefix(w.listens, "to.S.") {
		t.Error("listens on", w.listens)
	}
	name := w.requests[0].body.Config.Name
	w.link.Close(true)
	w.link.Close(true)
	w.run(time.Minute)
	if last := w.requests[len(w.requests)-1]; len(w.requests) != 2 || last.subject != "$JS.hub.API.CONSUMER.DELETE.O."+name ||
		w.listens != "" {
		t.Errorf("%+v, listens on %q", w.requests, w.listens)
	}
}

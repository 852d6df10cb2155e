package httpauth

import (
	"fmt"
	"strconv"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"peregrine/conformance/harness"
)

const follow = "/v1/streams/S/messages?format=text"

var streamS = jetstream.StreamConfig{Name: "S", Subjects: []string{"s.*"}}

// fill stores messages that contain their number, the odd ones on s.1 and the even ones on s.0.
func fill(t *testing.T, js jetstream.JetStream, first, last int) {
	t.Helper()
	for i := first; i <= last; i++ {
		_, err := js.Publish(t.Context(), fmt.Sprint("s.", i%2), []byte(strconv.Itoa(i)))
		harness.Must(t, err)
	}
}

func TestStartsOfAStream(t *testing.T) {
	t.Parallel()
	s := start(t, onlyAPI+withStore)
	js := jetStream(s.connect())
	stream := harness.Value(js.CreateStream(t.Context(), streamS))
	fill(t, js, 1, 4)
	third := harness.Value(stream.GetMsg(t.Context(), 3)).Time.UTC().Format(time.RFC3339Nano)
	wants := map[string][]string{
		"": {"5"}, "&from=new": {"5"}, "&from=first": {"1", "2", "3", "4", "5"}, "&from=last": {"4", "5"}, "&from=3": {"3", "4", "5"},
		"&from=99": {"5"}, "&from=" + third: {"3", "4", "5"}, "&from=first&filter=s.1": {"1", "3", "5"}, "&from=last&filter=s.1": {"3", "5"},
	}
	readers := make(map[string]*events)
	for query := range wants {
		readers[query] = s.listen(follow + query)
	}
	fill(t, js, 5, 5)
	for query, want := range wants {
		for _, data := range want {
			same(t, query, readers[query].next(), event{"msg", data})
		}
	}
	m := s.listen("/v1/streams/S/messages?from=2").message()
	same(t, "JSON", fmt.Sprint(m.Subject, " ", m.Seq, " ", string(m.Data), m.Reply), "s.0 2 2")
	s.want(404, "GET /v1/streams/T/messages", "")
	s.want(400, "GET "+follow+"&from=yesterday", "")
	s.want(400, "GET "+follow, "", "Last-Event-ID: 7")
}

func TestReturningReaderGoesOnOrIsToldOfTheGap(t *testing.T) {
	t.Parallel()
	s := start(t, onlyAPI+withStore)
	js := jetStream(s.connect())
	stream := harness.Value(js.CreateStream(t.Context(), streamS))
	fill(t, js, 1, 2)
	e := s.listen(follow + "&from=first")
	again := func() { e = s.listen(follow+"&from=first", "Last-Event-ID: "+e.lastID) }
	e.expect("msg 1", "msg 2")
	e.close()

	fill(t, js, 3, 3)
	again()
	e.expect("msg 3")
	e.close()

	fill(t, js, 4, 8)
	harness.Must(t, stream.Purge(t.Context(), jetstream.WithPurgeSequence(6)))
	harness.Must(t, stream.DeleteMsg(t.Context(), 7))
	again()
	e.expect(`gap {"first":4,"last":5,"reason":"removed"}`, "msg 6", `gap {"first":7,"last":7,"reason":"removed"}`, "msg 8")

	// The reader is there while the stream is made anew, and then away.
	for _, away := range []bool{false, true} {
		if away {
			e.close()
		}
		harness.Must(t, js.DeleteStream(t.Context(), "S"))
		harness.Value(js.CreateStream(t.Context(), streamS))
		fill(t, js, 1, 9)
		if away {
			again()
		}
		e.expect(`gap {"reason":"recreated"}`, "msg 1", "msg 2", "msg 3", "msg 4", "msg 5", "msg 6", "msg 7", "msg 8", "msg 9")
	}
}

// A reader that has got no message yet has an id nevertheless.
func TestReaderWithoutAMessageMissesNothing(t *testing.T) {
	t.Parallel()
	s := start(t, onlyAPI+withStore)
	js := jetStream(s.connect())
	harness.Value(js.CreateStream(t.Context(), streamS))
	fill(t, js, 1, 2)
	var id string
	for e := s.listen(follow); id == ""; {
		_, _ = fmt.Sscanf(harness.Value(e.lines.ReadString('\n')), "id: %s", &id)
	}
	fill(t, js, 3, 3)
	s.listen(follow, "Last-Event-ID: "+id).expect("msg 3")
}

// The stream has more bytes than flow control and max_pending allow at once.
func TestLongStreamComesWhole(t *testing.T) {
	t.Parallel()
	s := start(t, onlyAPI+withStore)
	js := jetStream(s.connect())
	harness.Value(js.CreateStream(t.Context(), jetstream.StreamConfig{Name: "S", Storage: jetstream.MemoryStorage}))
	const count, size = 2500, 32 << 10
	for i := range count {
		harness.Value(js.Publish(t.Context(), "S", fmt.Appendf(nil, "%*d", size, i)))
	}
	e := s.listen(follow + "&from=first")
	for i := range count {
		if got := e.next(); got.data != fmt.Sprintf("%*d", size, i) {
			t.Fatalf("message %d: %.100q", i, got)
		}
	}
	same(t, "slow consumers", harness.Page(t, s.Server, "/varz")["slow_consumers"], any(0.0))
}

package httpapi

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"peregrine/internal/base/memory"
)

// backlogHost has sessions in which many copies of a message are waiting.
type backlogHost struct {
	strictHost
	header, payload string
}

func (h backlogHost) Open(*Login) (Session, error) {
	header := "NATS/1.0\r\n" + h.header + "\r\n"
	frame := fmt.Sprintf("HMSG s 1 %d %d\r\n%s%s\r\n", len(header), len(header)+len(h.payload), header, h.payload)
	return &backlogSession{input: strings.NewReader("PONG\r\n" + strings.Repeat(frame, 1+(200<<10)/len(frame)))}, nil
}

type backlogSession struct {
	payingSession
	input io.Reader
}

func (s *backlogSession) Read(b []byte) (int, error)    { return s.input.Read(b) }
func (*backlogSession) Write(b []byte) (int, error)     { return len(b), nil }
func (*backlogSession) SetReadDeadline(time.Time) error { return nil }
func (*backlogSession) Close() error                    { return nil }

// observedWriter passes each write to a function, at the point where a reader can stall.
type observedWriter struct {
	*httptest.ResponseRecorder
	observe func([]byte)
}

func (observedWriter) SetWriteDeadline(time.Time) error { return nil }

func (w observedWriter) Write(b []byte) (int, error) {
	w.observe(b)
	return len(b), nil
}

func eventsExchange(b *memory.Budget, h Host, w http.ResponseWriter) *exchange {
	a := &API{host: h, server: new(http.Server)}
	a.Within(b)
	r := httptest.NewRequest("GET", "/", nil)
	return &exchange{api: a, w: w, r: r, ctx: r.Context()}
}

func TestBudgetCoversTheBuffersOfSmallEvents(t *testing.T) {
	hosts := []backlogHost{{payload: strings.Repeat("\n", 8000)}, {header: "a: " + strings.Repeat("<", 8000) + "\r\n"}}
	for _, size := range []int{0, 100, 2000, 4000, 8000} {
		hosts = append(hosts, backlogHost{payload: strings.Repeat("x", size)})
	}
	for i, h := range append(hosts, hosts...) {
		b := memory.New(64<<20, true)
		var s *streaming
		var events int
		var excess int64
		x := eventsExchange(b, h, observedWriter{httptest.NewRecorder(), func(gathered []byte) {
			reserved := b.Pool(memory.Connections).Used() + b.Pool(memory.HTTPEvents).Used()
			excess = max(excess, int64(cap(s.pipe.buf)+len(gathered))-reserved)
			events += bytes.Count(gathered, []byte("event: msg"))
		}})
		s, err := x.openEvents()
		if err != nil {
			t.Fatal(err)
		}
		var others int64 // in the second pass, they fill the state budget
		if i >= len(hosts) {
			others = b.Heap()
		}
		b.Pool(memory.Subscriptions).Add(others)
		s.text = strings.Contains(h.payload, "\n")
		if err := s.end(s.relay("s", nil)); err != nil || events == 0 {
			t.Fatalf("case %d has %d events, error %v", i, events, err)
		}
		if excess > 0 {
			t.Errorf("case %d holds %d bytes more than the budget counts", i, excess)
		}
		x.release()
		b.Pool(memory.Subscriptions).Add(-others)
		requireUnused(t, b)
	}
}

type fullHost struct{ strictHost }

func (fullHost) Open(*Login) (Session, error) { return nil, errors.New("full") }

func TestFullServerRefusesAReaderOfEvents(t *testing.T) {
	b := memory.New(64<<20, true)
	b.Pool(memory.Connections).Add(b.Heap())
	for want, h := range map[error]Host{errResponseMemory: backlogHost{}, errNoSession: fullHost{}} {
		x := eventsExchange(b, h, httptest.NewRecorder())
		if _, err := x.openEvents(); !errors.Is(err, want) {
			t.Errorf("the error is %v, want %v", err, want)
		}
		x.r.Header.Set("Accept", "text/event-stream")
		if !x.shouldReconnect(failureOf(want)) {
			t.Errorf("an EventSource gives up after: %v", want)
		}
	}
}

func TestEventSourceRetriesIfItsConsumerDoesNotFit(t *testing.T) {
	x := eventsExchange(memory.New(64<<20, true), backlogHost{}, httptest.NewRecorder())
	x.r.Header.Set("Accept", "text/event-stream")
	s, err := x.openEvents()
	if err != nil {
		t.Fatal(err)
	}
	defer func() {
		if recover() != http.ErrAbortHandler {
			t.Error("the connection is not broken")
		}
	}()
	_ = s.end(&failure{Code: http.StatusServiceUnavailable, ErrCode: codeNoResources})
}

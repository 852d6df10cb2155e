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

// backlogHost has sessions in which many messages of one size are waiting.
type backlogHost struct {
	strictHost
	size int
}

func (h backlogHost) Open(*Login) (Session, error) {
	frame := fmt.Sprintf("MSG s 1 %d\r\n%s\r\n", h.size, strings.Repeat("x", h.size))
	return &backlogSession{input: strings.NewReader("PONG\r\n" + strings.Repeat(frame, 1+(200<<10)/len(frame)))}, nil
}

type backlogSession struct {
	strictSession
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

func eventsExchange(b *memory.Budget, size int, w http.ResponseWriter) *exchange {
	a := &API{host: backlogHost{size: size}, server: new(http.Server)}
	a.Within(b)
	r := httptest.NewRequest("GET", "/", nil)
	return &exchange{api: a, w: w, r: r, ctx: r.Context()}
}

func TestBudgetCoversTheBuffersOfSmallEvents(t *testing.T) {
	for _, size := range []int{0, 100, 2000, 4000, 8000} {
		b := memory.New(64<<20, true)
		var s *streaming
		held, events := 0, 0
		x := eventsExchange(b, size, observedWriter{httptest.NewRecorder(), func(gathered []byte) {
			held = max(held, cap(s.pipe.buf)+len(gathered))
			events += bytes.Count(gathered, []byte("event: msg"))
		}})
		s, err := x.openEvents()
		if err != nil {
			t.Fatal(err)
		}
		if err := s.end(s.relay("s", nil)); err != nil || events == 0 {
			t.Fatalf("%d events of %d bytes, error %v", events, size, err)
		}
		pool := b.Pool(memory.Connections)
		if int64(held) > pool.Used() {
			t.Errorf("events of %d bytes hold %d bytes, and the budget counts %d", size, held, pool.Used())
		}
		x.release()
		if pool.Used() != 0 {
			t.Errorf("%d bytes stay reserved", pool.Used())
		}
	}
}

func TestFullBudgetRefusesAReaderOfEvents(t *testing.T) {
	b := memory.New(64<<20, true)
	b.Pool(memory.Connections).Add(b.Heap())
	if _, err := eventsExchange(b, 0, httptest.NewRecorder()).openEvents(); !errors.Is(err, errResponseMemory) {
		t.Errorf("the error is %v", err)
	}
}

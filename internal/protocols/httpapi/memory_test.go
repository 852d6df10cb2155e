package httpapi

import (
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"time"

	"peregrine/internal/base/memory"
)

type payingSession struct {
	strictSession
	account memory.Account
}

func (s *payingSession) Account() *memory.Account { return &s.account }

func budgetedExchange(a *API, s Session, body string) *exchange {
	r := httptest.NewRequest("POST", "/", strings.NewReader(body))
	return &exchange{api: a, r: r, ctx: r.Context(), caller: &caller{pipe: &pipe{Session: s}}}
}

func TestChunkedBodyKeepsOnlyItsOwnSize(t *testing.T) {
	a := new(API)
	a.Within(memory.New(64<<20, false))
	for size, want := range map[int]int64{2: 0, smallBody: 0, 20_000: requestCopies * 20_000} {
		x := budgetedExchange(a, new(payingSession), strings.Repeat("x", size))
		data, err := x.readBody(-1, 1<<20)
		if used := a.memory.requests.Used(); err != nil || len(data) != size || used != want {
			t.Errorf("%d of %d bytes are read, %d are reserved, error %v", len(data), size, used, err)
		}
		x.reserved.release()
	}
}

func TestUnreadResponsesLeaveRoomForAnotherAccount(t *testing.T) {
	a := new(API)
	a.Within(memory.New(64<<20, false))
	stalled := new(payingSession)
	for n := 0; budgetedExchange(a, stalled, "").reserveResponse(1 << 20); n++ {
		if n == 64 {
			t.Fatal("responses have no limit")
		}
	}
	if !budgetedExchange(a, new(payingSession), "").reserveResponse(1 << 20) {
		t.Error("the other account gets no response")
	}
}

func TestWaitingUploadsLeaveTheirConnectionOpen(t *testing.T) {
	const uploads = 24
	a := &API{server: new(http.Server)}
	a.Within(memory.New(64<<20, true))
	var arrived, clients sync.WaitGroup
	arrived.Add(uploads)
	var turn sync.Mutex // there is memory for one body
	s := httptest.NewUnstartedServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		if r.ContentLength > 0 {
			arrived.Done()
			arrived.Wait()
			turn.Lock()
			defer turn.Unlock()
			_, _ = io.Copy(io.Discard, r.Body)
		}
	}))
	s.EnableHTTP2 = true
	s.Config.HTTP2 = a.server.HTTP2
	s.StartTLS()
	defer s.Close()
	s.Client().Timeout = time.Minute
	post := func(size int) {
		response, err := s.Client().Post(s.URL, typeBytes, strings.NewReader(strings.Repeat("x", size)))
		if err != nil {
			t.Error(err)
			return
		}
		response.Body.Close()
	}
	post(0) // opens the connection
	for range uploads {
		clients.Go(func() { post(2 * streamWindow) })
	}
	clients.Wait()
}

package sample

import (
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
	"unicode/utf8"

	"peregrine/internal/seams/survey"
)

// source counts surveys, and returns what its functions make.
type source struct {
	Source
	surveys atomic.Int64
	conns   func() []survey.Conn
	streams func() *survey.JetStream
}

func (s *source) Conns(bool) []survey.Conn {
	s.surveys.Add(1)
	return s.conns()
}

func (s *source) JetStream() *survey.JetStream { return s.streams() }

// TestSurveysAreShared: I1 and I2.
func TestSurveysAreShared(t *testing.T) {
	for rows, want := range map[int]int64{10: 100, 9000: 3, 90_000: 1} {
		synctest.Test(t, func(t *testing.T) {
			from := &source{conns: func() []survey.Conn { return make([]survey.Conn, rows) }}
			s := New(from)
			time.Sleep(time.Hour)
			for range 100 {
				if r := s.Open(t.Context(), 0); len(r.Value) != rows || r.Overdue {
					t.Fatalf("%d rows, overdue %v", len(r.Value), r.Overdue)
				}
				time.Sleep(100 * time.Millisecond)
			}
			time.Sleep(time.Hour)
			if got := from.surveys.Load(); got != want {
				t.Errorf("%d rows: %d surveys for 100 readers in 10 s, want %d", rows, got, want)
			}
			s.open.mu.Lock()
			defer s.open.mu.Unlock()
			if s.open.last.Value != nil || s.open.take != nil {
				t.Error("a survey is kept although nobody asks")
			}
		})
	}
}

// TestStuckSource: I3. Only the first reader waits, and no second survey begins.
func TestStuckSource(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		answers := make(chan []survey.Conn, 1)
		from := &source{conns: func() []survey.Conn { return <-answers }}
		s := New(from)
		answers <- make([]survey.Conn, 1)
		s.Open(t.Context(), 0)
		for _, wait := range []time.Duration{patience, 0, 0} {
			begun := time.Now()
			if r := s.Open(t.Context(), 0); !r.Overdue || len(r.Value) != 1 || time.Since(begun) != wait {
				t.Errorf("overdue %v, %d rows, after %v", r.Overdue, len(r.Value), time.Since(begun))
			}
		}
		answers <- make([]survey.Conn, 2)
		synctest.Wait()
		if r := s.Open(t.Context(), 0); r.Overdue || len(r.Value) != 2 || from.surveys.Load() != 2 {
			t.Errorf("afterwards: overdue %v, %d rows, %d surveys", r.Overdue, len(r.Value), from.surveys.Load())
		}
	})
}

// TestRates: rates are right however often readers come.
func TestRates(t *testing.T) {
	for _, pause := range []time.Duration{100 * time.Millisecond, 2 * time.Second} {
		synctest.Test(t, func(t *testing.T) {
			start := time.Now()
			s := New(&source{conns: func() []survey.Conn {
				return []survey.Conn{{ID: 7, InMsgs: 5000 + time.Since(start).Milliseconds()}}
			}})
			for ; time.Since(start) < 5*time.Second; time.Sleep(pause) {
				want := float32(1000)
				if time.Since(start) < rateSpan {
					want = 0
				}
				if got := s.Open(t.Context(), 0).Value[0].Rates.InMsgs; got != want {
					t.Fatalf("after %v: %v messages/s, want %v", time.Since(start), got, want)
				}
			}
		})
	}
}

func TestText(t *testing.T) {
	if name := strings.Repeat("n", 255); Text(name) != name {
		t.Error("the longest name of a stream is cut")
	}
	for _, s := range []string{"a\xffb", "x" + strings.Repeat("ä", 4000)} {
		if got := Text(s); !utf8.ValidString(got) || len(got) > textMax+len("…") || got[0] != s[0] {
			t.Errorf("got %q", got)
		}
	}
}

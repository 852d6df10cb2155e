package store

import "testing"

func TestFirstViewsEndsAtTheLastExpectedMatch(t *testing.T) {
	s := NewMemory(Options{})
	for _, subject := range []string{"b", "a", "b", "a", "b"} {
		if _, err := s.Append(&Message{Subject: []byte(subject)}); err != nil {
			t.Fatal(err)
		}
	}
	f := func(n uint64, wantViews int, wantNext Seq) {
		t.Helper()
		views, next, err := s.FirstViews(NewFilter("a"), 1, n, make([]View, 0, 8))
		if err != nil || len(views) != wantViews || next != wantNext {
			t.Errorf("%d views, next %d, error %v", len(views), next, err)
		}
	}
	f(0, 2, 6)
	f(1, 1, 3)
	f(2, 2, 5)
	f(3, 2, 6)
}

package load

import (
	"testing"

	"peregrine/internal/testworld/sim/virtual"
)

// failingAt are servers that keep all promises, and have a failing disk at one time.
type failingAt struct {
	Servers
	at int64
}

func (failingAt) Kept(at int64, _ Storage) bool { return at > 0 }
func (f failingAt) Failing(at int64) bool       { return at == f.at }

// A write has no answer, a get shows it, and the next write builds on it. The history notes no get while a disk fails.
func TestWriteThatOnlyAnUnnotedGetHasShown(t *testing.T) {
	const shownAt = 2
	for _, failing := range []int64{shownAt, 100} {
		s := virtual.New(1)
		b := &bucket{history: newHistory(&Load{s: s, servers: failingAt{at: failing}}, Storage{Replicas: 3})}
		b.writes[0] = []*write{{message: &message{}, sent: 1}, {message: &message{seq: 2}, expected: 1, sent: 3, answered: 4}}
		b.readAt[0] = []int64{shownAt}
		failure := s.Run(func() { b.checkLinearizable(&client{Load: b.Load}, 0) })
		if (failure == nil) != (failing == shownAt) {
			t.Errorf("with a failing disk at %d: %v", failing, failure)
		}
	}
}

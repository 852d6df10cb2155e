package metagroup

import (
	"testing"
	"time"

	"peregrine/jetstream/api"
	"peregrine/jetstream/internal/state/assignment"
)

// An attempt that is an hour late must not delete a later stream with the same name.
func TestLateAttemptHasNoEffect(t *testing.T) {
	n := &Node{view: assignment.NewView(1)}
	commit := func(number uint64, now time.Duration) {
		deleted := &assignment.Tombstone{Advisory: &assignment.Advisory{Number: number}}
		n.dedupe.note(assignment.Delta{Tombstones: map[assignment.ID]*assignment.Tombstone{1: deleted}}, now)
	}
	repeated := func(number uint64) bool { return n.Repeated(number, func(*api.StreamInfo, *api.Error) {}) }
	commit(1, 0)
	n.dedupe.forget(time.Hour)
	if !repeated(1) || repeated(2) {
		t.Error("the number of the change is forgotten")
	}
	for i := range uint64(recentMax) {
		commit(2+i, time.Hour)
	}
	if repeated(1) || len(n.dedupe.byNumber) != recentMax {
		t.Errorf("%d numbers are kept", len(n.dedupe.byNumber))
	}
}

package lifecycle

import (
	"errors"
	"testing"
	"time"

	"peregrine/jetstream/engine"
	"peregrine/jetstream/internal/shard/host"
	"peregrine/jetstream/internal/state/replica"
	"peregrine/jetstream/store"
	"peregrine/raft"
)

// A replica without any data may have voted before the log was damaged, so it must not begin again under its old id.
func TestReplicaThatTheLogMayHaveLostIsNotBootstrappedAgain(t *testing.T) {
	damaged := time.Unix(1000, 0)
	// The creation of a replica asks for its keys first. The test ends it there.
	created := errors.New("the replica is created")
	open := func(d *streamData, streamCreated time.Time) (err error) {
		defer func() {
			if reason := recover(); reason != nil {
				err = reason.(error)
			}
		}()
		d.openGroup(engine.GroupSpec{}, &replica.StreamEntry{Created: streamCreated}, store.Limits{}, func(_ *engine.Group, e error) { err = e })
		return err
	}
	data := func(logDamaged time.Time) *streamData {
		return &streamData{shard: newTestShard(&host.Config{LogDamaged: logDamaged, Keys: func(_, _ string) []store.Key { panic(created) }})}
	}
	want := func(got, want error) {
		t.Helper()
		if !errors.Is(got, want) {
			t.Errorf("got %v, want %v", got, want)
		}
	}
	older, d := damaged.Add(-time.Second), data(damaged)
	want(open(d, older), raft.ErrLostState)
	want(open(d, older), created) // its successor
	want(open(data(damaged), damaged.Add(time.Second)), created)
	want(open(data(time.Time{}), older), created)
}

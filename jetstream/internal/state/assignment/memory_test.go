package assignment

import (
	"testing"

	"peregrine/internal/base/memory"
)

func TestTombstonesCountTowardsTheLimitOfStreams(t *testing.T) {
	streams := memory.New(16<<20, true).Pool(memory.Streams)
	v := NewView(1)
	v.Memory.Attach(streams)
	confirmed := map[ID]*Tombstone{}
	for id := ID(1); streams.Admits(0); id++ {
		if id > 10_000 {
			t.Fatal("tombstones have no limit")
		}
		v.Apply(Delta{Tombstones: map[ID]*Tombstone{id: {ID: id}}})
		confirmed[id] = nil
	}
	v.Apply(Delta{Tombstones: confirmed})
	if streams.Used() != 0 {
		t.Errorf("%d bytes stay", streams.Used())
	}
}

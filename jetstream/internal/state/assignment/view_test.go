package assignment

import (
	"testing"

	"peregrine/jetstream/api"
)

func TestOwnSumsFollowTheAssignments(t *testing.T) {
	var here AssignedReplica
	v := NewView(here.Replica.Server())
	stream := func(name string, storage api.Storage, maxBytes int64, replicas ...AssignedReplica) *Stream {
		return &Stream{Account: "A", Group: 1, Assigned: replicas, Config: &api.StreamConfig{Name: name, Storage: storage, MaxBytes: maxBytes}}
	}
	apply := func(streams map[ID]*Stream, want Own) {
		t.Helper()
		v.Apply(Delta{Streams: streams})
		if got := v.Own(); got != want {
			t.Errorf("%+v, want %+v", got, want)
		}
	}
	apply(map[ID]*Stream{1: stream("F", api.StorageFile, 10, here), 2: stream("M", api.StorageMemory, 20, here),
		3: stream("ELSEWHERE", api.StorageFile, 40)}, Own{Groups: 2, Memory: 20, Storage: 10})
	apply(map[ID]*Stream{1: stream("F", api.StorageFile, -1, here), 2: stream("M", api.StorageMemory, 20)}, Own{Groups: 1})
	apply(map[ID]*Stream{1: nil, 3: nil}, Own{})
}

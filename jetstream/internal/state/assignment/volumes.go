package assignment

import (
	"fmt"
	"slices"

	"peregrine/jetstream/api"
	"peregrine/raft"
)

// HasOneCopy reports whether the stream's messages are in the files of a single server.
func (s *Stream) HasOneCopy() bool { return s.hasFiles() && len(s.Assigned)+len(s.Leaving) == 1 }

// AllReplaced reports whether all replicas of a file-backed group are newer than its bootstrap and than the last removal. If they are
// all empty, no operator has given up their data.
func (s *Stream) AllReplaced() bool {
	older := func(id raft.ReplicaID) bool { return id.Generation() <= s.BootstrapGeneration() }
	return s.hasFiles() && !slices.ContainsFunc(s.Replicas(), older)
}

func (s *Stream) hasFiles() bool { return s.Config.Storage != api.StorageMemory && !s.Restoring }

// MissingVolume says why a stream with one copy is offline although its server is up, and lists an operator's choices.
func MissingVolume(server string) string {
	return fmt.Sprintf("its only replica is in another data directory of server %q. Start that server with the right volume. "+
		"If the volume is lost, delete the stream or remove the server (see docs/operations.md#a-volume-is-lost)", server)
}

// MissingVolumes lists an operator's choices for a group whose replicas are all empty.
const MissingVolumes = "Start its servers with the right volumes, and rescue the stream. " +
	"If the volumes are lost, rescue or delete the stream (see docs/operations.md#a-volume-is-lost)"

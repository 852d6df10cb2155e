package api

import (
	"cmp"

	"peregrine/sublist"
)

// Sizes of a snapshot, in bytes.
const (
	snapshotChunk     = 128 << 10
	snapshotChunkMin  = 1 << 10
	snapshotChunkMax  = 1 << 20
	snapshotWindow    = 8 << 20
	snapshotWindowMin = 1 << 10
	snapshotWindowMax = 32 << 20
)

// Check completes the sizes, and refuses a subject to which nothing can be delivered.
func (r *StreamSnapshotRequest) Check() *Error {
	if !sublist.IsValidPublishSubject(r.DeliverSubject) || IsReserved(r.DeliverSubject) {
		return ErrSnapshotDeliverSubjectInvalid.Err()
	}
	r.ChunkSize = cmp.Or(r.ChunkSize, snapshotChunk)
	r.WindowSize = cmp.Or(r.WindowSize, snapshotWindow)
	r.ChunkSize = min(max(r.ChunkSize, snapshotChunkMin), snapshotChunkMax)
	r.WindowSize = max(min(max(r.WindowSize, snapshotWindowMin), snapshotWindowMax), r.ChunkSize)
	return nil
}

package engine

import (
	"errors"
	"sync"

	"peregrine/internal/base/fields"
	"peregrine/jetstream/store"
	"peregrine/raft"
)

// A replica writes the messages of a large entry straight to their block, and logs only a short form of the entry, see
// store.Messages.ShortenEntry. Each replica decides alone. Such an entry needs two fsyncs, so it pays off only in a flood:
//
//	an entry with two chunks of messages    begins a flood
//	an entry with a quarter of a chunk      is written directly in a flood, which ends after floodEntries smaller entries
//
// The messages must average at least a sixteenth of a chunk, which is 8 KiB. With smaller ones, the CPU is the limit. On a slow
// disk, the entry of a lone message stays whole.
//
// Shape of the record: length of raft's head (uvarint) | that head | the short entry.

// directEntries is a group's state for direct writes.
type directEntries struct {
	least     int  // the size from which a record goes directly to its block
	flood     int  // number of entries until the flood ends
	proposing bool // raft is handling this replica's own proposal
	marked    Mark // of the newest short entry
	large     Mark // of the newest large record
	bytes     int  // of such entries since the last checkpoint began
}

const (
	floodEntries = 16
	// directCheckpoint is the size of short entries that causes a checkpoint. They do not fill the log, but startup reads them.
	directCheckpoint = 128 << 20
	// directOpenMax is the size at which a leader proposes its open entry before the end of the step. The entries of a run
	// split messages, and are never short.
	directOpenMax = 768 << 10
)

// directWriter is a GroupApp that allows short entries.
type directWriter interface {
	// WritesDirectly reports whether the group may write short entries.
	WritesDirectly() bool
}

// flooded reports whether the group writes short entries at present.
func (g *Group) flooded() bool { return g.direct.flood > 0 }

// mayShorten reports whether the group may give a short entry to the log now.
func (g *Group) mayShorten() bool {
	st := g.stream
	app, ok := g.app.(directWriter)
	return ok && g.direct.least >= 0 && st.owner != nil && g.host.takesShortEntries() &&
		g.content.live && g.snapshotInstall == nil && g.long == nil && !st.paused() && st.mayWriteDirectly() && app.WritesDirectly()
}

// logShort adds the short form of an entry to the log. It returns its mark, or 0 if the log has to take the whole entry.
func (g *Group) logShort(head, entry []byte) Mark {
	st := g.stream
	d := &g.direct
	chunk := st.direct.least / floodChunks
	least := 2 * chunk
	if d.least > 0 {
		least = d.least
	} else if d.flood > 0 {
		least, d.flood = chunk/4, d.flood-1
	}
	if len(entry) < max(least, pieceHead+8) || entry[0] != entryVersion || entry[1]&^entryLong != 0 || !g.mayShorten() {
		return 0
	}
	offsets, bytes := messagesOf(entry)
	if bytes < least || (d.least == 0 && bytes < len(offsets)*(chunk/16)) {
		return 0
	}
	if d.least == 0 && g.host.isLoneOnSlowDisk(&d.large) && len(offsets) == 1 {
		return 0
	}
	var directs []directChunk
	record := append(fields.Append(g.memory.short[:0], uint64(len(head))), head...)
	record = st.Messages.ShortenEntry(record, entry, offsets, little.Uint64(entry[pieceHead:]), d.proposing, func(chunk *store.Direct, n int) {
		directs = append(directs, directChunk{chunk, n})
	})
	if record == nil {
		return 0
	}
	d.marked = g.host.appendRecord(g, kindRaftShort, record, nil, directs, len(head)+len(entry))
	if cap(record) <= smallBufferBytes {
		g.memory.short = record
	}
	d.flood = floodEntries
	if d.bytes += bytes; d.bytes >= directCheckpoint && !st.want {
		g.wantCheckpoint()
	}
	return d.marked
}

// messagesOf returns the offsets and the size of the messages in an entry that is a whole change set.
func messagesOf(entry []byte) (offsets []int, bytes int) {
	f := fields.Reader{Rest: entry[pieceHead:]}
	for f.Take(8); len(f.Rest) > 0; {
		if owner, kind, data := readRecord(&f); !f.Failed() && owner == 0 && kind == store.LogMessage {
			offsets = append(offsets, len(entry)-len(f.Rest)-len(data))
			bytes += len(data)
		}
	}
	return offsets, bytes
}

// awaitsShortEntries reports whether the log still has to write short entries. A reload waits for them, because only their
// records tell the new store which places are taken.
func (g *Group) awaitsShortEntries() bool { return g.direct.marked > g.host.syncedMark() }

// recoverShort passes the record of a short entry to a recovery. It returns the size of the entry, or 0 if the
// checkpoint replaces it. Errors: ErrCorrupt, store.ErrCorrupt, and those of the file system.
func (c *groupContent) recoverShort(rec *raft.Recovery, record []byte) (n int, err error) {
	f := fields.Reader{Rest: record}
	head := f.Bytes()
	if f.Failed() {
		return 0, errEntry
	}
	if rec.Replaces(head) { // its chunks may be gone
		rec.Record(head)
		return 0, nil
	}
	whole := restoredEntries.Get().(*[]byte)
	defer restoredEntries.Put(whole)
	if *whole, err = c.messages.RestoreEntry(append((*whole)[:0], head...), f.Rest); err != nil {
		return 0, err
	}
	rec.Record(*whole)
	return len(*whole), nil
}

// restoredEntries has the memory for recoverShort. All groups share it, because a start replays all of them side by side.
var restoredEntries = sync.Pool{New: func() any { return new([]byte) }}

// replayShort is recoverShort during the opening. A damaged chunk counts as a damaged record of the log.
func (g *Group) replayShort(record []byte) {
	c := g.content
	n, err := c.recoverShort(g.recovery, record)
	switch g.direct.bytes += n; {
	case errors.Is(failure(err), raft.ErrLostState):
		g.host.logf("engine: an entry of group %d cannot be read: %v", g.spec.Group, err)
		g.recovery.Damage()
	case err != nil:
		c.err = err
	}
}

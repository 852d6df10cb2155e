package engine

import (
	"sync/atomic"

	"peregrine/jetstream/commitlog"
	"peregrine/jetstream/store"
)

// directChoice decides which messages of a stream are written directly to their block. Such a message is written once
// instead of twice, but its batch needs two fsyncs instead of one.
//
//	size               written directly
//	from directAlways  always
//	from directBulk    in a run of such messages, like the chunks of an object; with a sync
//	                   interval, only if the publishers do not wait for each acknowledgement
//	from directLeast   in a run, if the publishers do not wait for each acknowledgement
//	smaller ones       in shared chunks, during a flood; the store sets their least size
//
// On a slow disk, a lone message always goes to the log.
type directChoice struct {
	fixed bool // StreamOptions.DirectBytes decides alone
	run   int  // bytes of recent messages from directLeast on, less those of smaller ones
	large Mark // of the newest large record

	last   Mark // the newest record that refers to a direct write
	leftTo Mark // the newest record of the stream or its consumers that others have overtaken
	kept   Mark // StreamAsset.Durable when leftTo was set

	// A flood begins when floodChunks chunks of a stream arrive before the first of their messages is durable. An fsync of
	// the stream's file then costs less than a second write.
	first   Mark // of that message
	arrived int  // bytes since that message
	flood   int  // bytes until the flood ends, unless it begins again
	least   int  // floodChunks in bytes
}

const (
	directAlways = 256 << 10
	directBulk   = 120 << 10
	directLeast  = 30 << 10 // the padding of such a message is at most an eighth of it
	directRun    = 4 << 20  // value of run at which a run begins

	floodChunks = 4
	floodLength = 8 // in units of directChoice.least
)

// logged counts a record of size bytes that goes to the log.
func (c *directChoice) logged(size int) {
	if size >= directLeast {
		c.run = min(c.run+size, 2*directRun)
	} else if c.run > 0 {
		c.run -= size
	}
}

// TakesDirect implements store.SelectiveLog.
func (a *asset) TakesDirect(size int) bool {
	s := a.shard
	c := &a.stream.direct
	switch {
	case !a.stream.mayWriteDirectly():
		return false
	case c.fixed:
		return true
	case s.writer.isLoneOnSlowDisk(&c.large):
		return false
	case size >= directAlways:
		return true
	case c.run < directRun:
		return false
	}
	return a.marked > a.stream.Durable() || (size >= directBulk && s.engine.options.Log.SyncInterval <= 0)
}

// isLoneOnSlowDisk reports whether the disk is slow, and the previous large record of a stream is durable. A direct write would make
// the publisher wait for four writes in a row: the message, two for the new size of its file, and the log. It sets previous to
// the mark of the next record.
func (w *logWriter) isLoneOnSlowDisk(previous *Mark) bool {
	lone := *previous <= w.durable
	*previous = w.mark + 1
	return lone && w.log.Latency() > 0
}

// mayWriteDirectly reports whether the stream has its folder, and its checkpoints keep up. Only a full log makes
// publishers wait for them.
func (st *StreamAsset) mayWriteDirectly() bool {
	return st.unfiled == nil && st.Messages.Garbage() <= max(st.shard.engine.room.bytes.Load()/16, 1<<20)
}

// Shares is called by the store only. It reports whether a record goes to a direct chunk with its neighbours.
func (a *asset) Shares(size int) bool {
	s := a.shard
	c := &a.stream.direct
	if s.writer.sealer != nil || s.failed != nil || s.engine.options.Log.SyncInterval > 0 { // a sealer would read a reference too early
		return false
	}
	if c.first <= a.stream.Durable() {
		c.first = s.writer.mark + 1
		c.arrived = 0
	}
	c.arrived += size
	c.flood = max(c.flood-size, 0)
	if c.arrived >= c.least {
		c.flood = floodLength * c.least
	}
	return c.flood > 0 && a.marked > a.stream.Durable() && a.stream.mayWriteDirectly()
}

// AppendShared is called by the store only. It logs the reference to a record in a shared chunk.
func (a *asset) AppendShared(kind uint8, reference []byte, size int, d *store.Direct, end func()) {
	s := a.shard
	a.stream.wrote(size, false)
	s.writer.add(a.owner, commitlog.Kind(kind), nil, reference)
	a.marked = s.writer.mark
	if end != nil {
		s.writer.sharing = append(s.writer.sharing, end)
	}
	s.writer.addDirect(a.stream, d, size)
}

// endSharing completes the shared chunks and their references, before the log gets them.
func (w *logWriter) endSharing() {
	for _, end := range w.sharing {
		end()
	}
	clear(w.sharing)
	w.sharing = w.sharing[:0]
}

// Runs implements store.SelectiveLog. A consumer will read the messages soon.
func (a *asset) Runs() *atomic.Int32 {
	if len(a.stream.consumers) > 0 {
		return nil
	}
	return &a.shard.engine.room.runs
}

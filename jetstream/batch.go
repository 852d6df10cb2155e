package jetstream

import (
	"sync"

	"peregrine/jetstream/api"
)

// itemKind is the kind of a message for a shard.
type itemKind uint8

const (
	itemPublish itemKind = iota // a message for a stream's subject
	itemAck                     // an acknowledgement
	itemFlow                    // an answer to a flow control request
	itemNext                    // a pull request
	itemDirect                  // a direct get
	itemCall                    // an API request
	itemOrigin                  // a message from the origin of a mirror or source
)

// item is one message for a shard.
type item struct {
	kind     itemKind
	trial    bool // the message is only checked, not stored
	loop     int32
	stream   *Stream
	consumer *Consumer    // for itemAck, itemFlow and itemNext
	call     *call        // for itemCall
	origin   *originLink  // for itemOrigin
	traced   func(Traced) // of itemPublish; nil if nobody asked

	data                   []byte // subject, reply, header and payload, one after the other
	subject, reply, header uint32 // their lengths
}

// parts returns the parts of data.
func (i *item) parts() (subject, reply, header, payload []byte) {
	a, b, c := i.subject, i.subject+i.reply, i.subject+i.reply+i.header
	return i.data[:a:a], i.data[a:b:b], i.data[b:c:c], i.data[c:]
}

// size returns the memory of the item, for limits.
func (i *item) size() int64 {
	if i.call != nil {
		return itemBytes + int64(i.call.size)
	}
	return itemBytes + int64(len(i.data))
}

// batch holds the messages that one turn of a loop sends to a shard. It owns its
// memory, which is reused when the shard has handled the batch.
type batch struct {
	items []item
	room  []byte
	bytes int
	kept  bool // a paused errand uses the items, so the memory is not reused
}

const (
	roomBytes = 64 << 10
	roomMax   = 256 << 10 // size of the memory that a released batch keeps
)

var batches = sync.Pool{New: func() any { return new(batch) }}

// add copies a message into the batch.
func (b *batch) add(kind itemKind, in *Incoming) *item {
	n := len(in.Subject) + len(in.Reply) + len(in.Header) + len(in.Payload)
	if cap(b.room)-len(b.room) < n {
		// Earlier items keep their memory.
		b.room = make([]byte, 0, max(n, roomBytes))
	}
	from := len(b.room)
	b.room = append(append(append(append(b.room, in.Subject...), in.Reply...), in.Header...), in.Payload...)
	b.items = append(b.items, item{})
	i := &b.items[len(b.items)-1] // filled in place: copying a struct that was just written stalls the processor
	i.kind, i.trial, i.loop, i.data = kind, in.Trial, int32(in.Loop), b.room[from:len(b.room):len(b.room)]
	i.subject, i.reply, i.header = uint32(len(in.Subject)), uint32(len(in.Reply)), uint32(len(in.Header))
	b.bytes += n + itemBytes
	return i
}

// onlyForLog reports whether all items are messages for streams in files.
func (b *batch) onlyForLog() bool {
	for i := range b.items {
		if it := &b.items[i]; it.kind != itemPublish || it.stream.config.Load().Storage != api.StorageFile {
			return false
		}
	}
	return true
}

// itemBytes is the size of an item without its data, for limits.
const itemBytes = 128

// release releases the batch's memory for reuse.
func (b *batch) release() {
	if b.kept {
		return
	}
	clear(b.items)
	b.items, b.bytes, b.room = b.items[:0], 0, b.room[:0]
	if cap(b.room) > roomMax {
		b.room = nil
	}
	batches.Put(b)
}

// feeder collects the messages of one loop for the shards. The loop owns it.
type feeder struct {
	batches []*batch // by shard
	dirty   bool
	room    []byte   // for the header of an answer
	_       [64]byte // keeps the feeders of different loops in different cache lines
}

// batchItems is the number of messages after which a batch leaves before the end of the turn, so
// that the shard works while the loop reads on.
const batchItems = 128

func (f *feeder) batch(s *shard) *batch {
	b := f.batches[s.index]
	if b != nil && len(b.items) >= batchItems {
		s.post(b)
		b = nil
	}
	if b == nil {
		b = batches.Get().(*batch)
		f.batches[s.index] = b
	}
	f.dirty = true
	return b
}

// EndTurn sends the messages that a loop has collected since the last call to the
// shards. The loop calls it at the end of each turn in which a Receiver has taken a
// message.
func (js *JetStream) EndTurn(loop int) {
	f := &js.feeders[loop]
	if !f.dirty {
		return
	}
	f.dirty = false
	for i, b := range f.batches {
		if b != nil {
			f.batches[i] = nil
			if js.shards[i].publishNow(b); len(b.items) > 0 {
				js.shards[i].post(b)
			} else {
				b.release()
			}
		}
	}
}

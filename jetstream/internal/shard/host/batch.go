package host

import (
	"bytes"
	"encoding/binary"
	"sync"
	"sync/atomic"

	"peregrine/internal/base/receipt"
	"peregrine/internal/seams/peers"
	"peregrine/internal/vfs"
	"peregrine/jetstream/api"
	"peregrine/jetstream/internal/base/directory"
	"peregrine/jetstream/internal/base/port"
	"peregrine/jetstream/internal/shard/leader"
	"peregrine/jetstream/internal/state/call"
	"peregrine/jetstream/internal/transport/wire"
	"peregrine/jetstream/stream"
)

// Batch holds the messages that one turn of a loop sends to a shard. The loop owns the batch until
// Post or Submit. The methods that add a message copy it, and return the verdict for its client.
type Batch struct {
	shard  *Shard
	items  []Item
	buf    []byte
	pooled []wire.Buffer // the memory of buf and of earlier items
	bytes  int
	others int // number of items that are not publishes

	forFollower bool // a follower answers a get of the batch
	kept        bool // a paused task uses the items, so the memory is not reused

	runs     []run // the shard divides the items into these
	runsLeft int

	// Post sets these.
	link    posted
	posted  int64         // the steady time; 0 for a batch without publishes
	counter *atomic.Int32 // of the inbox
}

// ItemKind says what an Item is for.
type ItemKind uint8

const (
	ItemPublish  ItemKind = iota // a message for a stream's subject
	ItemAck                      // an acknowledgement; its subject is that of appendAcked
	ItemFlow                     // an answer to a flow control request
	ItemPull                     // a pull request
	ItemDirect                   // a direct get
	ItemCall                     // an API request
	ItemAbsent                   // a message for a consumer that does not exist
	ItemSource                   // a message from the origin of a mirror or source
	ItemNumbered                 // a record of a producer, see numbered.go
)

// Item is one message for a shard.
type Item struct {
	Kind     ItemKind
	trial    bool // the message is only checked, not stored
	Held     bool // the get has waited for a replica, or need not wait
	Own      bool // the get or publish comes from a client of this server
	Declined bool // the replica may lack a write that the get has to show
	Loop     int32
	stream   *Stream
	Consumer *directory.Consumer // for ItemAck, ItemFlow and ItemPull
	request  *request            // for ItemCall
	source   *leader.Source      // for ItemSource
	Traced   func(port.Traced)   // for ItemPublish; nil if nobody asked
	share    receipt.Share       // for ItemPublish
	producer peers.ServerID      // for ItemNumbered
	After    *peers.Position     // for ItemPull and ItemDirect; may be nil
	Fence    uint64              // for ItemPublish and ItemAck: the message precedes this fence and all later ones, see Stream.Fence

	Data                            []byte // subject, reply, header and payload, one after the other
	SubjectLen, ReplyLen, HeaderLen uint32
}

// request is a call with the function that answers it.
type request struct {
	call    *call.Call
	handler leader.Handler
}

const (
	ItemBytes = 128       // size of an item without its data, for limits
	bufLeast  = 1 << 10   // first size of the memory for data; each loop may have a batch for each shard
	bufBytes  = 64 << 10  // size up to which that memory grows for small messages
	bufMax    = 256 << 10 // size above which that memory is not pooled
)

var batches = sync.Pool{New: func() any { return new(Batch) }}

// NewBatch returns an empty batch for the shard. Any goroutine may call it.
func (s *Shard) NewBatch() *Batch {
	b := batches.Get().(*Batch)
	b.shard = s
	return b
}

// Len returns the number of messages in the batch.
func (b *Batch) Len() int { return len(b.items) }

// AddPublish adds a message for a subject of the stream.
func (b *Batch) AddPublish(st *Stream, in *port.Incoming) port.Verdict {
	if in.Unpaced && (fullQueue{st}).overflows() {
		Dropped(st, "the queue of the stream is full")
		return port.Taken
	}
	i := b.add(ItemPublish, st, in)
	i.Own = port.FromClient(in)
	i.Fence = st.fenceOf(in)
	if in.Receipt != nil && !st.replicated.Load() { // without a number, another replica may store the message unnoticed
		i.share = in.Share(st.handle.Account.Name, st.handle.Name)
	}
	if in.Trace != nil {
		i.Traced = in.Trace.Stores(st.handle.Name)
	}
	return publishVerdict(st, in)
}

// AddCopy adds a message that the origin of a mirror or source has delivered.
func (b *Batch) AddCopy(st *Stream, src *leader.Source, in *port.Incoming) port.Verdict {
	b.add(ItemSource, st, in).source = src
	return st.verdict(in, forWriters)
}

// AddPull adds a pull request.
func (b *Batch) AddPull(st *Stream, c *directory.Consumer, in *port.Incoming) port.Verdict {
	i := b.add(ItemPull, st, in)
	i.Consumer = c
	i.After = positionOf(st, in)
	return st.verdict(in, forConsumers)
}

// AddFlowControl adds the answer to a flow control request.
func (b *Batch) AddFlowControl(st *Stream, c *directory.Consumer, in *port.Incoming) port.Verdict {
	b.add(ItemFlow, st, in).Consumer = c
	return st.verdict(in, forConsumers)
}

// AddAck adds an acknowledgement whose subject the caller has parsed into ack.
func (b *Batch) AddAck(st *Stream, c *directory.Consumer, ack *api.Ack, in *port.Incoming) port.Verdict {
	var numbers [ackedBytes]byte
	i := b.addAs(ItemAck, st, appendAcked(numbers[:0], ack), in)
	i.Consumer, i.Fence = c, st.fenceOf(in)
	return st.verdict(in, forConsumers)
}

// AddEarlyAck is AddAck for a standby stream, which has no consumers yet. The consumer name is stored in place of the header.
func (b *Batch) AddEarlyAck(st *Stream, ack *api.Ack, in *port.Incoming) port.Verdict {
	return b.AddAck(st, nil, ack, &port.Incoming{Loop: in.Loop, Reply: in.Reply, Header: ack.Consumer, Payload: in.Payload,
		Fence: in.Fence, Linked: in.Linked, Routed: in.Routed})
}

// AddAbsent adds a message for a consumer that does not exist. Its client gets "no responders".
func (b *Batch) AddAbsent(st *Stream, in *port.Incoming) port.Verdict {
	b.add(ItemAbsent, st, &port.Incoming{Loop: in.Loop, Subject: in.Subject, Reply: in.Reply})
	return st.verdict(in, forReaders)
}

// AddDirectGet adds a direct get.
func (b *Batch) AddDirectGet(st *Stream, in *port.Incoming) port.Verdict {
	i := b.add(ItemDirect, st, in)
	i.Own = OwnGet(in)
	i.After = positionOf(st, in)
	b.forFollower = b.forFollower || (st.replicated.Load() && !st.Leads())
	return st.getVerdict(in)
}

// AddCall adds a request to the API, which h answers. The shard owns c from now on.
func (b *Batch) AddCall(st *Stream, c *call.Call, h leader.Handler) port.Verdict {
	in := &port.Incoming{Loop: c.Loop}
	b.add(ItemCall, st, in).request = &request{c, h}
	b.bytes += c.Size()
	if c.Kind.Get {
		return st.getVerdict(in)
	}
	return st.verdict(in, forWriters)
}

func (b *Batch) add(kind ItemKind, st *Stream, in *port.Incoming) *Item {
	return b.addAs(kind, st, in.Subject, in)
}

// addAs copies a message into the batch, with subject instead of its own.
func (b *Batch) addAs(kind ItemKind, st *Stream, subject []byte, in *port.Incoming) *Item {
	n := len(subject) + len(in.Reply) + len(in.Header) + len(in.Payload)
	if cap(b.buf)-len(b.buf) < n {
		b.replaceBuffer(max(n, bufLeast, min(4*cap(b.buf), bufBytes)))
	}
	from := len(b.buf)
	b.buf = append(append(append(append(b.buf, subject...), in.Reply...), in.Header...), in.Payload...)
	b.items = append(b.items, Item{})
	i := &b.items[len(b.items)-1] // filled in place: copying a struct that was just written stalls the CPU
	i.Kind = kind
	i.trial = in.Trial
	i.Loop = int32(in.Loop)
	i.stream = st
	i.Data = b.buf[from:len(b.buf):len(b.buf)]
	i.SubjectLen = uint32(len(subject))
	i.ReplyLen = uint32(len(in.Reply))
	i.HeaderLen = uint32(len(in.Header))
	b.bytes += n + ItemBytes
	if kind != ItemPublish && kind != ItemNumbered {
		b.others++
	}
	return i
}

// replaceBuffer gives the batch new memory for data. Earlier items keep theirs.
func (b *Batch) replaceBuffer(size int) {
	if size > bufMax {
		b.buf = vfs.DirtyBuffer(size)[:0]
		return
	}
	var buffer wire.Buffer
	buffer.Grow(size)
	b.pooled = append(b.pooled, buffer)
	b.buf = buffer.Bytes
}

// onlyForLog reports whether all items are messages for unreplicated file-backed streams.
func (b *Batch) onlyForLog() bool {
	for i := range b.items {
		if it := &b.items[i]; it.Kind != ItemPublish || it.stream.inMemory || it.stream.replicated.Load() {
			return false
		}
	}
	return true
}

// hasOnlyGets reports whether all items are direct gets from one loop.
func (b *Batch) hasOnlyGets() bool {
	for i := range b.items {
		if it := &b.items[i]; it.Kind != ItemDirect || it.Loop != b.items[0].Loop {
			return false
		}
	}
	return len(b.items) > 0
}

// release frees the batch's memory for reuse. The batch keeps no buffer, because limits would not count it behind a small message.
func (b *Batch) release() {
	if b.kept {
		return
	}
	clear(b.items)
	for i := range b.pooled {
		b.pooled[i].Free()
	}
	b.pooled = b.pooled[:0]
	b.forFollower = false
	clear(b.runs)
	b.runs = b.runs[:0]
	b.others = 0
	b.posted = 0
	b.counter = nil
	b.shard = nil
	b.items = b.items[:0]
	b.bytes = 0
	b.buf = nil
	batches.Put(b)
}

// Parts returns the parts of Data.
func (i *Item) Parts() (subject, reply, header, payload []byte) {
	a := i.SubjectLen
	b := i.SubjectLen + i.ReplyLen
	c := i.SubjectLen + i.ReplyLen + i.HeaderLen
	return i.Data[:a:a], i.Data[a:b:b], i.Data[b:c:c], i.Data[c:]
}

// requestLoop returns the loop for the answer to a get or an API request. It is the loop of the same client's PubAcks.
func requestLoop(st *Stream, arrived int) int {
	if st.handle.Config().Republish == nil {
		return arrived
	}
	return st.shard.config.Env.LoopOf(st.handle.Name)
}

// StatusLoop returns the loop for a status that answers the item. For a pull request, that is the loop of the consumer's deliveries.
func (i *Item) StatusLoop() int {
	subject, _, _, _ := i.Parts()
	if !bytes.HasPrefix(subject, []byte(PullPrefix)) {
		return int(i.Loop)
	}
	consumer := subject[bytes.LastIndexByte(subject, '.')+1:]
	return i.stream.shard.config.Env.PullLoop(int(i.Loop), i.stream.handle.Name, string(consumer))
}

// Size returns the memory of the item, for limits.
func (i *Item) Size() int64 {
	if i.request != nil {
		return ItemBytes + int64(i.request.call.Size())
	}
	return ItemBytes + int64(len(i.Data))
}

// Message returns the message of an ItemPublish. It uses the item's memory.
func (i *Item) Message() stream.Message {
	subject, reply, header, payload := i.Parts()
	return stream.Message{Subject: subject, Reply: reply, Header: header, Payload: payload, Trial: i.trial, FromClient: i.Own}
}

// isGet reports whether the item is a request for stored messages.
func (i *Item) isGet() bool {
	return i.Kind == ItemDirect || (i.Kind == ItemCall && i.request.call.Kind.Get)
}

const ackedBytes = 32

// appendAcked appends the numbers of an ack subject, so that the shard need not parse the subject again.
//
// Shape, little-endian: stream sequence u64 | consumer sequence u64 | deliveries u64 | time i64.
func appendAcked(dst []byte, a *api.Ack) []byte {
	for _, n := range [...]uint64{a.StreamSeq, a.ConsumerSeq, a.Deliveries, uint64(a.Time)} {
		dst = binary.LittleEndian.AppendUint64(dst, n)
	}
	return dst
}

// readAcked decodes the result of appendAcked.
func readAcked(b []byte) leader.Acked {
	le := binary.LittleEndian
	return leader.Acked{StreamSeq: le.Uint64(b), ConsumerSeq: le.Uint64(b[8:]), Deliveries: le.Uint64(b[16:]), Time: int64(le.Uint64(b[24:]))}
}

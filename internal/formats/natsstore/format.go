package natsstore

import (
	"encoding/binary"
	"math"
	"math/bits"

	"peregrine/internal/base/fields"
	"peregrine/jetstream/store"
	"peregrine/jetstream/store/seqset"
)

var little = binary.LittleEndian

// Sizes of the fixed parts of a record, in bytes.
const (
	HeadBytes = 22
	sumBytes  = 8
)

const (
	headerBit    = 1 << 31 // in the length: the record has a header
	erasedBit    = 1 << 63 // in the sequence
	tombstoneBit = 1 << 62 // in the sequence
	seqMax       = tombstoneBit - 1
)

// A Head is the fixed beginning of a record.
type Head struct {
	Size      int // bytes of the whole record
	Seq       uint64
	Time      int64 // Unix nanoseconds
	Erased    bool  // the record only keeps the place of a sequence
	Tombstone bool  // the message Seq is deleted

	subject int // length
	header  bool
}

// ParseHead reads the first HeadBytes of b. ok is false if the sizes contradict each other.
//
// Shape of a record, little-endian: length u32 | sequence u64 | time i64 | length of the subject
// u16 | subject | [length of the header u32 | header] | payload | sum u64. The sum covers all but
// the three lengths.
func ParseHead(b []byte) (h Head, ok bool) {
	size := little.Uint32(b)
	seq := little.Uint64(b[4:])
	h = Head{
		Size: int(size &^ headerBit), Seq: seq & seqMax, Time: int64(little.Uint64(b[12:])),
		Erased: seq&erasedBit != 0 || seq == 0, Tombstone: seq&tombstoneBit != 0,
		subject: int(little.Uint16(b[20:])), header: size&headerBit != 0,
	}
	return h, h.Size >= HeadBytes+h.content()+sumBytes
}

// content returns the offset of header or payload, counted from the end of the head.
func (h *Head) content() int {
	if h.header {
		return h.subject + 4
	}
	return h.subject
}

// Message fills m from rest, which is the record without its head. m aliases rest. The result is
// false if the header does not fit into the record.
func (h *Head) Message(rest []byte, m *store.Message) bool {
	body := rest[h.content() : len(rest)-sumBytes]
	*m = store.Message{Seq: store.Seq(h.Seq), Time: h.Time, Subject: rest[:h.subject:h.subject], Payload: body}
	if h.header {
		n := little.Uint32(rest[h.subject:])
		if int64(n) > int64(len(body)) {
			return false
		}
		m.Header, m.Payload = body[:n:n], body[n:]
	}
	return true
}

// An Index describes the messages that a stream had at one moment.
type Index struct {
	Msgs, Bytes uint64
	First, Last uint64
	LastTime    int64      // Unix nanoseconds
	Spans       seqset.Set // for each block, the sequences from its first to its last message
	Deleted     seqset.Set // the sequences without a message in Spans
	LastBlock   uint64     // number of the block that was being written
}

// ParseIndex reads the decrypted content of index.db.
//
// Shape: magic u8 (11) | version u8, 1 to 4 | uvarints: messages, bytes, first; first time
// varint; last uvarint; last time varint | subjects: count, and for each its length, the
// subject, its messages, first and, with several messages or from version 4, last block |
// blocks: count, and for each number, bytes, first, time, last, time, deleted ones, from
// version 2 those with a TTL, from 3 schedules, and if some are deleted a set of them.
func ParseIndex(b []byte) (x *Index, ok bool) {
	if len(b) < 2 || b[0] != 11 || b[1] == 0 || b[1] > 4 {
		return nil, false
	}
	version := b[1]
	n := fields.Reader{Rest: b[2:]}
	x = &Index{Msgs: n.Number(), Bytes: n.Number(), First: n.Number()}
	n.Signed()
	x.Last = n.Number()
	x.LastTime = n.Signed()
	for range n.Count(1) {
		n.Bytes()
		total, _ := n.Number(), n.Number()
		if total > 1 || version >= 4 {
			n.Number()
		}
	}
	for range n.Count(1) {
		x.readBlock(&n, version)
	}
	return x, !n.Failed() && x.First <= x.Last+1 && x.Last < math.MaxInt64
}

func (x *Index) readBlock(n *fields.Reader, version uint8) {
	x.LastBlock, _ = n.Number(), n.Number()
	first, _, last, _ := n.Number(), n.Signed(), n.Number(), n.Signed()
	deleted := n.Number()
	for range min(version-1, 2) {
		n.Number()
	}
	addRange(&x.Spans, first, last)
	if deleted > 0 {
		readSet(n, &x.Deleted)
	}
}

// addRange adds those of the numbers from first to last that can be sequences.
func addRange(set *seqset.Set, first, last uint64) {
	if first, last = max(first, 1), min(last, seqMax); first <= last {
		set.Add(first, last)
	}
}

// readSet reads a set of sequences.
//
// Shape: magic u8 (22) | version u8 | nodes u32 | size u32, and for each node the sequence of its
// first bit u64 | words u64: 64 of them in version 1, 32 in version 2 | u16.
func readSet(n *fields.Reader, set *seqset.Set) {
	head := n.Take(10)
	if n.Failed() || head[0] != 22 || head[1] == 0 || head[1] > 2 {
		n.Fail()
		return
	}
	words := 64 / int(head[1])
	for range little.Uint32(head[2:]) {
		node := n.Take(uint64(8 + 8*words + 2))
		if n.Failed() {
			return
		}
		for i := range words {
			at := min(little.Uint64(node), seqMax+1) + uint64(64*i)
			for word := little.Uint64(node[8+8*i:]); word != 0; {
				zeros := bits.TrailingZeros64(word)
				ones := bits.TrailingZeros64(^(word >> zeros))
				addRange(set, at+uint64(zeros), at+uint64(zeros+ones-1))
				word, at = word>>(zeros+ones), at+uint64(zeros+ones)
			}
		}
	}
}

// ConsumerState is the position of a consumer.
type ConsumerState struct {
	Delivered, AckFloor store.Position
	// Pending has the deliveries that wait for an acknowledgement. Their field Deliveries is not set.
	Pending []store.PendingMessage
	// Redelivered has, by stream sequence, the number of deliveries after the first. It also has
	// the messages that have reached the limit of deliveries and are no longer pending.
	Redelivered map[uint64]uint64
}

// ParseConsumerState reads the decrypted content of o.dat.
//
// Shape: magic u8 (22) | version u8 (2) | uvarints: ack floor, delivered, each with the consumer's
// and the stream's sequence; pending: count, base time in seconds as a varint, and for each
// sequence and delivery above the floor, seconds before the base as a varint; redelivered:
// count, and for each sequence above the floor and how often. Distances to the floor wrap around.
func ParseConsumerState(b []byte) (s *ConsumerState, ok bool) {
	if len(b) < 2 || b[0] != 22 || b[1] != 2 {
		return nil, false
	}
	n := fields.Reader{Rest: b[2:]}
	s = &ConsumerState{}
	above := func(floor store.Position) store.Position {
		return store.Position{Delivery: floor.Delivery + store.DeliverySeq(n.Number()), Stream: floor.Stream + store.Seq(n.Number())}
	}
	s.AckFloor = above(store.Position{})
	s.Delivered = above(store.Position{})
	if pending := n.Count(1); pending > 0 {
		base := n.Signed()
		for ; pending > 0 && !n.Failed(); pending-- {
			s.Pending = append(s.Pending, store.PendingMessage{
				Stream: s.AckFloor.Stream + store.Seq(n.Number()), Delivery: s.AckFloor.Delivery + store.DeliverySeq(n.Number()),
				Time: (base - n.Signed()) * 1e9,
			})
		}
	}
	if again := n.Count(1); again > 0 {
		s.Redelivered = make(map[uint64]uint64)
		for ; again > 0 && !n.Failed(); again-- {
			seq := uint64(s.AckFloor.Stream) + n.Number()
			s.Redelivered[seq] = n.Number()
		}
	}
	return s, !n.Failed()
}

// A Source is the position of a stream in one of its sources.
type Source struct {
	Index    string // the name by which the headers of copied messages identify the source
	Seq      uint64 // the last copied message of the source
	Identity string // of the source stream; may be empty
	At       uint64 // last sequence of the copying stream when the position was stored
}

// parseSources reads sources.db.
//
// Shape: version u8 (1) | count u64 | next sequence of the stream u64 | for each source, with
// uvarints: length of the name, name, sequence, length of the identity, identity.
func parseSources(b []byte) (list []Source, ok bool) {
	if len(b) < 17 || b[0] != 1 {
		return nil, false
	}
	at := max(little.Uint64(b[9:]), 1) - 1
	n := fields.Reader{Rest: b[17:]}
	for count := little.Uint64(b[1:]); count > 0 && !n.Failed(); count-- {
		list = append(list, Source{Index: string(n.Bytes()), Seq: n.Number(), Identity: string(n.Bytes()), At: at})
	}
	return list, !n.Failed()
}

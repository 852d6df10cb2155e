package consumerstate

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"fmt"
	"math"
	"slices"

	"peregrine/internal/base/fields"
	"peregrine/jetstream/store/internal/format"
)

// This file has the pieces of a consumer's state, and all code that copies, compares or encodes them one by one.
// The doc.go of package store says how to add a piece.

// A DeliverySeq counts a consumer's deliveries.
type DeliverySeq uint64

// A Position is a delivery: its own sequence and that of the message.
type Position struct {
	Delivery DeliverySeq
	Stream   format.Seq
}

// A PendingMessage is a delivered message without an acknowledgement.
type PendingMessage struct {
	Stream     format.Seq
	Delivery   DeliverySeq // sequence of the last delivery
	Time       int64       // time of the last delivery, Unix nanoseconds
	Deliveries uint32
}

// A Change is one change of a consumer: its new positions, the messages
// that became pending or were delivered again, and the messages that are no
// longer pending. The change that leads from an empty state to a state is the whole state, see Whole.
type Change struct {
	Delivered Position
	AckFloor  Position
	Pending   []PendingMessage
	Settled   []format.Seq
	// Attributes has those that were set or removed.
	Attributes []Attribute `json:",omitempty"`
}

// A State has the pieces of a Change in the form that a consumer works with. The zero value is empty.
type State struct {
	delivered  Position
	floor      Position
	pending    pendingSet
	attributes *attributeTable
	edits      *consumerEdits // changes that are not logged yet; nil: none
}

// Delivered returns the sequence of the last delivery and that of the newest delivered message.
func (c *State) Delivered() Position { return c.delivered }

// AckFloor returns the delivery and the message up to which everything is settled.
func (c *State) AckFloor() Position { return c.floor }

// Whole returns the whole state. Every copy of a consumer goes through Whole and Replace.
func (c *State) Whole() Change { return c.whole(nil) }

// whole is Whole with memory for the pending messages.
func (c *State) whole(room []PendingMessage) Change {
	return Change{Delivered: c.delivered, AckFloor: c.floor, Pending: c.AllPending(room[:0]), Attributes: c.Attributes()}
}

// Replace gives the consumer a result of Whole as its state. Commit logs that.
func Replace(c *State, whole *Change) {
	c.Clear()
	for _, a := range c.Attributes() {
		c.SetAttribute(a.Key, nil)
	}
	bySeq := func(p, q PendingMessage) int { return cmp.Compare(p.Stream, q.Stream) } // any other order is slow
	for _, p := range slices.SortedFunc(slices.Values(whole.Pending), bySeq) {
		c.Put(p)
	}
	for _, a := range whole.Attributes {
		c.SetAttribute(a.Key, a.Value)
	}
	c.Stand(whole.Delivered, whole.AckFloor)
}

// Equal reports whether two changes have the same pieces, in the same order.
func (ch *Change) Equal(other *Change) bool {
	return bytes.Equal(AppendChange(nil, ch), AppendChange(nil, other))
}

// AppendRecord appends a log record with the whole state to dst. Replay of that record gives any consumer the same state.
func (c *State) AppendRecord(dst []byte) (kind uint8, record []byte) {
	e := spareEdits.Get().(*consumerEdits)
	defer e.release()
	whole := c.whole(e.change.Pending)
	e.change.Pending = whole.Pending // the pool keeps the memory
	return Kind(&whole, true), AppendChange(dst, &whole)
}

// changeOf returns the change that the edits have made. The result is a part of e.
func (c *State) changeOf(e *consumerEdits) *Change {
	slices.Sort(e.seqs)
	ch := &e.change
	ch.Delivered = c.delivered
	ch.AckFloor = c.floor
	ch.Attributes = e.attributes
	for _, seq := range slices.Compact(e.seqs) {
		if p, ok := c.pending.get(seq); ok {
			ch.Pending = append(ch.Pending, p)
		} else if !e.cleared {
			ch.Settled = append(ch.Settled, seq)
		}
	}
	if e.cleared {
		ch.Attributes = c.Attributes()
	}
	return ch
}

// reset empties a change, and keeps the memory of its lists of messages.
func (ch *Change) reset() {
	*ch = Change{Pending: ch.Pending[:0], Settled: ch.Settled[:0]}
}

// Apply makes a change without collecting it for Commit.
func Apply(c *State, ch *Change) {
	c.delivered, c.floor = ch.Delivered, ch.AckFloor
	for _, p := range ch.Pending {
		c.pending.put(p)
	}
	for _, seq := range ch.Settled {
		c.pending.remove(seq)
	}
	c.pending.tidy()
	if c.pending.oversized() {
		c.Shrink()
	}
	for _, a := range ch.Attributes {
		c.setAttribute(a.Key, a.Value)
	}
}

// Replay applies a record of the log. Errors: ErrCorrupt, ErrVersion.
func (c *State) Replay(kind uint8, payload []byte) error {
	if !IsRecord(kind) {
		return format.UnknownRecord(kind)
	}
	e := spareEdits.Get().(*consumerEdits)
	defer e.release()
	ch := &e.change
	whole := kind == logConsumerWhole || kind == logAttributesWhole
	if !Decode(ch, payload) || Kind(ch, whole) != kind {
		return format.ErrCorrupt
	}
	if whole {
		*c = State{edits: c.edits}
	}
	Apply(c, ch)
	return nil
}

// These are the kinds of a consumer's log records, see AppendChange.
const (
	logConsumer        = 32 + iota
	logConsumerWhole   // the record has the whole state
	logAttributes      // logConsumer with attributes
	logAttributesWhole // logConsumerWhole with attributes
)

// Kind returns the kind of a change's record. whole means that it has the whole state.
func Kind(ch *Change, whole bool) uint8 {
	kind := uint8(logConsumer)
	if len(ch.Attributes) > 0 {
		kind = logAttributes
	}
	if whole {
		kind++
	}
	return kind
}

// IsRecord reports whether a log record of this kind belongs to a consumer.
func IsRecord(kind uint8) bool { return kind >= logConsumer && kind <= logAttributesWhole }

// These are the versions of a consumer's file.
const (
	VersionMin        = 1
	attributesVersion = 2 // the state has attributes
	VersionMax        = attributesVersion
)

// Version returns the oldest version of a file that can hold a whole state.
func Version(ch *Change) uint16 {
	if len(ch.Attributes) > 0 {
		return attributesVersion
	}
	return VersionMin
}

// AppendChange encodes a change: uvarints of delivered and floor, then pending:
// count, and for each message, delivery, time (zigzag), deliveries; then settled:
// count and messages; then the attributes, if there are any.
func AppendChange(dst []byte, ch *Change) []byte {
	for _, p := range []Position{ch.Delivered, ch.AckFloor} {
		dst = binary.AppendUvarint(dst, uint64(p.Delivery))
		dst = binary.AppendUvarint(dst, uint64(p.Stream))
	}
	dst = binary.AppendUvarint(dst, uint64(len(ch.Pending)))
	for _, p := range ch.Pending {
		dst = binary.AppendUvarint(dst, uint64(p.Stream))
		dst = binary.AppendUvarint(dst, uint64(p.Delivery))
		dst = binary.AppendVarint(dst, p.Time)
		dst = binary.AppendUvarint(dst, uint64(p.Deliveries))
	}
	dst = binary.AppendUvarint(dst, uint64(len(ch.Settled)))
	for _, seq := range ch.Settled {
		dst = binary.AppendUvarint(dst, uint64(seq))
	}
	if len(ch.Attributes) > 0 {
		dst = appendAttributes(dst, ch.Attributes)
	}
	return dst
}

// Decode reads the output of AppendChange into an empty change, and reports whether it is valid.
func Decode(ch *Change, b []byte) bool {
	r := &fields.Reader{Rest: b}
	for _, p := range []*Position{&ch.Delivered, &ch.AckFloor} {
		p.Delivery = DeliverySeq(r.Number())
		p.Stream = format.Seq(r.Number())
	}
	for range r.Count(4) {
		p := PendingMessage{Stream: format.Seq(r.Number()), Delivery: DeliverySeq(r.Number())}
		p.Time = r.Signed()
		p.Deliveries = uint32(r.UpTo(math.MaxUint32))
		ch.Pending = append(ch.Pending, p)
	}
	for range r.Count(1) {
		ch.Settled = append(ch.Settled, format.Seq(r.Number()))
	}
	if len(r.Rest) > 0 {
		ch.Attributes = readAttributes(r, ch.Attributes)
		return r.Done() && len(ch.Attributes) > 0
	}
	return r.Done()
}

// Describe returns a change in words, for dumps.
func Describe(ch *Change) string {
	text := fmt.Sprintf("consumer delivered %d/%d, floor %d/%d, %d pending, %d settled", ch.Delivered.Delivery,
		ch.Delivered.Stream, ch.AckFloor.Delivery, ch.AckFloor.Stream, len(ch.Pending), len(ch.Settled))
	if len(ch.Attributes) > 0 {
		text += fmt.Sprintf(", %d attributes", len(ch.Attributes))
	}
	return text
}

package stream

import (
	"iter"
	"math"
	"slices"

	"peregrine/internal/formats/idlist"
	"peregrine/jetstream/api"
	"peregrine/jetstream/store"
)

// After a restart, an unreplicated stream learns its ids from its messages. So it saves an id before the operation that may remove the
// message. The log then has the id whenever it has the removal, and a stream that removes nothing within its window saves nothing.
//
// Ids are saved in their order, a list at a time. Three kinds of ids are saved after their messages were stored, and before the
// acknowledgement: the id of a message that the stream does not keep at all, of one with a TTL, which the engine removes, and of a
// copy that its header does not identify.

// An IDSaver stores ids apart from their messages.
type IDSaver interface {
	// SaveIDs logs an idlist that continues the previous one. list is shared, and the saver counts its memory from now on.
	// newest is its last element. SaveIDs returns false if it cannot store ids at present.
	SaveIDs(list []byte, newest idlist.ID) bool
}

// These bound the reported size of a message beyond its subject, header and payload.
const overheadMin, overheadMax = 16, 34

// allIDs is above the sequence of any id.
const allIDs = store.Seq(math.MaxUint64)

// from yields the entries from a place on, each with the place after it.
func (d *IDs) from(p position) iter.Seq2[idlist.ID, position] {
	return func(yield func(idlist.ID, position) bool) {
		for p, some := d.atOrAfter(p); some; p, some = d.atOrAfter(p) {
			at, seq, id, next := d.entry(p)
			p = p&^math.MaxUint32 | position(next)
			if !yield(idlist.ID{Seq: seq, Time: at, ID: id}, p) {
				return
			}
		}
	}
}

// atOrAfter returns the place of the first entry that is not before p, or false if there is none.
func (d *IDs) atOrAfter(p position) (position, bool) {
	p = max(p, position(d.first)<<32|position(d.read))
	for i := int(uint32(p>>32) - d.first); i < len(d.chunks); i++ {
		if int(uint32(p)) < len(d.chunks[i].list) {
			return p, true
		}
		p = (p>>32 + 1) << 32
	}
	return 0, false
}

// firstUnsaved returns the sequence of the oldest id that only its message has, or 0.
func (d *IDs) firstUnsaved() store.Seq {
	if d.options.Saver == nil || len(d.chunks) == 0 {
		return 0
	}
	p, some := d.atOrAfter(d.unsaved)
	if !some {
		return 0
	}
	_, seq, _, _ := d.entry(p)
	return seq
}

// SavedThrough reports that an earlier run has saved all ids up to a sequence. The owner calls it before Learn.
func (d *IDs) SavedThrough(through store.Seq) { d.saved = max(d.saved, through) }

// saveBefore saves the ids of the messages that an operation may remove.
func (d *IDs) saveBefore(op *Op) {
	unsaved := d.firstUnsaved()
	if unsaved == 0 {
		return
	}
	through := allIDs
	switch {
	case op.Kind == OpRemove:
		through = op.Seq
	case op.Kind == OpPurge && op.Seq > 0:
		through = op.Seq - 1
	case (op.Kind == OpStore || op.Kind == OpSkip) && op.Rollup != api.RollupAll && len(op.Scheduler) == 0:
		through = d.displaced(op.Subject, len(op.Header)+len(op.Payload), unsaved)
		if op.Rollup == api.RollupSubject {
			through = max(through, d.messages.LastOf(op.Subject))
		}
	case op.Kind == OpConfigure: // applyConfigure saves all ids if the limits change
		return
	}
	d.save(through)
}

// displaced returns a sequence that is below unsaved if the limits remove no message from unsaved on for a new one. Otherwise it is
// at least the newest sequence that they may remove. size is that of header and payload.
func (d *IDs) displaced(subject []byte, size int, unsaved store.Seq) (through store.Seq) {
	c := d.config
	msgs, held := d.messages.Held()
	var removed uint64 // an upper bound
	if c.MaxMsgs > 0 && msgs >= uint64(c.MaxMsgs) {
		removed = msgs + 1 - uint64(c.MaxMsgs)
	}
	if after := held + uint64(len(subject)+size+overheadMax); c.MaxBytes > 0 && after > uint64(c.MaxBytes) {
		removed = max(removed, (after-uint64(c.MaxBytes))/overheadMin+1)
	}
	if removed > 0 {
		_, last := d.messages.Bounds()
		if older := msgs - min(msgs, uint64(last+1-unsaved)); removed > older {
			through = unsaved + store.Seq(removed)
		}
	}
	if c.MaxMsgsPerSubject > 0 {
		through = max(through, d.messages.LastOf(subject))
	}
	return through
}

// savesFor reports whether the publish of m may save ids.
func (d *IDs) savesFor(m *Message, hasID bool) bool {
	c := d.config
	size := len(m.Header) + len(m.Payload)
	fleeting := c.Retention == api.RetentionInterest || (c.MaxBytes > 0 && int64(len(m.Subject)+size+overheadMax) > c.MaxBytes)
	if fleeting && d.options.Saver != nil && hasID {
		return true
	}
	unsaved := d.firstUnsaved()
	return unsaved != 0 && d.displaced(m.Subject, size, unsaved) >= unsaved
}

// SaveDue saves the ids of messages that cannot be relied on for them. The owner calls it before their acknowledgements leave.
func (d *IDs) SaveDue() {
	if due := d.due; due != 0 {
		d.due = 0
		d.save(due)
	}
}

// save saves the ids up to a sequence, and the later ones of the same chunk. It may pause between lists.
func (d *IDs) save(through store.Seq) {
	const idsPerElement = 16 // take as long as one element of Spend
	for n := 0; ; {
		if unsaved := d.firstUnsaved(); unsaved == 0 || unsaved > through {
			return
		}
		d.messages.Spend(n / idsPerElement)
		n = 0
		start, _ := d.atOrAfter(d.unsaved)
		c := d.chunk(start)
		list := slices.Clip(c.list[uint32(start):])
		var newest idlist.ID
		var end position
		for newest, end = range d.from(start) {
			n++
			if int(uint32(end)) == len(c.list) {
				break
			}
		}
		if !d.options.Saver.SaveIDs(list, newest) {
			return
		}
		shared := min(c.own, len(list))
		c.own -= shared
		d.bytes -= shared
		d.unsaved = end
	}
}

// Removed returns what a copy of the stream cannot learn from its messages: the newest ids of the duplicate window whose messages
// are gone or do not tell them, and the losses. It may pause.
func (d *IDs) Removed(now int64) [][]byte {
	var removed idlist.Newest
	first, last := d.messages.Bounds()
	msgs, _ := d.messages.Held()
	gapless := msgs == uint64(last+1-first)
	for id := range d.from(0) {
		if gapless && id.Seq >= first && d.options.IDs == nil && !d.hasCopies { // a replicated stream may have recalled older ids later
			break
		}
		if (d.messages.Missing(id.Seq) || idlist.IsUnmarkedCopy(id.ID)) && now-id.Time < d.window {
			removed.Add(id)
		}
	}
	removed.AddLosses(d.messages.Losses())
	return removed.Lists
}

// expires reports whether a TTL ever ends.
func expires(ttl uint32) bool { return ttl != 0 && ttl != store.TTLNever }

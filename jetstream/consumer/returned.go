package consumer

import (
	"cmp"
	"maps"
	"math"
	"slices"

	"peregrine/internal/base/fields"
	"peregrine/jetstream/store"
)

// A returned message is a redriven dead letter. Its stream may have removed it, and other consumers must not get it, so it
// is stored in the consumer's state. It has an id above all sequences, under which it becomes pending like any other
// message. Clients see its former sequence, unless that could name another message of this consumer. Then they see the id.

// returnedFirst is the lowest id. Clients parse it as a signed number.
const returnedFirst store.Seq = 3 << 61

// idAbove returns the number halfway between a stream's last sequence and the highest one that clients can parse. It exceeds
// returnedFirst only for a stream with a very high first_seq.
func idAbove(last store.Seq) store.Seq {
	if last >= math.MaxInt64 {
		return last + (math.MaxUint64-last)/2
	}
	return last + (math.MaxInt64-last+1)/2
}

// isReturned reports whether a number is the id of a returned message, which may be settled, rather than a sequence of the stream.
func (e *environment) isReturned(seq store.Seq) bool { return seq >= returnedFirst && e.isHighID(seq) }

// isHighID is the rare part of isReturned, which must be inlined.
func (e *environment) isHighID(seq store.Seq) bool { return seq > e.lastStored() || e.hasReturned(seq) }

// hasReturned reports whether the state has a returned message with an id.
func (e *environment) hasReturned(id store.Seq) bool {
	return id >= returnedFirst && e.state.Attribute(numberedKey(attrReturned, id)) != nil
}

// returnedOverhead is the memory of a returned message beside its bytes.
const returnedOverhead = 128

// Bytes returns the memory of the returned messages.
func (l *DeadLetters) Bytes() int { return l.bytes }

// Return gives the consumer a message again, with a fresh count. m is borrowed. Call Run afterwards.
func (l *DeadLetters) Return(m *store.Message) {
	l.lastID = max(l.lastID+1, idAbove(l.c.lastStored()))
	shown := m.Seq
	if !l.mayShow(shown) {
		shown = l.lastID
	}
	l.bytes += l.saveReturned(l.lastID, shown, m)
	l.addReturned(l.lastID, shown, m.Seq)
}

// Gather tells whether further messages are about to return. Until they have, a consumer with keys delivers none of the new ones,
// because an earlier message of the same key may follow. It reports whether such a wait has ended; then call Run.
func (l *DeadLetters) Gather(more bool) (ended bool) {
	ended, l.gathering = l.gathering && !more, more && l.c.keys != nil
	return ended
}

// NumReturned returns the number of returned messages, including those that have failed again.
func (l *DeadLetters) NumReturned() int { return len(l.ids) }

// NumUnstored returns the number of messages that are returned, have failed, or both.
func (l *DeadLetters) NumUnstored() int {
	n := l.failed
	for _, id := range l.ids {
		if !l.c.hasFailed(id) {
			n++
		}
	}
	return n
}

// SendBack terminates all returned messages, so that they become dead letters again. l is not valid afterwards. Call Run afterwards.
func (l *DeadLetters) SendBack(detail string, now int64) {
	c := l.c
	failed := l.failed
	for _, id := range slices.Sorted(maps.Values(l.ids)) {
		if _, pending := c.state.Pending(id); !pending {
			c.pending.open()
			c.state.Put(store.PendingMessage{Stream: id, Delivery: c.state.Delivered().Delivery, Time: deliveryTime(now), Deliveries: 1})
			c.pending.count++
		}
		if !c.hasFailed(id) {
			l.fail(id, true, detail, now)
		}
	}
	if l.failed > failed {
		c.uncount()
		c.arrange(now)
	}
}

// mayShow reports whether an ack with this sequence can mean no other message.
func (l *DeadLetters) mayShow(seq store.Seq) bool {
	return seq != 0 && seq <= l.c.state.Delivered().Stream && l.ids[seq] == 0 && !l.c.Needs(seq)
}

// saveReturned stores a returned message, and returns its memory.
//
// Shape, uvarints: shown sequence | sequence | time | length of the subject | length of the header; then subject, header, payload.
func (l *DeadLetters) saveReturned(id, shown store.Seq, m *store.Message) int {
	size := len(m.Subject) + len(m.Header) + len(m.Payload)
	value := fields.Append(make([]byte, 0, 32+size), uint64(shown), uint64(m.Seq), uint64(m.Time), uint64(len(m.Subject)),
		uint64(len(m.Header)))
	l.c.state.SetAttribute(numberedKey(attrReturned, id), append(append(append(value, m.Subject...), m.Header...), m.Payload...))
	return size + returnedOverhead
}

func (l *DeadLetters) addReturned(id, shown, seq store.Seq) {
	if l.ids == nil {
		l.ids = map[store.Seq]store.Seq{}
	}
	l.ids[shown] = id
	if _, pending := l.c.state.Pending(id); !pending {
		l.queue.push(id)
		l.unsorted = l.unsorted || seq < l.newest
		l.newest = max(l.newest, seq)
		l.undelivered++
	}
}

// storedMessage is a returned message as the state has it.
type storedMessage struct {
	store.Message
	shown store.Seq
}

func (m *storedMessage) memory() int {
	return len(m.Subject) + len(m.Header) + len(m.Payload) + returnedOverhead
}

// returnedMessage decodes a returned message. Its bytes are shared and immutable.
func (e *environment) returnedMessage(id store.Seq) (m storedMessage, ok bool) {
	var shown, seq, time, subject, header uint64
	b := readNumbers(e.state.Attribute(numberedKey(attrReturned, id)), &shown, &seq, &time, &subject, &header)
	if shown == 0 || subject > uint64(len(b)) || header > uint64(len(b))-subject {
		return m, false
	}
	m.shown = store.Seq(shown)
	m.Seq = store.Seq(seq)
	m.Time = int64(time)
	m.Subject = b[:subject]
	m.Header = b[subject : subject+header]
	m.Payload = b[subject+header:]
	return m, true
}

// Returned reads a returned message into m. It returns false for a sequence of the stream.
func (l *DeadLetters) Returned(seq store.Seq, m *store.Message) bool {
	if !l.c.hasReturned(seq) {
		return false
	}
	stored, ok := l.c.returnedMessage(seq)
	*m = stored.Message
	return ok
}

// loadReturned adds a stored message. After a reset, the stream may use its sequence again.
func (l *DeadLetters) loadReturned(id store.Seq) {
	m, ok := l.c.returnedMessage(id)
	if !ok {
		l.c.state.SetAttribute(numberedKey(attrReturned, id), nil)
		return
	}
	if m.shown != id && !l.mayShow(m.shown) {
		m.shown = id
		l.saveReturned(id, id, &m.Message)
	}
	l.lastID = id
	l.bytes += m.memory()
	l.addReturned(id, m.shown, m.Seq)
}

func (l *DeadLetters) dropReturned(id store.Seq) {
	if m, ok := l.c.returnedMessage(id); ok {
		l.bytes -= m.memory()
		l.c.state.SetAttribute(numberedKey(attrReturned, id), nil)
		delete(l.ids, m.shown)
		if len(l.ids) == 0 {
			l.ids = nil // maps do not shrink
		}
	}
}

// rank is the place of a returned message in the order of its key.
type rank struct{ seq, id store.Seq }

func (l *DeadLetters) rankOf(id store.Seq) rank {
	m, _ := l.c.returnedMessage(id)
	return rank{m.Seq, id}
}

func (r rank) compare(other rank) int {
	return cmp.Or(cmp.Compare(r.seq, other.seq), cmp.Compare(r.id, other.id))
}

// sortQueue sorts the queue into stream order. Dead letters arrive in the order of their failures.
func (l *DeadLetters) sortQueue() {
	ids := l.queue.seqs[l.queue.head:]
	ranks := make([]rank, len(ids))
	for i, id := range ids {
		ranks[i] = l.rankOf(id)
	}
	slices.SortFunc(ranks, rank.compare)
	for i, r := range ranks {
		ids[i] = r.id
	}
	l.unsorted = false
}

// nextReturned finds the first returned message whose key has room. The others wait at their keys.
func (l *DeadLetters) nextReturned() (next candidate, ok bool) {
	c := l.c
	if l.gathering {
		return candidate{}, false
	} else if l.unsorted && c.keys != nil {
		l.sortQueue()
	}
	for ; l.queue.len() > 0; l.queue.pop() {
		next = candidate{seq: l.queue.peek(), source: fromReturned}
		var k *key
		if c.keys != nil {
			next.subject, _ = c.subjectOf(next.seq)
			k = c.keys.keyOf(next.subject)
		}
		if k == nil || (k.pending < k.max && len(k.returned) == 0) {
			return next, c.load(next.seq, nil) == found
		}
		at, _ := slices.BinarySearchFunc(k.returned, l.rankOf(next.seq), func(id store.Seq, r rank) int { return l.rankOf(id).compare(r) })
		k.returned = slices.Insert(k.returned, at, next.seq)
		c.keys.review(k)
	}
	return candidate{}, false
}

// takeReturned is called after the first delivery of a returned message. k is the key at which it has waited, or nil.
func (l *DeadLetters) takeReturned(k *key) {
	l.undelivered--
	if k == nil {
		l.queue.pop()
	} else {
		k.returned = k.returned[1:]
	}
}

// shown returns the sequence under which clients know a message.
func (e *environment) shown(seq store.Seq) store.Seq {
	if seq >= returnedFirst {
		if m, ok := e.returnedMessage(seq); ok {
			return m.shown
		}
	}
	return seq
}

// resolve returns the pending message that an ack means. ok is false if the ack must have no effect: its message has
// failed, or it belongs to a delivery before the dead letter.
func (l *DeadLetters) resolve(a *Ack) (seq store.Seq, ok bool) {
	seq = a.Seq
	if id := l.ids[seq]; id != 0 {
		p, pending := l.c.state.Pending(id)
		seq = id
		if !pending || a.Delivery < p.Delivery {
			return 0, false
		}
	}
	return seq, !l.c.hasFailed(seq)
}

package consumer

import (
	"maps"
	"slices"

	"peregrine/jetstream/store"
)

// redeliveryQueue has the pending messages that wait for another delivery, each one once. A message that is removed leaves an outdated
// entry behind, so a removal needs no search. The zero value is empty.
type redeliveryQueue struct {
	entries  seqQueue
	position map[store.Seq]uint64 // of each message's current entry, counted like entries.popped
	unsorted bool                 // it has messages that were taken back, see sortAgain
}

// len returns the number of messages.
func (q *redeliveryQueue) len() int { return len(q.position) }

func (q *redeliveryQueue) has(seq store.Seq) bool {
	_, ok := q.position[seq]
	return ok
}

// add appends a message, unless the queue has it.
func (q *redeliveryQueue) add(seq store.Seq) {
	if q.has(seq) {
		return
	}
	if q.position == nil {
		q.position = map[store.Seq]uint64{}
	}
	if q.entries.len() > 2*len(q.position)+keepMax {
		q.dropOutdated()
	}
	q.position[seq] = q.entries.popped + uint64(q.entries.len())
	q.entries.push(seq)
}

func (q *redeliveryQueue) remove(seq store.Seq) { delete(q.position, seq) }

// hasEntries reports whether first has a result, which may be outdated.
func (q *redeliveryQueue) hasEntries() bool { return q.entries.len() > 0 }

// first returns the first entry. current is false if it is outdated.
func (q *redeliveryQueue) first() (seq store.Seq, current bool) {
	seq = q.entries.peek()
	return seq, q.isAt(seq, q.entries.popped)
}

// dropFirst drops the first entry. The message of a current entry counts as queued until remove is called.
func (q *redeliveryQueue) dropFirst() { q.entries.pop() }

func (q *redeliveryQueue) isAt(seq store.Seq, position uint64) bool {
	at, ok := q.position[seq]
	return ok && at == position
}

// visit yields the messages among the first n entries.
func (q *redeliveryQueue) visit(n int, yield func(store.Seq) bool) {
	e := &q.entries
	for i, seq := range e.seqs[e.head:][:min(n, e.len())] {
		if q.isAt(seq, e.popped+uint64(i)) && !yield(seq) {
			return
		}
	}
}

// sorted returns the messages in the order of the stream.
func (q *redeliveryQueue) sorted() []store.Seq { return slices.Sorted(maps.Keys(q.position)) }

func (q *redeliveryQueue) clear() {
	q.entries = seqQueue{}
	clear(q.position)
}

func (q *redeliveryQueue) dropOutdated() {
	old := q.entries
	q.entries = seqQueue{}
	for ; old.len() > 0; old.pop() {
		if seq := old.peek(); q.isAt(seq, old.popped) {
			q.position[seq] = uint64(q.entries.len())
			q.entries.push(seq)
		}
	}
}

// shrink frees the memory that earlier messages have left.
func (q *redeliveryQueue) shrink() {
	q.dropOutdated()
	q.position = maps.Collect(maps.All(q.position))
}

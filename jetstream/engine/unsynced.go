package engine

import (
	"slices"

	"peregrine/jetstream/store"
)

// unsyncedList knows the messages of unreplicated streams that the log has not committed yet. It has one entry for each stream and
// step, oldest first. If the log fails, a restart may drop these messages and reuse their sequences, so nobody may read them.
type unsyncedList []unsynced

type unsynced struct {
	stream *StreamAsset
	first  store.Seq // the stream's next sequence before the step
	mark   Mark      // covers the records of the step; 0 until its end
}

// add is called for the first record of a stream in a step, before the stream counts the record's message.
func (l *unsyncedList) add(st *StreamAsset) {
	_, last := st.Messages.Bounds()
	*l = append(*l, unsynced{stream: st, first: last + 1})
}

// seal ends a step.
func (l unsyncedList) seal(mark Mark) {
	for i := len(l) - 1; i >= 0 && l[i].mark == 0; i-- {
		l[i].mark = mark
	}
}

// confirm drops the entries whose records are committed.
func (l *unsyncedList) confirm(durable Mark) {
	n := 0
	for n < len(*l) && (*l)[n].mark != 0 && (*l)[n].mark <= durable {
		n++
	}
	*l = slices.Delete(*l, 0, n)
}

// hide ends the reads of each stream before its first entry.
func (l *unsyncedList) hide(durable Mark) {
	l.confirm(durable)
	for _, e := range slices.Backward(*l) {
		if st := e.stream; !st.removed && st.group == nil && st.marked > durable && (e.mark == 0 || e.mark > st.Durable()) {
			st.Messages.HideUnsynced(e.first)
		}
	}
	*l = nil
}

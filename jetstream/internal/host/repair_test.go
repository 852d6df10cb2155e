package host

import (
	"slices"
	"testing"

	"peregrine/jetstream/internal/assignment"
	"peregrine/jetstream/store"
)

// FuzzRepairFrame: no frame panics the reader or passes its limit, and a frame that was read is written the same again.
func FuzzRepairFrame(f *testing.F) {
	m := &member{wanted: &assignment.Stream{ID: 7, Group: 9}}
	f.Add(appendSeqs(m.repairFrame(repairQuestion), []store.Seq{3, 4}))
	f.Add(store.AppendPatch(appendSeqs(appendSeq(m.repairFrame(repairAnswer), 12), []store.Seq{3}), &store.Message{Seq: 4, Subject: []byte("a")}))
	f.Add(appendSeq(m.repairFrame(repairQuestion), 1<<60))
	f.Fuzz(func(t *testing.T, frame []byte) {
		got, err := readRepairFrame(frame)
		if got == nil {
			return
		}
		again := (&member{wanted: &assignment.Stream{ID: got.stream, Group: got.group}}).repairFrame(got.kind)
		if got.kind == repairAnswer {
			again = appendSeq(again, got.last)
		}
		if again = append(appendSeqs(again, got.seqs), got.records...); err != nil || len(got.seqs) > askedMax || !slices.Equal(again[1:], frame[1:]) {
			t.Errorf("%x was read as %+v, %v", frame, got, err)
		}
	})
}

package store

import (
	"errors"
	"fmt"
	"slices"
	"testing"

	"peregrine/internal/testworld/simfs"
)

// appendBatch stores messages together, and sets their Seq. It skips a sequence for each message
// without a subject.
func appendBatch(s *Messages, list []Message) error {
	if err := s.Together(len(list)); err != nil {
		return err
	}
	for i := range list {
		m := &list[i]
		m.Seq = s.last + 1
		store := s.AppendAt
		if len(m.Subject) == 0 {
			store = func(m *Message) error { return s.Skip(m.Seq, m.Time) }
		}
		if err := store(m); err != nil {
			return err
		}
	}
	return nil
}

// Wherever the log ends, a batch is there as a whole or not at all, and what comes
// afterwards is replayed as well.
func TestBatchWhole(t *testing.T) {
	disk, log := simfs.NewMem(), &memoryLog{}
	o := Options{Log: log, Limits: Limits{MaxMsgs: 5, MaxMsgsPerSubject: 2}}
	s, _, err := Open(o, Files{FS: disk, Dir: "s"})
	if err != nil {
		t.Fatal(err)
	}
	add := func(s *Messages, subjects ...string) {
		list := make([]Message, len(subjects))
		for i, subject := range subjects {
			list[i].Subject = []byte(subject)
		}
		if err := appendBatch(s, list); err != nil {
			t.Fatal(err)
		}
	}
	hold := func(s *Messages) (all string) {
		var m Message
		for next := Seq(1); s.LoadNext(Filter{}, next, &m) == nil; next = m.Seq + 1 {
			all += fmt.Sprintf("%d %s ", m.Seq, m.Subject)
		}
		return all
	}
	add(s, "a", "b", "a", "c")
	allowed := []string{hold(s)}
	whole := len(log.records)
	add(s, "a", "a", "", "c", "d", "d", "")
	allowed = append(allowed, hold(s))
	for n := whole; n <= len(log.records); n++ {
		replayed := append([]logged{}, log.records[:n]...)
		want := allowed[0]
		if n == len(log.records) {
			want = allowed[1]
		}
		for round := range 2 { // the second time with what the first opening logged
			own := &memoryLog{records: replayed}
			o.Log = own
			again, report, err := Open(o, Files{FS: disk.Clone(), Dir: "s"})
			if err != nil {
				t.Fatal(err)
			}
			for _, rec := range replayed[report.Position:] {
				if err := again.Replay(rec.kind, rec.payload); err != nil {
					t.Fatalf("%d records, round %d: %v", n, round, err)
				}
			}
			if err := again.Recovered(); err != nil {
				t.Fatal(err)
			}
			if got := hold(again); got != want {
				t.Errorf("%d records, round %d: %s, want %s", n, round, got, want)
			}
			add(again, "x", "y")
			want, replayed = hold(again), own.records
		}
	}
}

// A skipped sequence moves the first sequence of an empty stream.
func TestIncompleteBatchThatBeginsWithASkip(t *testing.T) {
	disk, log := simfs.NewMem(), &memoryLog{}
	s, _, err := Open(Options{Log: log}, Files{FS: disk, Dir: "s"})
	if err == nil {
		err = appendBatch(s, []Message{{}, {Subject: []byte("a")}, {Subject: []byte("b")}})
	}
	if err != nil {
		t.Fatal(err)
	}
	for n := range len(log.records) {
		own := &memoryLog{records: slices.Clone(log.records[:n])}
		for round := range 2 { // the second time with what the first opening has logged
			again, report, err := Open(Options{Log: own}, Files{FS: disk.Clone(), Dir: "s"})
			if err != nil {
				t.Fatal(err)
			}
			for _, rec := range own.records[report.Position:] {
				err = errors.Join(err, again.Replay(rec.kind, rec.payload))
			}
			err = errors.Join(err, again.Recovered())
			if first, last := again.Bounds(); err != nil || first > 1 || last != 0 {
				t.Errorf("%d records, round %d: sequences %d to %d, %v", n, round, first, last, err)
			}
		}
	}
}

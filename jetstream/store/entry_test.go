package store

import (
	"bytes"
	"testing"

	"peregrine/internal/testworld/simfs"
	"peregrine/jetstream/store/internal/format"
)

// A late write would bring back a file that the checkpoint has removed.
func TestCheckpointWaitsForTheChunksOfEntries(t *testing.T) {
	const leader = 7
	s, _, err := Open(Options{}, Files{FS: simfs.NewMem(), Dir: "s"})
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	m := Message{Seq: 1, Subject: []byte("a"), Payload: []byte("payload")}
	entry := append([]byte("head"), make([]byte, format.RecordSize(&m))...)
	format.PutRecord(entry[4:], &m, leader)
	var chunk *Direct
	short := s.ShortenEntry(nil, entry, []int{4}, leader, false, func(d *Direct, _ int) { chunk = d })
	if short == nil || bytes.Contains(short, m.Payload) {
		t.Fatalf("the short entry is %q", short)
	}
	work := func() (pending bool) {
		for j := s.Work(); j != nil; j = s.Work() {
			j.Run()
			s.Finish(j)
		}
		return s.Checkpoints().Pending()
	}
	s.Checkpoints().Request()
	if !work() {
		t.Error("the checkpoint has not waited")
	}
	if chunk.Write() != nil || chunk.Sync() != nil || work() {
		t.Error("the chunk is not written, or the checkpoint does not end")
	}
	if got, err := s.RestoreEntry(nil, short); err != nil || !bytes.Equal(got, entry) {
		t.Errorf("got %q, %v; want %q", got, err, entry)
	}
}

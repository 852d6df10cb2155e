package store

import (
	"testing"

	"peregrine/internal/testworld/simfs"
)

func TestOldestBlockIsCompactedOnlyIfItHasGaps(t *testing.T) {
	s, _, err := Open(Options{BlockBytes: 64 << 10}, Files{FS: simfs.NewMem(), Dir: "s"})
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	for range 100 {
		if _, err := s.Append(&Message{Subject: []byte("a"), Payload: make([]byte, 1000)}); err != nil {
			t.Fatal(err)
		}
	}
	b := s.blocks[0]
	remove := func(first, last Seq) (rewritten bool) {
		for seq := first; seq <= last; seq++ {
			if err := s.Remove(seq); err != nil {
				t.Fatal(err)
			}
		}
		s.Checkpoints().Request()
		for j := s.Work(); j != nil; j = s.Work() {
			j.Run()
			s.Finish(j)
		}
		return b.generation > 0
	}
	if remove(1, b.next()-4) {
		t.Fatal("a block that has lost only its oldest messages is rewritten")
	}
	if !remove(b.next()-2, b.next()-2) {
		t.Error("a block with a gap is not rewritten")
	}
}

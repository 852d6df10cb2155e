package store

import (
	"fmt"
	"testing"

	"peregrine/internal/testworld/simfs"
)

func TestMergesStayWithinTheirLimit(t *testing.T) {
	const limit = 16 << 10
	disk := simfs.NewMem()
	if err := disk.MkdirAll("streams"); err != nil {
		t.Fatal(err)
	}
	s, _, err := Open(Options{}, Files{FS: disk, Dir: "streams/s"})
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	s.Compactor().LimitMerges(limit)
	const blocks = 200
	for i := range blocks {
		if _, err := s.Append(&Message{Time: int64(i), Subject: fmt.Appendf(nil, "s.%01000d", i)}); err != nil {
			t.Fatal(err)
		}
		columns := s.Footprint().Columns + s.ActiveColumns()
		if !s.SealActive() || s.ActiveColumns() != 0 {
			t.Fatalf("block %d is not sealed", i)
		}
		if got := s.Footprint().Columns; got != columns {
			t.Fatalf("the footprint has %d bytes of columns after seal %d, want %d", got, i, columns)
		}
		s.Checkpoints().Request()
		for j := s.Work(); j != nil; j = s.Work() {
			j.Run()
			s.Finish(j)
		}
	}
	if len(s.blocks) > blocks/2 {
		t.Errorf("%d of %d blocks are left", len(s.blocks), blocks)
	}
	for _, b := range s.blocks {
		if b.bytes > limit {
			t.Errorf("block %d has %d bytes", b.id, b.bytes)
		}
	}
}

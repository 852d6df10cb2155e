package store

import (
	"testing"

	"peregrine/internal/vfs"
)

type countedMapping struct {
	vfs.Mapping
	reads *int
}

func (m countedMapping) Read(p []byte, off int64) error {
	*m.reads++
	return m.Mapping.Read(p, off)
}

// A search by time reads little, however many messages a block has. Columns that come from disk learn their times from the searches.
func TestSearchByTimeReadsLittle(t *testing.T) {
	const searches = 200
	for _, n := range []int{2000, 20_000} {
		s := openInMemoryDisk(t, Options{})
		for i := 1; i <= n; i++ {
			if _, err := s.Append(&Message{Subject: []byte("a"), Payload: make([]byte, 100), Time: int64(10 * i)}); err != nil {
				t.Fatal(err)
			}
		}
		s.SealActive()
		s.Checkpoints().Request()
		for runJob(s) {
		}
		s.cache.evictTo(0, nil)
		b := s.blocks[0]
		search := func() (reads int) {
			if !s.blockFiles.mapFile(b) {
				t.Fatal("no mapping")
			}
			b.mapping = countedMapping{b.mapping, &reads}
			defer b.unmap()
			for i := range searches {
				want := 1 + i*7919%n
				if seq, err := s.SequenceFromTime(int64(10*want - i%10)); err != nil || seq != Seq(want) {
					t.Fatalf("got %d, want %d: %v", seq, want, err)
				}
			}
			return reads
		}
		if reads := search(); reads == 0 || reads > 3*searches {
			t.Errorf("%d messages: %d reads for %d searches", n, reads, searches)
		}
		s.cache.dropColumns(b)
		search()
		if reads := search(); reads == 0 || reads > 3*searches {
			t.Errorf("%d messages, loaded columns: %d reads for %d searches", n, reads, searches)
		}
	}
}

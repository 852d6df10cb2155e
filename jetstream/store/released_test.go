package store

import (
	"runtime"
	"testing"
	"weak"

	"peregrine/internal/testworld/simfs"
)

// No budget counts the memory of records that the stream has given up.
func TestMemoryOfOldRecordsIsReleased(t *testing.T) {
	const count = 350 // the last block is large enough to be removed
	for name, removes := range map[string]func(Seq) bool{
		"compacted blocks": func(seq Seq) bool { return seq%10 != 0 },
		"removed blocks":   func(Seq) bool { return true },
	} {
		t.Run(name, func(t *testing.T) {
			s, _, err := Open(Options{BlockBytes: 128 << 10}, Files{FS: simfs.NewMem(), Dir: "s"})
			if err != nil {
				t.Fatal(err)
			}
			defer s.Close()
			for range count {
				if _, err := s.Append(&Message{Subject: []byte("a"), Payload: make([]byte, 1000)}); err != nil {
					t.Fatal(err)
				}
			}
			var records []weak.Pointer[byte]
			for _, b := range s.blocks {
				for _, c := range b.chunks {
					records = append(records, weak.Make(&c.mem[0]))
				}
			}
			for seq := Seq(count); seq > 0; seq-- {
				if removes(seq) {
					if err := s.Remove(seq); err != nil {
						t.Fatal(err)
					}
				}
			}
			for range 3 {
				s.Checkpoints().Request()
				for j := s.Work(); j != nil; j = s.Work() {
					j.Run()
					s.Finish(j)
				}
			}
			s.Shed(0)
			runtime.GC()
			runtime.GC() // empties the pools
			for i, r := range records {
				if r.Value() != nil {
					t.Errorf("chunk %d of %d is still in memory", i+1, len(records))
				}
			}
		})
	}
}

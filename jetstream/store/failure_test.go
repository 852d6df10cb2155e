package store

import (
	"errors"
	"strings"
	"testing"

	"peregrine/internal/testworld/simfs"
)

// A secure delete overwrites the former file of a block. A reader whose view names that file has found no damage.
func TestWipedFileIsNoDamage(t *testing.T) {
	var view View
	var loadErr error
	disk := simfs.NewFaulty(simfs.NewMem(), func(c simfs.Call) simfs.Fault {
		if c.Op == simfs.OpRemove && strings.HasSuffix(c.Name, "00000000.0.blk") {
			loadErr = new(Reader).Load(&view, new(Message))
		}
		return simfs.Fault{}
	})
	files := Files{FS: disk, Dir: "s", Foreground: true, ReadFailed: func(err error) { t.Errorf("reported: %v", err) }}
	s, _, err := Open(Options{BlockBytes: 2048, ChunkBytes: 512}, files)
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	for range coldMessages {
		if _, err := s.Append(&Message{Subject: []byte("s"), Payload: make([]byte, 100)}); err != nil {
			t.Fatal(err)
		}
	}
	s.Checkpoints().Request()
	finishJobs(s)
	s.Trim(0)
	if view, err = s.View(2); err != nil {
		t.Fatal(err)
	}
	if err := s.Erase(1); err != nil {
		t.Fatal(err)
	}
	s.Wipe()
	for range 3 {
		s.Checkpoints().Request()
		finishJobs(s)
	}
	if !errors.Is(loadErr, ErrNotFound) {
		t.Errorf("the read of the overwritten file: %v, want ErrNotFound", loadErr)
	}
}

func TestPurgeReadsAnUnavailableChunkOnce(t *testing.T) {
	s, disk := outageStream(t, 60, true)
	chunks := 0
	for _, b := range s.blocks {
		chunks += len(b.chunks)
	}
	failures := 0
	s.files.ReadFailed = func(error) { failures++ }
	disk.Down.Store(true)
	if _, err := s.Compact(coldMessages); err != nil {
		t.Fatal(err)
	}
	if failures == 0 || failures > chunks || s.expiry.wheel.Len() != 1 {
		t.Errorf("%d failed reads of %d chunks; %d deadlines are left", failures, chunks, s.expiry.wheel.Len())
	}
}

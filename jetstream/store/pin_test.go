package store

import (
	"bytes"
	"fmt"
	"io"
	"testing"

	"peregrine/internal/testworld/simfs"
)

func numberedPayload(seq Seq) []byte { return bytes.Repeat(fmt.Appendf(nil, "%08d", seq), 100) }

// numberedStream returns a stream with n messages in blocks of about 80 messages.
func numberedStream(t *testing.T, n int) *Messages {
	s, _, err := Open(Options{BlockBytes: 64 << 10, ChunkBytes: 4 << 10}, Files{FS: simfs.NewMem(), Dir: "s", FlushBytes: 16 << 10})
	for seq := Seq(1); err == nil && seq <= Seq(n); seq++ {
		_, err = s.Append(&Message{Subject: []byte("s"), Payload: numberedPayload(seq)})
	}
	if err != nil {
		t.Fatal(err)
	}
	s.Checkpoints().Request()
	runJobs(s)
	return s
}

func runJobs(s *Messages) {
	for j := s.Work(); j != nil; j = s.Work() {
		j.Run()
		s.Finish(j)
	}
}

// copyPin passes the records of a pin to a stream, and calls between after each one.
func copyPin(t *testing.T, p *Pin, to *Messages, between func()) {
	for {
		kind, record, err := p.Next(nil)
		if err == io.EOF {
			return
		}
		if err == nil && len(record) > 0 {
			err = to.CatchUp(Origin{Identity: p.stream.Identity()}, kind, record, false)
		}
		if err != nil {
			t.Fatal(err)
		}
		runJobs(to)
		between()
	}
}

func TestPinKeepsOnlyTheFilesThatItHasNotRead(t *testing.T) {
	from, to := numberedStream(t, 1000), numberedStream(t, 0)
	blocks, p := len(from.blocks), from.Pin(0)
	defer p.Release()
	if _, err := from.Purge(Purge{}); err != nil {
		t.Fatal(err)
	}
	copyPin(t, p, to, func() {
		from.Checkpoints().Request()
		runJobs(from)
		files, err := from.files.FS.List("s")
		if kept := len(files) - len(stateNames); err != nil || kept != len(p.blocks) || from.Garbage() != 0 {
			t.Fatalf("%d of %d files are kept for %d blocks, with %d bytes of garbage: %v", kept, blocks, len(p.blocks), from.Garbage(), err)
		}
	})
	if msgs, _ := to.Held(); msgs != 1000 {
		t.Fatalf("%d messages have arrived", msgs)
	}
}

func TestCatchUpReusesOnlyMemoryThatNoReaderHas(t *testing.T) {
	from, to := numberedStream(t, 1000), numberedStream(t, 0)
	p := from.Pin(0)
	defer p.Release()
	var views []View
	reused := false
	copyPin(t, p, to, func() {
		if v, hot := to.InMemory(to.last / 12 * 12); hot {
			views = append(views, v)
		}
		reused = reused || len(to.cache.reusing.free) > 0
	})
	var m Message
	for _, v := range views {
		if err := v.Load(&m); err != nil || !bytes.Equal(m.Payload, numberedPayload(v.Seq())) {
			t.Fatalf("the view of message %d has changed: %v", v.Seq(), err)
		}
	}
	for seq := Seq(1); seq <= 1000; seq++ {
		if err := to.Load(seq, &m); err != nil || !bytes.Equal(m.Payload, numberedPayload(seq)) {
			t.Fatalf("message %d differs: %v", seq, err)
		}
	}
	if !reused || len(views) == 0 || to.cache.reusing.free != nil {
		t.Fatalf("memory was reused: %v; %d views; %d buffers are left", reused, len(views), len(to.cache.reusing.free))
	}
}

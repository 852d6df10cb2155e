package backup

import (
	"strings"
	"testing"
	"time"

	"peregrine/jetstream/api"
)

func TestSender(t *testing.T) {
	now := int64(1e18)
	s := NewSender(&api.StreamSnapshotRequest{ChunkSize: 1024, WindowSize: 3000}, "$JS.SNAPSHOT.ACK.S.x.", false, now)
	if s.Ready() || s.End() != "" {
		t.Error("ready before anybody listens")
	}
	s.Listening(true, now)
	if got := s.Chunk(now) + " " + s.Chunk(now); got != "$JS.SNAPSHOT.ACK.S.x.1024.1 $JS.SNAPSHOT.ACK.S.x.1024.2" {
		t.Error(got)
	}
	if s.Ready() {
		t.Error("the window has no end")
	}
	now += int64(4 * time.Second)
	s.Tick(now)
	if s.Failed() != "" {
		t.Error("too early:", s.Failed())
	}
	s.Answered(now)
	if !s.Ready() || s.End() != api.StatusSnapshotEnd {
		t.Error("an answer makes no room")
	}
	s.Chunk(now)
	now += int64(5 * time.Second)
	s.Tick(now)
	if s.Failed() != api.StatusSnapshotUnclaimed || s.Ready() {
		t.Errorf("%q", s.Failed())
	}
}

func TestSenderAlone(t *testing.T) {
	s := NewSender(&api.StreamSnapshotRequest{}, "x.", false, 0)
	if s.ChunkSize() != chunkDefault || s.window != 64 {
		t.Error(s.ChunkSize(), s.window)
	}
	s.Tick(int64(time.Second))
	if s.Ready() {
		t.Error("does not wait for somebody to listen")
	}
	s.Tick(int64(2 * time.Second))
	if !s.Ready() {
		t.Error("waits for ever")
	}
	s.Listening(true, 0)
	s.Listening(false, 0)
	if !strings.Contains(s.Failed(), "No Interest") || s.NextTick() != 1<<63-1 {
		t.Errorf("%q", s.Failed())
	}
	if s = NewSender(&api.StreamSnapshotRequest{ChunkSize: 1 << 30, WindowSize: 5}, "x.", true, 0); s.ChunkSize() != chunkMost ||
		s.window != 1 {
		t.Error(s.ChunkSize(), s.window)
	}
}

package raft

import (
	"slices"
	"testing"
	"time"

	"go.etcd.io/raft/v3/tracker"
)

// A late answer ends the library's wait for a snapshot. The transfer still waits for a commit, and its receiver takes no entries.
func TestCommitThatWaitsForANeedlessSnapshotIsGivenUp(t *testing.T) {
	s := &script{t: t}
	s.play("servers 3 1\nfound a b c\nrun 50ms\nwrite a\nrun 250ms\n")
	leader, receiver := s.servers[0], s.servers[2]
	m := leader.registers[1]
	var late []byte
	s.filter = func(from, to *server, b *body) bool {
		if from == receiver && b.kind == kindAppendAnswer {
			late = appendMessage(appendFrameHead(nil, frameMessages, from.liveness.options.Identity.Run), 1, b)
		}
		return from != receiver || b.kind != kindAppendAnswer
	}
	s.play("write a a\nrun 20ms\nfill b\n")
	s.filter = func(_, to *server, b *body) bool { return to != receiver || b.kind != kindAppend }
	s.play("write a\n")
	leader.do(func() { m.replica.unreachable(receiver.registers[1].replica.id) }) // the leader goes back to the last answer that it has
	if !s.await(time.Second, func() bool { return len(m.receivers) > 0 }) {
		t.Fatalf("no snapshot was asked for:\n%s", s.lines)
	}
	leader.do(func() {
		s.must(Unpack(receiver.disk.id, late, func(found Message) { s.must(leader.shard(1).Receive(found)) }))
	})
	if slices.ContainsFunc(m.replica.lead.followers, func(f follower) bool { return f.state == tracker.StateSnapshot }) {
		t.Fatalf("the library still waits for a snapshot:\n%s", s.lines)
	}
	if !s.await(35*time.Second, func() bool { return len(m.receivers) == 0 }) {
		t.Fatalf("the snapshot still waits (%v):\n%s", s.violation, s.lines)
	}
}

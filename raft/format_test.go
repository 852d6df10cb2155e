package raft

import (
	"bytes"
	"encoding/hex"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	pb "go.etcd.io/raft/v3/raftpb"

	"peregrine/internal/base/fields"
)

// saved returns the byte strings of one kind in testdata/version1.txt. Every later version must read them.
func saved(t testing.TB, name string) (all [][]byte) {
	text, err := os.ReadFile("testdata/version1.txt")
	if err != nil {
		t.Fatal(err)
	}
	for line := range strings.Lines(string(text)) {
		if digits, ok := strings.CutPrefix(strings.TrimSpace(line), name+" "); ok {
			b, err := hex.DecodeString(digits)
			if err != nil {
				t.Fatal(err)
			}
			all = append(all, b)
		}
	}
	if len(all) == 0 {
		t.Fatalf("no %s is saved", name)
	}
	return all
}

// replayed describes the result of a recovery.
func replayed(checkpoint []byte, records [][]byte, damageAt int) (string, error) {
	var text strings.Builder
	rec := NewRecovery(checkpoint, func(e Entry) { fmt.Fprintf(&text, "%d/%d:%x ", e.Index, e.Term, e.Data[0]) })
	for i, record := range records {
		if i == damageAt {
			rec.Damage()
		}
		rec.Record(record)
	}
	if damageAt == len(records) {
		rec.Damage()
	}
	err := rec.Finish()
	fmt.Fprintf(&text, "replica %v, term %d, vote %v, commit %d of %d, %v", rec.id, rec.term, rec.vote, rec.commit, rec.tail.last(),
		rec.members)
	return text.String(), err
}

func TestSavedRecords(t *testing.T) {
	records, checkpoint := saved(t, "record"), saved(t, "checkpoint")[0]
	const end = "6/3:4 replica 1.0, term 3, vote none, commit 10 of 11, {[1.0 2.1 3.2 4.3] [] []}"
	f := func(checkpoint []byte, records [][]byte, damageAt int, want string, wantErr error) {
		t.Helper()
		if got, err := replayed(checkpoint, records, damageAt); !errors.Is(err, wantErr) || (err == nil && got != want) {
			t.Errorf("got %q, %v; want %q, %v", got, err, want, wantErr)
		}
	}
	const covered = 9 // by the checkpoint
	f(nil, records, -1, "3/2:1 5/3:3 "+end, nil)
	for freed := range covered + 1 {
		f(checkpoint, records[freed:], -1, end, nil)
	}
	f(checkpoint, records[covered+1:], -1, "", ErrLostState)
	f(nil, nil, -1, "", ErrNoState)
	f(nil, nil, 0, "", ErrLostState)
	f(checkpoint, nil, 0, "", ErrLostState)
	f(nil, records, len(records), "", ErrLostState)
	for i := range len(records) - 1 {
		f(nil, records, i, "3/2:1 5/3:3 "+end, nil) // the damage has hit other owners
		f(nil, slices.Delete(slices.Clone(records), i, i+1), i, "", ErrLostState)
	}
	for n := range checkpoint {
		f(checkpoint[:n], records, -1, "", ErrLostState)
	}
	f(append([]byte{2}, checkpoint[1:]...), records, -1, "", ErrVersion)
	f(nil, append(slices.Clone(records), []byte{9, 1}), -1, "", ErrVersion)
}

// everyKind returns a message of each kind from replica 1.2 to replica 2.3.
func everyKind() (all []body) {
	for k := kindAppend; k <= kindMax; k++ {
		b := body{kind: k, flag: k%2 == 1, from: NewReplicaID(1, 2), to: NewReplicaID(2, 3), term: 300, index: 70_000, logTerm: 7,
			commit: 69_999, extra: 5}
		switch k {
		case kindAppend:
			b.entries = []*pb.Entry{newEntry(70_001, 7, false, []byte("data")), newEntry(70_002, 300, true, nil)}
		case kindOffer:
			b.members = Members{Voters: []ReplicaID{b.from}, Outgoing: []ReplicaID{b.from, NewReplicaID(3, 0)}, Learners: []ReplicaID{b.to}}
		}
		all = append(all, b)
	}
	return all
}

func TestSavedFrames(t *testing.T) {
	frame := appendFrameHead(nil, frameMessages, 0x0102030405060708)
	for _, b := range everyKind() {
		frame = appendMessage(frame, 1000, &b)
	}
	if want := append(saved(t, "frame")[0], saved(t, "questions")[0]...); !bytes.Equal(frame, want) {
		t.Errorf("got %x, want %x", frame, want)
	}
	again := slices.Clone(frame[:frameHead])
	err := Unpack(1, frame, func(m Message) {
		var b body
		if err := b.decode(m, 2); err != nil || m.Run != 0x0102030405060708 || b.from != NewReplicaID(1, 2) || b.to != NewReplicaID(2, 3) {
			t.Errorf("%+v: %v", b, err)
		}
		again = appendMessage(again, m.Group, &b)
		for n := range m.Body {
			wantError(t, new(body).decode(Message{From: 1, Body: m.Body[:n]}, 2), ErrMalformed)
		}
	})
	if err != nil || !bytes.Equal(again, frame) {
		t.Errorf("got %x, %v", again, err)
	}
	wantError(t, Unpack(1, frame[:len(frame)-1], func(Message) {}), ErrMalformed)
	wantError(t, Unpack(1, append(frame, make([]byte, FrameBytesMax)...), func(Message) {}), ErrMalformed)
	frame[1]++
	wantError(t, Unpack(1, frame, func(Message) {}), ErrVersion)
}

func TestImpossibleMessagesAreMalformed(t *testing.T) {
	entry := func(term Term) []*pb.Entry { return []*pb.Entry{newEntry(0, term, false, nil)} }
	id := NewReplicaID(1, 0)
	for i, b := range []body{
		{term: 1}, {kind: kindMax + 1, term: 1}, {kind: kindVote}, {kind: kindVote, term: counterMax + 1}, {kind: kindVote, term: 1, logTerm: 2},
		{kind: kindAppend, term: 2, entries: entry(3)}, {kind: kindAppend, term: 2, entries: entry(0)},
		{kind: kindAppend, term: 2, logTerm: 2, entries: entry(1)},
		{kind: kindAppend, term: 1, entries: slices.Repeat(entry(1), appendEntriesMax+1)},
		{kind: kindOffer, term: 1, index: 1, logTerm: 1}, {kind: kindOffer, term: 1, members: Members{Voters: []ReplicaID{id}}},
		{kind: kindOffer, term: 1, index: 1, logTerm: 1, members: Members{Voters: []ReplicaID{id, id}}},
		{kind: kindOffer, term: 1, index: 1, logTerm: 1, members: Members{Voters: []ReplicaID{id}, Learners: []ReplicaID{id}}},
	} {
		if err := new(body).decode(Message{From: 1, Body: appendMessage(nil, 1, &b)[5:]}, 2); !errors.Is(err, ErrMalformed) {
			t.Errorf("message %d: %v", i, err)
		}
	}
}

// FuzzFrames passes any frame of a peer to a leader, a follower and the liveness. Group 2 is never named, and must go on.
func FuzzFrames(f *testing.F) {
	for _, b := range everyKind() {
		b.from, b.to, b.term, b.logTerm, b.index, b.commit = 0, 0, 2, 2, 2, 2
		b.entries = []*pb.Entry{newEntry(3, 2, b.flag, []byte("x"))}
		f.Add(appendMessage(appendFrameHead(nil, frameMessages, 1), 1, &b))
	}
	f.Add(fields.Append(appendFrameHead(nil, frameHeartbeat, 1), 1, 0, 0, 0, 1, 0))
	f.Fuzz(func(t *testing.T, frame []byte) {
		c := newTrio(lenient{t}, 2)
		for i, m := range c.members[:2] {
			from := ServerID(2 - i)
			if IsHeartbeat(frame) {
				_ = m.liveness.Receive(c.now, from, frame)
				continue
			}
			_, _ = c.replicas[i][0].Restore(from, frame)
			c.replicas[i][0].Restored()
			_ = Unpack(from, frame, func(message Message) {
				if message.Group != 2 {
					_ = m.shard.ReceiveTrimmed(message)
					_ = m.shard.Receive(message)
				}
			})
		}
		c.run(250 * ms)
		if r := c.replicas[1][1]; !IsHeartbeat(frame) && r.MayPropose() != nil {
			t.Errorf("%+v", r.Status())
		}
	})
}

// lenient accepts that a replica stops or asks for a snapshot.
type lenient struct{ testing.TB }

func (lenient) Error(...any) {}

// FuzzRecovery opens a replica from any checkpoint and records.
func FuzzRecovery(f *testing.F) {
	records := bytes.Join(saved(f, "record"), []byte("||"))
	f.Add(saved(f, "checkpoint")[0], records)
	f.Add([]byte{}, records)
	f.Fuzz(func(t *testing.T, checkpoint, records []byte) {
		if len(checkpoint) == 0 {
			checkpoint = nil
		}
		last := Index(0)
		rec := NewRecovery(checkpoint, func(e Entry) {
			if e.Index <= last {
				t.Fatalf("entry %d after %d", e.Index, last)
			}
			last = e.Index
		})
		for record := range bytes.SplitSeq(records, []byte("||")) {
			rec.Record(record)
		}
		group, id := rec.Replica()
		if rec.Finish() != nil || id.Server() > 3 {
			return
		}
		c := newTrio(lenient{t}, 0)
		m := c.members[id.Server()-1]
		if _, err := m.shard.Recover(Spec{Group: group, Replica: id, Machine: m, Log: m}, rec); err != nil {
			t.Fatal(err)
		}
		c.run(time.Second / 4)
	})
}

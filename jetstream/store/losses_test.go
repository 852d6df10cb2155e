package store

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"maps"
	"math/rand/v2"
	"testing"
	"time"

	"peregrine/internal/testworld/simfs"
	"peregrine/internal/vfs"
	"peregrine/jetstream/internal/base/nanos"
	"peregrine/jetstream/store/seqset"
)

func (w *world) mustOpen(t *testing.T, o Options) *Messages {
	t.Helper()
	s, _, err := w.open(o)
	if err != nil {
		t.Fatal(err)
	}
	return s
}

// lossTest is a bucket whose messages 3 and 4 are damaged: the second value of the key old, and the only one of lock.
type lossTest struct {
	*testing.T
	w *world
	o Options
	s *Messages
}

const lossTime = int64(1e18)

// newLossTest damages the records, and the index if that is set, while the stream is running or stopped. Then it scrubs the stream.
func newLossTest(t *testing.T, index, running bool) *lossTest {
	l := &lossTest{T: t, o: Options{Limits: Limits{MaxMsgsPerSubject: 5, MaxAge: time.Hour}}}
	l.w = newWorld(rand.New(rand.NewPCG(1, 1)), &l.o)
	l.w.files.Compress = false
	l.w.files.Keys = nil
	l.s = l.w.mustOpen(t, l.o)
	t.Cleanup(func() { l.s.Close() })
	l.put("other", "1", 0)
	l.put("old", "1", 0)
	l.put("old", "VICTIM", 0)
	l.put("lock", "VICTIM", 10)
	l.put("later", "1", 0)
	l.s.seal(l.s.blocks[0])
	l.restart(true)
	if err := l.w.disk.Corrupt(blockPaths(t, l.w.disk)[0], func(b []byte) []byte {
		if index {
			b[bytes.LastIndex(b, []byte("later"))] ^= 1
		}
		return bytes.ReplaceAll(b, []byte("VICTIM"), []byte("victim"))
	}); err != nil {
		t.Fatal(err)
	}
	if !running {
		l.restart(false)
	}
	scrub(t, l.s)
	return l
}

func (l *lossTest) put(key, value string, ttl uint32) {
	if _, err := l.s.Append(&Message{Subject: []byte(key), Payload: []byte(value), Time: lossTime, TTL: ttl}); err != nil {
		l.Fatal(err)
	}
}

func (l *lossTest) restart(checkpoint bool) {
	for i := 0; checkpoint && i < 3; i++ {
		l.s.Checkpoints().Request()
		l.w.settle(l.s)
	}
	l.s.Close()
	l.s = l.w.mustOpen(l.T, l.o)
}

// newest checks the keys other, old, lock and later: now, after a replay, and after checkpoints.
func (l *lossTest) newest(want string, replay bool) {
	l.Helper()
	for round := range 3 {
		var got []Seq
		for _, key := range []string{"other", "old", "lock", "later"} {
			got = append(got, l.s.NewestOf([]byte(key)))
		}
		if fmt.Sprint(got) != want {
			l.Fatalf("after %d restarts: %v, want %s", round, got, want)
		}
		l.restart(round > 0 || !replay)
	}
}

func TestLostMessageStaysTheNewestOfItsSubject(t *testing.T) {
	for _, c := range []struct{ index, running bool }{{false, false}, {false, true}, {true, true}} {
		t.Run(fmt.Sprintf("%+v", c), func(t *testing.T) {
			l := newLossTest(t, c.index, c.running)
			l.newest("[1 3 4 5]", !c.index)
			if found, lost, err := l.s.DropOutdated([]Seq{1, 2, 5}, Filter{}, 5); fmt.Sprint(found, lost, err) != "[1 5] 4 <nil>" {
				t.Errorf("current messages: %v, %d, %v", found, lost, err)
			}
			if seq, err := l.s.Newest(NewFilter("old", "other")); seq != 3 || err != nil {
				t.Errorf("the newest of two keys is %d, %v", seq, err)
			}
			l.put("old", "2", 0)
			l.newest("[1 6 4 5]", true)
			l.s.Remove(6)
			l.newest("[1 3 4 5]", true)
		})
	}
}

func TestLossEndsAsItsMessageWould(t *testing.T) {
	f := func(want string, change func(s *Messages)) {
		t.Helper()
		l := newLossTest(t, false, false)
		l.restart(true)
		change(l.s)
		l.newest(want, true)
	}
	expire := func(s *Messages) {
		at, _, _ := s.expiry.nextExpiry()
		s.Expire(at, 100)
	}
	f("[1 3 0 5]", expire)
	f("[0 0 0 0]", func(s *Messages) { s.Expire(lossTime+int64(time.Hour), 100) })
	f("[1 0 4 5]", func(s *Messages) { s.Purge(Purge{Filter: NewFilter("old")}) })
	f("[1 3 0 5]", func(s *Messages) { s.Purge(Purge{Filter: NewFilter("lock")}) })
	f("[0 0 4 5]", func(s *Messages) { s.Purge(Purge{Before: 4}) })
	f("[1 2 4 5]", func(s *Messages) { s.AcceptLoss(3) })
}

func TestLossWithoutASubjectHidesAllOlderValues(t *testing.T) {
	l := newLossTest(t, true, false)
	l.newest("[4 4 0 5]", true)
	if !IsLost(l.s.CheckCurrent(1, 5)) || l.s.CheckCurrent(5, 5) != nil || l.s.CheckCurrent(1, 2) != nil {
		t.Error("the wrong messages count as current")
	}
	l.put("other", "2", 0)
	l.newest("[6 4 0 5]", true)
	l.s.AcceptLoss(3)
	l.newest("[6 2 0 5]", true)
}

// savedLosses is the body of a file of version 0.4, with the losses of newLossTest.
func savedLosses() []byte {
	body := binary.AppendUvarint(new(seqset.Set).Append(nil), 2)
	for i, subject := range []string{"old", "lock"} {
		body = binary.AppendUvarint(append(append(body, byte(len(subject))), subject...), uint64(3+i))
		body = binary.AppendVarint(binary.AppendVarint(body, lossTime), nanos.Never)
	}
	return body
}

// fileLosses leaves the closed stream as version 0.4 would.
func (l *lossTest) fileLosses() {
	l.restart(true)
	l.s.IgnoreLosses()
	l.restart(true)
	content, err := l.s.encodeState(savedLosses(), 0)
	l.s.Close()
	if err == nil {
		err = vfs.WriteFile(l.w.disk, "streams/s/"+lossesName, content)
	}
	if err != nil {
		l.Fatal(err)
	}
}

func TestDamagedFileOfLosses(t *testing.T) {
	l := newLossTest(t, false, false)
	l.fileLosses()
	if err := l.w.disk.FlipBit("streams/s/"+lossesName, 8*stateHead); err != nil {
		t.Fatal(err)
	}
	l.s = l.w.mustOpen(t, l.o)
	l.newest("[4 4 0 5]", true)
	if _, err := l.w.disk.Stat("streams/s/" + lossesName); err == nil {
		t.Error("the file stays")
	}
}

func TestSavedLosses(t *testing.T) {
	var l losses
	err := l.decodeFile([]byte("\x01\x01\t\x01\x01\x03key\x03\n\x0e"))
	if err != nil || l.named["key"] != (loss{3, 5, 7}) || l.unnamed.Len() != 2 || !l.unnamed.Contains(9) {
		t.Errorf("%+v, %v", l, err)
	}
	if got := fmt.Sprintf("%q", l.lists(&seqset.Set{})); got != `["\x01\t\n\x02\x03\x03\x03key\n\x0e"]` {
		t.Errorf("encoded as %s", got)
	}
}

// lossesScenario checks that the file of version 0.4 does not return after a checkpoint has replaced it.
func lossesScenario(t *testing.T, skip func(simfs.Call) bool) error {
	l := newLossTest(t, false, false)
	l.fileLosses()
	files := l.w.files
	files.FS = simfs.NewFaulty(l.w.disk, func(c simfs.Call) simfs.Fault { return simfs.Fault{Skip: c.Op.Syncs() && skip(c)} })
	s, _, err := Open(l.o, files)
	if err != nil {
		return err
	}
	l.s = s
	for _, accepted := range []Seq{0, 3, 4} {
		s.AcceptLoss(accepted)
		s.Checkpoints().Request()
		l.w.settle(s)
		files.FS = l.w.disk.Clone().Crash(rand.New(rand.NewPCG(1, 1)), simfs.CrashOptions{})
		after, _, err := Open(Options{}, files)
		if err != nil {
			return err
		}
		after.Close()
		if !maps.Equal(after.losses.named, s.losses.named) {
			return fmt.Errorf("the losses are %+v after a crash", after.losses.named)
		}
	}
	return nil
}

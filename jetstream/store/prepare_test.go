package store

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"syscall"
	"testing"

	"peregrine/internal/testworld/seeds"
	"peregrine/internal/testworld/simfs"
	"peregrine/jetstream/store/seqset"
)

// replayingLog applies each record to a stream in memory.
type replayingLog struct {
	t        *testing.T
	copy     *Messages
	identity uint64
}

func (l *replayingLog) Append(kind uint8, head, body []byte) {
	if err := l.copy.ReplayFrom(Origin{Identity: l.identity}, kind, slices.Concat(head, body)); err != nil {
		l.t.Fatalf("replay of kind %d: %v", kind, err)
	}
}

func (*replayingLog) End() uint64           { return 0 }
func (*replayingLog) Committed() uint64     { return 0 }
func (*replayingLog) Need(uint64)           {}
func (*replayingLog) AssertionFailed(error) {}

// I1: whichever read fails within a removal, the stream does not stop, and equals the replay of its log.
func TestRemovalsSurviveFailedReads(t *testing.T) {
	seeds.Each(t, 20, func(t *testing.T, seed uint64) {
		r := rand.New(rand.NewPCG(seed, 0))
		readsLeft := 0
		disk := simfs.NewFaulty(simfs.NewMem(), func(c simfs.Call) (fault simfs.Fault) {
			if (c.Op == simfs.OpRead || c.Op == simfs.OpMap) && strings.HasSuffix(c.Name, ".blk") {
				readsLeft--
				if readsLeft < 0 {
					fault.Err = syscall.EIO
				}
			}
			return fault
		})
		log := &replayingLog{t: t, copy: NewMemory(Options{})}
		s, _, err := Open(Options{BlockBytes: 512, ChunkBytes: 256, Log: log}, Files{FS: disk, Dir: "s", Foreground: true})
		if err != nil {
			t.Fatal(err)
		}
		defer s.Close()
		log.identity = s.Identity()
		failures := 0
		for step := range 500 {
			readsLeft = r.IntN(4)
			if err := randomRemoval(t, s, r); errors.Is(err, ErrUnavailable) {
				failures++
			} else if err != nil || s.Stopped() != nil {
				t.Fatalf("step %d: %v; stopped: %v", step, err, s.Stopped())
			}
			describe := func(s *Messages) string {
				return fmt.Sprint(s.first, s.last, s.bytes, s.Limits(), missingRanges(s))
			}
			if got, want := describe(s), describe(log.copy); got != want {
				t.Fatalf("step %d: the stream is %s, its replay %s", step, got, want)
			}
			readsLeft = 1 << 30
			s.Checkpoints().Request()
			finishJobs(s)
			s.Trim(0)
			s.Trim(0)
		}
		if failures == 0 {
			t.Error("no change has failed")
		}
	})
}

func randomRemoval(t *testing.T, s *Messages, r *rand.Rand) (err error) {
	msgs := make([]Message, 2+r.IntN(5))
	for i := range msgs {
		msgs[i] = Message{Subject: fmt.Append(nil, "s.", r.IntN(1+r.IntN(20))), Payload: make([]byte, r.IntN(150)), TTL: uint32(r.IntN(2))}
	}
	filter := NewFilter(string(msgs[0].Subject))
	prepared := func(_ any, err error) {
		if err != nil {
			t.Fatalf("within a prepared change: %v", err)
		}
	}
	switch r.IntN(20) {
	case 0:
		_, err = s.Compact(s.first + Seq(r.IntN(15)))
	case 1:
		_, err = s.Purge(Purge{Filter: filter, Keep: r.Uint64N(2)})
	case 2:
		var set seqset.Set
		from := uint64(s.first) + r.Uint64N(40)
		set.Add(from, from+r.Uint64N(10))
		err = s.RemoveSet(&set)
	case 3:
		l := Limits{MaxMsgs: 20 * r.Int64N(4), MaxBytes: 3000 * r.Int64N(3), MaxMsgsPerSubject: r.Int64N(5)}
		err = s.SetLimits(l)
		below := func(got, want int64) bool { return got > 0 && (want == 0 || got < want) }
		got := s.Limits()
		if below(got.MaxMsgs, l.MaxMsgs) || below(got.MaxBytes, l.MaxBytes) || below(got.MaxMsgsPerSubject, l.MaxMsgsPerSubject) {
			t.Fatalf("the limits %+v remove messages that %+v keep", got, l)
		}
	case 4, 5, 6, 7, 8, 9:
		plan := Plan{Batch: len(msgs), Message: func(i int) Message { return msgs[i] }, Purges: []Filter{filter}[:r.IntN(2)]}
		err = s.Prepared(plan, func() {
			prepared(nil, s.Together(len(msgs)))
			for i := range msgs {
				prepared(s.Append(&msgs[i]))
			}
			for _, f := range plan.Purges {
				prepared(s.Purge(Purge{Filter: f, Before: msgs[0].Seq}))
			}
		})
	default:
		_, err = s.Append(&msgs[0])
	}
	return err
}

func missingRanges(s *Messages) (bounds []Seq) {
	s.Deleted(func(first, last Seq) bool {
		bounds = append(bounds, first, last)
		return true
	})
	return bounds
}

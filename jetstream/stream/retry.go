package stream

import (
	"errors"
	"math"
	"time"

	"peregrine/jetstream/store"
	"peregrine/jetstream/store/seqset"
)

// retryPause is the delay before retrying work whose message was unavailable.
const retryPause = int64(250 * time.Millisecond)

// retries holds the work that waits for a retry. A sweep waits with it. Due schedules have their own delay.
type retries struct {
	at      int64
	settled seqset.Set // messages for Settled
	markers []string   // subjects whose delete marker has to displace an unavailable message
	advance bool       // advanceSchedules has missed a schedule
	limits  bool       // applyLimits has failed
}

// postpone returns the list for work that has failed with err, or nil if another attempt would not help.
func (s *Stream) postpone(err error, now int64) *retries {
	if !errors.Is(err, store.ErrUnavailable) {
		return nil
	}
	if s.retries == nil {
		s.retries = &retries{at: now + retryPause}
	}
	return s.retries
}

// retry does the postponed work if that is due.
func (s *Stream) retry(now int64, out *Effects) (err error) {
	r := s.retries
	if r == nil || now < r.at {
		return nil
	}
	s.retries = nil
	r.settled.Each(0, math.MaxInt64, func(seqs seqset.Range) bool {
		for seq := seqs.First; seq <= seqs.Last && err == nil; seq++ {
			if again := s.retries; again != nil { // one failure is enough for this attempt
				again.settled.Add(seq, seqs.Last)
				break
			}
			s.messages.Spend(2)
			err = s.Settled(nil, store.Seq(seq), now, out)
		}
		return err == nil
	})
	if r.limits && err == nil {
		err = s.applyLimits(now)
		s.tellRemovals(now)
	}
	s.removals.markers = append(s.removals.markers, r.markers...)
	if r.advance {
		s.advanceSchedules(now)
	}
	return err
}

package leader

import (
	"bytes"
	"errors"
	"math"

	"peregrine/jetstream/api"
	"peregrine/jetstream/internal/nanos"
	"peregrine/jetstream/internal/reads"
	"peregrine/jetstream/origin"
	"peregrine/jetstream/store"
)

// Each copied message names its source and position in a header. This file reads those headers.

// scanPositions finds the positions of sources that a crash has lost. It reads the headers of the
// messages after the stored positions. done runs on the shard.
func (s *Stream) scanPositions(done func(error)) {
	if len(s.rules.Config().Sources) == 0 {
		done(nil)
		return
	}
	from := store.Seq(math.MaxUint64)
	for _, cfg := range s.rules.Config().Sources {
		from = min(from, s.covered(cfg)+1)
	}
	s.scanned = make(map[string]origin.Position)
	s.scanCopies(from, new(store.Reader), func(p origin.Position, m *store.Message) bool {
		for _, cfg := range s.rules.Config().Sources {
			if p.Is(cfg) && m.Seq > s.covered(cfg) { // an older header may be from before the origin went back
				s.scanned[origin.IndexName(cfg)] = p
			}
		}
		return true
	}, done)
}

// covered returns the last message of the stream that the stored position of a source takes into account.
func (s *Stream) covered(cfg *api.StreamSource) store.Seq {
	if stored := s.positions[origin.IndexName(cfg)]; stored != nil {
		return store.Seq(stored.State.Delivered().Delivery)
	}
	return 0
}

// scanNewPositions is like scanPositions, but reads nothing if the positions of all sources are known. A new source
// may have been copied before: by a stream that is restored, or by the origin of a former mirror.
func (s *Stream) scanNewPositions(done func(error)) {
	for _, cfg := range s.rules.Config().Sources {
		if s.positions[origin.IndexName(cfg)] == nil {
			s.scanPositions(done)
			return
		}
	}
	done(nil)
}

// scanCopies calls visit for the copied messages from a sequence on, until it returns false. The
// message is borrowed. visit and done run on the shard.
func (s *Stream) scanCopies(from store.Seq, reader *store.Reader, visit func(origin.Position, *store.Message) bool, done func(error)) {
	if s.gone {
		done(api.ErrStreamNotFound.Err())
		return
	}
	views := make([]store.View, 0, 256)
	for size := 0; len(views) < cap(views) && size < fetchMax; {
		seq, err := s.rules.Messages().NextHeader(from)
		if errors.Is(err, store.ErrNotFound) {
			break
		}
		var v store.View
		if err == nil {
			v, err = s.rules.Messages().View(seq)
		}
		if err != nil && len(views) > 0 {
			break // the next call meets the error again
		}
		if err != nil {
			if !s.retryLater(err, func() { s.scanCopies(from, reader, visit, done) }) {
				done(err)
			}
			return
		}
		views, size = append(views, v), size+v.Size()
		from = seq + 1
	}
	if len(views) == 0 {
		done(nil)
		return
	}
	s.host.Read(reads.Job{Reader: reader, Views: views, Done: func(msgs []store.Message) {
		for i := range msgs {
			if p, ok := sourceOf(&msgs[i]); ok && !visit(p, &msgs[i]) {
				done(nil)
				return
			}
		}
		s.scanCopies(from, reader, visit, done)
	}})
}

// sourceOf reads the position of a source from the header of a message.
func sourceOf(m *store.Message) (origin.Position, bool) {
	var h api.Headers
	h.Parse(m.Header)
	return origin.ParseHeader(string(h.Value(m.Header, api.HeaderStreamSource)))
}

var _ origin.Historian = (*Source)(nil)

// Compare implements origin.Historian. A copy is younger than its original, so the search begins
// at the time of m. For a stream that was really created again, that is after the last copy.
// If the origin's clock is ahead, the search may miss the copy, and the source begins again.
func (src *Source) Compare(number int, want origin.Position, m *api.StoredMsg) {
	s, same := src.stream, false
	done := func(error) { // after an error, same is false
		if !src.gone {
			src.link.Compared(number, same, s.set.now)
			src.afterChange()
		}
	}
	from, err := s.rules.Messages().SequenceFromTime(nanos.Of(m.Time))
	again := func() {
		if !src.gone {
			src.Compare(number, want, m)
		}
	}
	if s.retryLater(err, again) {
		return
	}
	if err != nil {
		done(err)
		return
	}
	s.scanCopies(from, new(store.Reader), func(p origin.Position, stored *store.Message) bool {
		same = p.Index == want.Index && p.Seq == want.Seq && bytes.Equal(stored.Payload, m.Data)
		return !same
	}, done)
}

// Recreated implements origin.Historian.
func (src *Source) Recreated() {
	of := src.stream.handle
	src.stream.env.Log.Warnf("JetStream source stream %q for stream '%s > %s' was recreated, resetting source state", src.config.Name,
		of.Account.Name, of.Name)
}

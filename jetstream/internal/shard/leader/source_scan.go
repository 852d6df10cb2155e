package leader

import (
	"bytes"
	"errors"
	"math"
	"slices"
	"strings"

	"peregrine/jetstream/api"
	"peregrine/jetstream/internal/base/nanos"
	"peregrine/jetstream/internal/state/reads"
	"peregrine/jetstream/origin"
	"peregrine/jetstream/store"
)

// Each copied message names its source and position in a header. This file reads those headers.

// cheapScanBytes is the size up to which startup reads a whole stream.
const cheapScanBytes = 1 << 20

// scan finds the positions of sources that a crash has lost, or that came without one. It reads the headers of the messages
// that the stored positions do not take into account. done runs on the shard.
func (o *origins) scan(done func(error)) {
	if o == nil || len(o.stream.rules.Config().Sources) == 0 {
		done(nil)
		return
	}
	s := o.stream
	from := store.Seq(math.MaxUint64)
	indexes := map[string][]string{}
	for _, cfg := range s.rules.Config().Sources {
		index := origin.IndexName(cfg)
		indexes[index], indexes[cfg.Name] = []string{index}, append(indexes[cfg.Name], index) // old headers have only the name
		from = min(from, o.covered(index)+1)
	}
	_, last := s.rules.Messages().Bounds()
	if _, size := s.rules.Messages().Held(); last < markStep && size < cheapScanBytes && !o.summary.Complete {
		from = 1 // that is cheap now, and spares a later source its scan
	}
	complete := from == 1
	scanned := map[string]origin.Position{}
	s.scanCopies(from, func(p origin.Position, m *store.Message) bool {
		complete = complete && (indexes[p.Index] != nil || o.positions[p.Index] != nil) && strings.Contains(p.Index, " ")
		for _, index := range indexes[p.Index] {
			if m.Seq > o.covered(index) { // an older header may be from before the origin went back
				scanned[index] = p
			}
		}
		return true
	}, func(err error) {
		o.scanned = scanned
		if complete && err == nil && !o.summary.Complete {
			o.summary.Complete, o.changed = true, true
		}
		done(err)
	})
}

// covered returns the last message of the stream that the stored position of a source takes into account.
func (o *origins) covered(index string) store.Seq {
	if stored := o.positions[index]; stored != nil {
		return max(store.Seq(stored.State.Delivered().Delivery), o.mark)
	}
	return 0
}

// scanForNew is like scan, but reads nothing if no message can belong to a new source. A new source may have been
// copied before: by a stream that is restored, or by the origin of a former mirror.
func (o *origins) scanForNew(done func(error)) {
	unknown := func(cfg *api.StreamSource) bool { return o.positions[origin.IndexName(cfg)] == nil }
	if o == nil || o.summary.Complete || !slices.ContainsFunc(o.stream.rules.Config().Sources, unknown) {
		done(nil)
		return
	}
	o.scan(done)
}

// scanCopies calls visit for the copied messages from a sequence on, until it returns false. The
// message is borrowed. visit and done run on the shard.
func (s *Stream) scanCopies(from store.Seq, visit func(origin.Position, *store.Message) bool, done func(error)) {
	if s.gone {
		done(api.ErrStreamNotFound.Err())
		return
	}
	views := make([]store.View, 0, 256)
	for size := 0; len(views) < cap(views) && size < fetchMax/2; {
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
			if !s.retryLater(err, func() { s.scanCopies(from, visit, done) }) {
				done(err)
			}
			return
		}
		views = append(views, v)
		size += v.Size()
		from = seq + 1
	}
	if len(views) == 0 {
		done(nil)
		return
	}
	s.host.Read(reads.Job{Views: views, Done: func(msgs []store.Message) {
		for i := range msgs {
			if p, ok := sourceOf(&msgs[i]); ok && !visit(p, &msgs[i]) {
				done(nil)
				return
			}
		}
		s.scanCopies(from, visit, done)
	}})
}

// sourceOf reads the position of a source from the header of a message.
func sourceOf(m *store.Message) (origin.Position, bool) {
	var h api.Headers
	h.Parse(m.Header)
	return origin.ParseHeader(string(h.Value(m.Header, api.HeaderStreamSource)))
}

var _ origin.Historian = (*Source)(nil)

// Compare implements origin.Historian. A copy is newer than its original, so the search begins at the time of m. For a stream that was
// really recreated, that is after the last copy. If the origin's clock is ahead, the search may miss the copy, and the source starts over.
func (src *Source) Compare(number int, want origin.Position, m *api.StoredMsg) {
	s := src.stream
	same := false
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
	s.scanCopies(from, func(p origin.Position, stored *store.Message) bool {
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

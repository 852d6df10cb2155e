package leader

import (
	"errors"
	"fmt"
	"strconv"

	"peregrine/codec"
	"peregrine/jetstream/api"
	"peregrine/jetstream/internal/base/nanos"
	"peregrine/jetstream/internal/state/bookmark"
	"peregrine/jetstream/internal/state/call"
	"peregrine/jetstream/store"
)

// This file has both ends of the check that an origin has not gone back to an earlier sequence, see package bookmark.

var errBehind = errors.New("the origin is a mirror that has not caught up")

// checkBookmark refuses the request of a mirror or source whose position belongs to messages that this stream has lost.
func (s *Stream) checkBookmark(c *call.Call) *api.Error {
	b, ok := bookmark.Parse(string(codec.HeaderGet(c.Header, bookmark.Header)))
	if !ok {
		return nil
	}
	kept, err := s.keptOf(b)
	if err != nil {
		return api.ErrConsumerCreate.WithError(err)
	}
	if kept >= store.Seq(b.Seq) {
		return nil
	}
	c.SetAnswerHeader(codec.AppendHeaderAdd(nil, nil, bookmark.KeptHeader, strconv.FormatUint(uint64(kept), 10)))
	return api.ErrConsumerStreamIdentityMismatch.With(fmt.Sprintf("the stream has gone back from sequence %d to %d", b.Seq, kept))
}

// keptOf returns the last sequence up to a bookmark that the stream has neither lost nor given to a later message.
func (s *Stream) keptOf(b bookmark.Bookmark) (store.Seq, error) {
	messages := s.rules.Messages()
	seq := store.Seq(b.Seq)
	var m store.Message
	err := messages.LoadPrev(store.Filter{}, seq, &m)
	if err != nil && !errors.Is(err, store.ErrNotFound) && !errors.Is(err, store.ErrCorrupt) {
		return 0, err
	}
	reused := err == nil && b.Time != 0 && m.Time > b.Time && (m.Seq == seq || m.Time <= s.set.now) // else a clock was ahead
	_, last := messages.Bounds()
	switch {
	case !reused && last >= seq:
		return seq, nil
	case !reused && s.rules.Config().Mirror != nil: // it may get the same messages again
		return 0, errBehind
	}
	next, err := messages.SequenceFromTime(nanos.Add(b.Time, int64(1)))
	return max(next, 1) - 1, err
}

// storedBookmark returns the bookmark of a link that starts after the sequence seq. The position of a source stores the
// bookmark in its ack floor field. A mirror keeps the sequences and times of its origin.
func (src *Source) storedBookmark(seq uint64) (b bookmark.Bookmark) {
	if src.mirror {
		var m store.Message
		_, last := src.stream.rules.Messages().Bounds()
		seq = uint64(last)
		if src.stream.rules.Messages().LoadPrev(store.Filter{}, last, &m) == nil {
			b = bookmark.Bookmark{Seq: uint64(m.Seq), Time: m.Time}
		}
	} else if src.position != nil {
		floor := src.position.State.AckFloor()
		b = bookmark.Bookmark{Seq: uint64(floor.Stream), Time: int64(floor.Delivery)}
	}
	if b == (bookmark.Bookmark{}) && seq >= src.progress.StartOf(src.config).Seq { // a configured start may lie ahead of the origin
		b.Seq = seq
	}
	return b
}

// Rewound is called by the link.
func (src *Source) Rewound(copied, kept uint64) {
	log := src.stream.env.Log
	of := src.stream.handle
	if !src.mirror {
		log.Warnf("JetStream source stream %q for stream '%s > %s' has gone back from sequence %d to %d. The source goes on from there",
			src.config.Name, of.Account.Name, of.Name, copied, kept)
		return
	}
	src.logged.explained = true
	log.Warnf(
		"JetStream mirror '%s > %s' copies nothing: its origin %q has gone back from sequence %d to %d, and uses these sequences again. "+
			"The mirror keeps its messages. Create it again to copy the new ones (see docs/jetstream.md#an-origin-that-goes-back)", of.Account.Name,
		of.Name, src.config.Name, copied, kept)
	if src.direct {
		src.setDirect(false)
	}
}

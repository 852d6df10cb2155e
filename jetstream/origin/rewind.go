package origin

import (
	"fmt"
	"strconv"

	"peregrine/codec"
	"peregrine/jetstream/api"
	"peregrine/jetstream/internal/state/bookmark"
)

// An origin can lose its newest messages, or all, and keep its identity: it was in memory, its disk was replaced, or it
// comes from a backup. It then gives used sequences to new messages. So each request carries a bookmark, and an origin that
// has gone back behind the bookmark refuses the request.

// A rewinder is a Port that wants to hear of such an origin. kept is the last sequence that the origin still shares with the copy.
type rewinder interface{ Rewound(copied, kept uint64) }

// Bookmark returns the sequence and the time in the origin of the last copied message. After a restart, a link needs both.
func (l *Link) Bookmark() (seq uint64, time int64) { return l.bookmark.Seq, l.bookmark.Time }

// requestBookmark returns the bookmark that a request carries.
func (l *Link) requestBookmark() bookmark.Bookmark {
	if l.claiming {
		return l.progress.Claims[0].Bookmark
	}
	return l.bookmark
}

// noteSkipped gives a link that has copied nothing a bookmark, if its new consumer begins after the origin's first sequence.
// A configured start may lie ahead of the origin, so it proves nothing.
func (l *Link) noteSkipped(c *api.ConsumerInfo, start uint64) {
	if l.bookmark.Seq == 0 && start > l.seq && start >= l.progress.StartOf(l.o.Source).Seq && !c.Created.IsZero() {
		l.bookmark = bookmark.Bookmark{Seq: start, Time: c.Created.UnixNano()}
	}
}

// suspectsRewind reports whether a delivery with a copied sequence is a new message. A durable consumer outlives the messages of
// its stream, and then delivers without a request. suspectsRewind is true once for each bookmark, because only the origin can decide.
func (l *Link) suspectsRewind(ack *api.Ack) bool {
	b := l.bookmark
	if b.Time == 0 || ack.StreamSeq > b.Seq || ack.Time <= b.Time || l.suspected == b {
		return false
	}
	l.suspected = b
	return true
}

// rewind handles a refusal of the bookmark, and reports whether the header of an answer has one. A source goes on after the
// last shared message. A mirror cannot store two messages under one sequence, so it keeps its messages and reports the problem.
func (l *Link) rewind(header []byte, now int64) bool {
	kept, err := strconv.ParseUint(string(codec.HeaderGet(header, bookmark.KeptHeader)), 10, 64)
	if err != nil || kept >= l.requestBookmark().Seq {
		return false
	}
	if l.claiming {
		l.cutClaim(kept, now)
		return true
	}
	if r, ok := l.o.Port.(rewinder); ok && !l.diverged {
		r.Rewound(l.seq, kept)
	}
	if l.o.Mirror {
		l.diverged = true
		l.failed(l.setupFailed(
			fmt.Sprintf("the origin has gone back to sequence %d and uses sequences of this mirror again; create the mirror again", kept)), now)
		return true
	}
	l.progress.Cut(kept)
	l.progress.Lapse(l.o.Source, kept)
	l.seq = min(l.seq, kept)
	l.bookmark = bookmark.Bookmark{Seq: kept, Time: max(l.bookmark.Time, 1)}
	l.fails = 0
	l.again(now)
	return true
}

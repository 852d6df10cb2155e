package origin

import "peregrine/jetstream/internal/state/progress"

// A new source has the origin confirm its claims before it copies, see progress.Claim. The first request has the link's own
// bookmark, and its answer has the identity. Each further request has the bookmark of one claim.

// checksClaims handles an answer that has accepted the bookmark of its request, and reports whether the link asks again first.
// confirms says that the origin looks at bookmarks.
func (l *Link) checksClaims(confirms bool, now int64) bool {
	p := l.progress
	accepted := false
	if len(p.Claims) == 0 {
		return false
	}
	if c := p.Claims[0]; l.claiming && confirms && c.Fits(l.identity) {
		p.Claims = p.Claims[1:]
		accepted = true
		p.Add(c.Spans...)
		l.seq = max(l.seq, p.Resume(progress.FiltersOf(l.o.Source)))
		if c.Bookmark.Seq > l.bookmark.Seq {
			l.bookmark = c.Bookmark
		}
	}
	p.DropClaims(l.identity)
	if !confirms {
		p.AcceptByTime()
	}
	if l.claiming = len(p.Claims) > 0; !l.claiming && !accepted {
		return false
	}
	l.replace(now)
	return true
}

// cutClaim handles the answer that the origin has gone back behind the bookmark of the first claim.
func (l *Link) cutClaim(kept uint64, now int64) {
	p := l.progress
	p.Claims[0] = p.Claims[0].Cut(kept)
	p.DropClaims(l.identity)
	l.claiming = false
	l.replace(now)
}

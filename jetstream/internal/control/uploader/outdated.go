package uploader

import (
	"slices"

	"peregrine/internal/formats/backuprepo"
	"peregrine/jetstream/internal/state/queues"
)

// An unchanged stream still needs a new point if the targets of its newest point are outdated. Otherwise a restore would
// skip that point, or warn about it, until the stream changes.

func isUnanswered(t backuprepo.Target) bool { return t.Last == backuprepo.LastUnknown || t.Unavailable }

// mayBeGone reports whether a target may have been deleted or excluded. It is cheap enough for idle rounds.
func (s *session) mayBeGone(target backuprepo.Target) bool {
	if target.Returned {
		return false
	}
	if s.View == nil {
		t := s.streams[target.Key]
		return t == nil || t.excluded()
	}
	if !s.View.Meta().Current { // the view may lack a new stream
		return false
	}
	a := s.View.Stream(target.Account, []byte(target.Name))
	return a == nil || a.Config.Metadata[queues.Backup] == "false"
}

// targetsOutdated reports whether the targets of a capture must replace those of its parent.
func (r *routes) targetsOutdated(c *capture) bool {
	return c.continues && slices.ContainsFunc(c.parent.Targets, func(before backuprepo.Target) bool {
		switch {
		case before.Last == backuprepo.LastUnknown:
			return true
		case before.Unavailable:
			return !slices.ContainsFunc(c.targets, func(t backuprepo.Target) bool { return t.Key == before.Key && isUnanswered(t) })
		}
		return r.mayBeGone(before) && !r.in(before.Account).exists[before.Name]
	})
}

package leader

import (
	"fmt"
	"time"

	"peregrine/jetstream/internal/state/progress"
)

// sourceLog records what has been logged about a source.
type sourceLog struct {
	problem         string // of the last line; empty after a line about its end
	quiet, gapQuiet int64  // no further line about a problem or a gap before these times
	explained       bool   // the current problem has got a line of its own
	unused          bool   // the origin's unused consumers have been logged
	refused         uint64 // sequence in the origin of the last refused copy
}

const (
	problemLeast   = int64(2 * time.Second) // a shorter problem is not logged
	sourceLogEvery = int64(time.Minute)
)

// describe names the source for the log.
func (src *Source) describe() string {
	text := fmt.Sprintf("source %q", src.config.Name)
	if src.mirror {
		text = fmt.Sprintf("origin %q", src.config.Name)
	}
	if e := src.config.External; e != nil {
		text += fmt.Sprintf(" behind %q", e.APIPrefix)
	}
	if filters := progress.FiltersOf(src.config); len(filters) > 0 {
		text += fmt.Sprintf(" with the filter %q", filters[0])
	}
	return text
}

// report counts and logs a gap. It also logs a problem that lasts, and its end.
func (src *Source) report() {
	p := &src.progress
	l := &src.logged
	s := src.stream
	now := s.set.now
	log := s.env.Log
	of := s.handle
	if p.Uncounted > 0 {
		s.env.Losses.MissedCopies.Add(p.Uncounted)
		p.Uncounted = 0
	}
	if p.Gap.Count > 0 && now >= l.gapQuiet {
		doubt := ""
		if len(p.Filters) > 0 {
			doubt = ". The filter may not have selected them"
		}
		log.Warnf("JetStream stream '%s > %s' misses %d of the sequences %d to %d of its %s: they were removed before they were copied%s",
			of.Account.Name, of.Name, p.Gap.Count, p.Gap.First, p.Gap.Last, src.describe(), doubt)
		p.Gap = progress.Gap{}
		l.gapQuiet = now + sourceLogEvery
	}
	if p.Overflowed {
		p.Overflowed = false
		log.Warnf("JetStream stream '%s > %s' cannot remember all earlier filters of its %s, and may copy their messages again",
			of.Account.Name, of.Name, src.describe())
	}
	l.explained = l.explained && p.Failing != 0
	switch {
	case l.explained:
	case p.Failing == 0 && l.problem != "":
		l.problem = ""
		log.Noticef("JetStream stream '%s > %s' copies from its %s again", of.Account.Name, of.Name, src.describe())
	case p.Failing != 0 && now >= p.Failing+problemLeast && now >= l.quiet:
		problem := src.link.Info(now).Error
		if problem == nil || problem.Description == l.problem {
			return
		}
		l.problem = problem.Description
		l.quiet = now + sourceLogEvery
		if problem == src.refusal {
			log.Warnf("JetStream stream '%s > %s' cannot store message %d of its %s, and waits: %s", of.Account.Name, of.Name, l.refused,
				src.describe(), l.problem)
		} else {
			log.Warnf("JetStream stream '%s > %s' copies nothing from its %s: %q", of.Account.Name, of.Name, src.describe(), l.problem)
		}
	}
}

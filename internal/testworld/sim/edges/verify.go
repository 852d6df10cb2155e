package edges

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"peregrine/internal/testworld/sim/virtual"
	"peregrine/jetstream/api"
)

const (
	// noticeTime is the time within which the hub shows that an edge is away. The log has one line a minute.
	noticeTime = 5 * time.Minute
	// resumeTime is the time within which a copy goes on after its edge has a new link.
	resumeTime = 20 * time.Second
)

// verify waits until the hub has all that it is owed, and checks that nothing is left over.
func (f *fleet) verify() {
	c := f.operator
	for _, e := range f.edges {
		c.eventually(virtual.Skipped, patience, func() error {
			for _, m := range e.messages {
				if m.owed && !m.copied && m.life == e.life && e.selects(m.subject) {
					return fmt.Errorf("ALL lacks %v of a stream with %v", m, e.retention)
				}
			}
			return nil
		})
		if e.mirrored {
			f.verifyMirror(e)
		}
		e.verifyJobs()
		c.eventually(virtual.Remains, patience, func() error {
			if n := e.device.info("DATA").State.Consumers; e.retention != api.RetentionLimits && n > len(e.sources) {
				return fmt.Errorf("%s has %d consumers for %d sources", e.name, n, len(e.sources))
			}
			return nil
		})
	}
	c.eventually(virtual.Stalled, patience, func() error {
		info := c.info("ALL")
		for _, s := range info.Sources {
			if s.Error != nil || s.Active < 0 || s.Active > 2*time.Second {
				return fmt.Errorf("the source behind %s is silent for %v, with the error %v", s.External.APIPrefix, s.Active, s.Error)
			}
		}
		if f.audited != info.State.LastSeq {
			return fmt.Errorf("the reader has %d of %d messages", f.audited, info.State.LastSeq)
		}
		return nil
	})
}

// verifyMirror compares a mirror with its origin. The mirror also has the messages that the origin has removed since.
func (f *fleet) verifyMirror(e *edge) {
	c := f.operator
	last := e.device.info("DATA").State.LastSeq
	c.eventually(virtual.Skipped, patience, func() error {
		if info := c.info(e.mirror()); info.State.LastSeq != last {
			return fmt.Errorf("%s ends at %d, and its origin at %d. Its error is %v", e.mirror(), info.State.LastSeq, last, info.Mirror.Error)
		}
		return nil
	})
	for _, m := range e.messages {
		if !m.owed {
			continue
		}
		c.eventually(virtual.Skipped, resumeTime, func() error {
			if stored, err := c.get(e.mirror(), m.seq); err != nil || e.find(stored) != m {
				return fmt.Errorf("%s lacks %v: %v", e.mirror(), m, err)
			}
			return nil
		})
		f.s.Count("mirrored message")
	}
}

// edgeToCut prefers an edge whose gaps the hub can see, and takes the filters from its source.
func (f *fleet) edgeToCut() *edge {
	for _, e := range f.edges {
		if e.retention == api.RetentionLimits && !e.steady {
			f.change(e, []*api.StreamSource{e.origin()})
			f.verify()
			return e
		}
	}
	return virtual.Pick(f.operator.random, f.edges...)
}

// backlogTime returns the time that the line needs for the messages after the last copied one. verify waits only for
// messages that the hub is owed, so others can still be in transit.
func (e *edge) backlogTime() time.Duration {
	size := 0
	for _, m := range e.messages {
		if m.copied {
			size = 0
		} else if m.life == e.life && e.selects(m.subject) {
			size += m.size
		}
	}
	return time.Duration(size) * time.Second / time.Duration(e.line.Rate)
}

// verifyCut cuts the line of an edge while all else is well. The hub has to show the cut, to go on soon after it, and to report
// the messages that the edge has removed meanwhile.
func (f *fleet) verifyCut(e *edge) {
	if len(e.sources) == 0 {
		return
	}
	c := f.operator
	prefix := e.origin().External.APIPrefix
	logged := make([]int, len(f.hub))
	for i, n := range f.hub {
		logged[i] = len(n.Warnings())
	}
	warned := func(text string) bool {
		for i, n := range f.hub {
			if slices.ContainsFunc(n.Warnings()[logged[i]:], func(line string) bool {
				return strings.Contains(line, "> ALL'") && strings.Contains(line, prefix) && strings.Contains(line, text)
			}) {
				return true
			}
		}
		return false
	}
	limit := resumeTime + e.backlogTime()
	e.line.Cut()
	e.line.Break()
	c.eventually(virtual.Silent, noticeTime, func() error {
		shown := slices.ContainsFunc(c.info("ALL").Sources, func(s *api.StreamSourceInfo) bool {
			return s.External.APIPrefix == prefix && s.Error != nil
		})
		if failing, _ := f.metrics(prefix); !shown || !failing || !warned("copies nothing") {
			return fmt.Errorf("the cut of %s: info %t, metrics %t, log %t", e.name, shown, failing, warned("copies nothing"))
		}
		return nil
	})
	f.s.Count("reported cut")
	gap := e.makeGap()
	next := e.publish(kinds[0], 0)
	f.s.Sleep(c.random.Duration(time.Second, time.Minute))
	e.line.Mend()
	f.s.Wait(patience, e.line.Linked)
	if !f.s.Wait(limit, func() bool { return next.copied }) {
		f.s.Abort(virtual.Stalled, "ALL lacks %v, %v after the edge has a new link", next, limit)
	}
	if gap == [2]uint64{} {
		return
	}
	c.eventually(virtual.Silent, noticeTime, func() error {
		inLog := warned(fmt.Sprintf(" to %d of", gap[1]))
		if _, shown := f.metrics(prefix); shown[0] > gap[0] || shown[1] != gap[1] || !inLog {
			return fmt.Errorf("the gap %v of %s: metrics %v, log %t", gap, e.name, shown, inLog)
		}
		return nil
	})
	f.s.Count("reported gap")
}

// makeGap publishes messages and purges them, if the hub can know of that. It returns their first and last sequence, or zeros.
func (e *edge) makeGap() (gap [2]uint64) {
	if e.retention != api.RetentionLimits || !unfiltered(e.sources[0]) || e.device.info("DATA").State.LastSeq == 0 {
		return gap
	}
	first, last := e.publish(kinds[0], 0), e.publish(kinds[0], 0)
	first.owed, last.owed = false, false
	e.device.insist("STREAM.PURGE.DATA", nil, nil)
	return [2]uint64{first.seq, last.seq}
}

// metrics returns what the metrics show of the sources of ALL behind an API prefix.
func (f *fleet) metrics(prefix string) (failing bool, gap [2]uint64) {
	for _, n := range f.hub {
		for _, o := range n.Origins("ALL") {
			if o.API == prefix {
				failing = failing || (!o.Connected && o.Error != "")
				gap = [2]uint64{o.GapFirst, o.GapLast}
			}
		}
	}
	return failing, gap
}

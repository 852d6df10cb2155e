package migrate

import (
	"maps"
	"regexp"
	"slices"
	"strings"
	"sync"
)

// shownLosses has the losses and doubts that the operator has seen. After a rehearsal, Options.AcceptLoss accepts only those of
// earlier runs. A nil shownLosses belongs to a plain copy.
type shownLosses struct {
	earlier map[string]bool // nil: any loss may be accepted

	mu  sync.Mutex // guards now
	now map[string]bool
}

// newShownLosses continues the list of a state file. limited means that only these losses may be accepted.
func newShownLosses(listed []string, limited bool) *shownLosses {
	s := &shownLosses{now: map[string]bool{}}
	for _, loss := range listed {
		s.now[loss] = true
	}
	if limited {
		s.earlier = maps.Clone(s.now)
	}
	return s
}

// all returns the losses for the state file.
func (s *shownLosses) all() []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Sorted(maps.Keys(s.now))
}

// counts matches the numbers in a loss, which change while clients work.
var counts = regexp.MustCompile(` \d+\b`)

func (m *migration) lossKey(loss string) string {
	return m.qualify(counts.ReplaceAllString(loss, " N"))
}

// accepts reports whether the move may go on despite a loss or doubt.
func (m *migration) accepts(loss string) bool {
	return m.AcceptLoss && (m.shown == nil || m.shown.earlier == nil || m.shown.earlier[m.lossKey(loss)])
}

func (m *migration) acceptsAll(losses []string) bool {
	return !slices.ContainsFunc(losses, func(loss string) bool { return !m.accepts(loss) })
}

// unaccepted records losses that the operator is about to see, and returns those that stop the move.
func (m *migration) unaccepted(losses []string) []string {
	if s := m.shown; s != nil {
		s.mu.Lock()
		defer s.mu.Unlock()
		for _, loss := range losses {
			s.now[m.lossKey(loss)] = true
		}
	}
	return slices.DeleteFunc(slices.Clone(losses), m.accepts)
}

// listLosses omits nothing, because the next run may accept all losses that this one has recorded.
func listLosses(losses []string) string { return strings.Join(losses, "; ") }

// ofStream puts the name of a stream before each loss.
func ofStream(name string, losses ...[]string) (named []string) {
	for _, loss := range slices.Concat(losses...) {
		named = append(named, name+": "+loss)
	}
	return named
}

// lossAdvice ends the error about unaccepted losses.
func (o *Options) lossAdvice() string {
	if o.AcceptLoss {
		return "The rehearsal has not shown that. To accept it too, run the command again"
	}
	return "--accept-loss moves the rest"
}

// Condense merges lines of the form "stream: text" if three or more have the same text. The merged line lists the streams.
func Condense(lines []string) (condensed []string) {
	streams := map[string][]string{}
	for _, line := range lines {
		if name, text, ok := strings.Cut(line, ": "); ok {
			streams[text] = append(streams[text], name)
		}
	}
	for _, line := range lines {
		name, text, _ := strings.Cut(line, ": ")
		switch names := streams[text]; {
		case len(names) < 3:
			condensed = append(condensed, line)
		case name == names[0]:
			condensed = append(condensed, strings.Join(names, ", ")+": "+text)
		}
	}
	return condensed
}

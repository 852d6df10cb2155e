package store

import (
	"slices"
	"strings"

	"peregrine/jetstream/store/internal/subjectindex"
	"peregrine/sublist"
)

// A Filter is a set of subjects and patterns. The zero value matches everything.
// It is immutable.
type Filter struct {
	literals []string // sorted
	patterns []string
	index    *sublist.Patterns // of patterns if there are many, else nil
	// The numbers of bytes before the first wildcard and after the last one, if the filter is a single pattern.
	prefix, suffix int32
}

// NewFilter returns a filter for messages that match any of the given subjects
// or patterns. An empty list, an empty subject and `>` match everything.
func NewFilter(subjects ...string) Filter {
	var f Filter
	for _, subject := range subjects {
		switch {
		case subject == "" || subject == ">":
			return Filter{}
		case subjectindex.IsLiteral(subject):
			f.literals = append(f.literals, subject)
		default:
			f.patterns = append(f.patterns, subject)
		}
	}
	slices.Sort(f.literals)
	f.literals = slices.Compact(f.literals)
	if len(f.patterns) == 1 && len(f.literals) == 0 {
		pattern := f.patterns[0]
		f.prefix = int32(strings.IndexAny(pattern, "*>"))
		f.suffix = int32(len(pattern) - 1 - strings.LastIndexAny(pattern, "*>"))
	}
	if len(f.patterns) > fewPatterns {
		f.index = new(sublist.Patterns)
		for _, pattern := range f.patterns {
			f.index.Add(pattern)
		}
	}
	return f
}

// Matches reports whether a literal subject matches one pattern, as it would in a Filter.
func Matches(pattern, subject string) bool { return subjectindex.Matches(pattern, subject) }

// All reports whether the filter matches everything.
func (f Filter) All() bool { return len(f.literals) == 0 && len(f.patterns) == 0 }

// Matches reports whether a subject matches.
func (f Filter) Matches(subject string) bool {
	return f.All() || f.matchesBefore(subject, len(f.patterns))
}

// matchesBefore reports whether a subject matches a literal or one of the first n patterns.
func (f *Filter) matchesBefore(subject string, n int) bool {
	if len(f.literals) > 0 {
		if _, found := slices.BinarySearch(f.literals, subject); found {
			return true
		}
	}
	if f.index != nil {
		first := sublist.FirstMatching(f.index, subject)
		return first >= 0 && first < n
	}
	for _, pattern := range f.patterns[:n] {
		if subjectindex.Matches(pattern, subject) {
			return true
		}
	}
	return false
}

// literal returns the only subject that the filter can match, if there is one.
func (f Filter) literal() (string, bool) {
	if len(f.literals) == 1 && len(f.patterns) == 0 {
		return f.literals[0], true
	}
	return "", false
}

// ends returns bytes with which all matching subjects begin and end.
func (f Filter) ends() (prefix, suffix string) {
	if len(f.patterns) == 0 {
		return "", ""
	}
	pattern := f.patterns[0]
	return pattern[:f.prefix], pattern[len(pattern)-int(f.suffix):]
}

// fewPatterns is the number of patterns up to which a subject is compared with each.
const fewPatterns = 4

// widen returns the zero filter if f is known to match all subjects that the stream has now,
// as the filter of a watcher of all keys does. Otherwise it returns f.
func (se *searcher) widen(f Filter) Filter {
	if len(f.patterns) == 1 && se.stream.subjects.Covers(f.patterns[0]) {
		return Filter{}
	}
	return f
}

// eachSubject calls visit for each matching subject of the stream once. The order follows the
// parts of the filter. The walk ends early if visit returns false or if it would take more than
// budget steps; then eachSubject returns false. The names are borrowed.
func (se *searcher) eachSubject(f Filter, budget uint64, visit func(name string, v *subject) bool) bool {
	s := se.stream
	end := s.steps + budget
	step := func() bool {
		s.spend(stepsNode)
		return s.steps <= end
	}
	if f.All() {
		done := true
		s.subjects.Walk(func(name string, v *subject) bool {
			done = step() && visit(name, v)
			return done
		})
		return done
	}
	for _, literal := range f.literals {
		if v := s.subjects.FindString(literal); !step() || v != nil && !visit(literal, v) {
			return false
		}
	}
	begun, test := s.steps, f.testSteps()
	for i, pattern := range f.patterns {
		// Each pattern that begins with wildcards walks much of the tree. If the patterns so far
		// suggest that one walk for all others costs less, that walk follows.
		left := uint64(len(f.patterns) - i)
		if i > 0 && left > 1 && (s.steps-begun)/uint64(i)*left > uint64(s.subjects.Len())*(stepsNode+test) {
			return se.eachSubject(Filter{}, end-min(s.steps, end), func(name string, v *subject) bool {
				s.spend(test)
				return !f.matchesBefore(name, len(f.patterns)) || f.matchesBefore(name, i) || visit(name, v)
			})
		}
		if !s.subjects.Search(pattern, step, func(name string, v *subject) bool {
			if i > 0 {
				s.spend(test)
			}
			return f.matchesBefore(name, i) || visit(name, v)
		}) {
			return false
		}
	}
	return true
}

// testSteps returns the cost of matching one subject.
func (f *Filter) testSteps() uint64 {
	return stepsName * uint64(min(len(f.patterns), fewPatterns)+min(len(f.literals), 2))
}

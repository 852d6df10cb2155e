package store

// NumPending returns the number of matching messages at or after from. With
// lastPerSubject, it counts the subjects whose newest message is at or after
// from.
func (s *Messages) NumPending(f Filter, from Seq, lastPerSubject bool) (uint64, error) {
	from = max(from, s.first)
	if s.msgs == 0 || from > s.last {
		return 0, nil
	}
	f = s.widen(f)
	if lastPerSubject {
		n := uint64(0)
		s.eachSubject(f, unlimited, func(_ string, v *subject) bool {
			if v.last >= from {
				n++
			}
			return true
		})
		return n, nil
	}
	ahead := s.countIn(from, s.last)
	if f.All() {
		return ahead, nil
	}
	// The tree is tried for as long as a scan would take, or to its end if that cannot take much longer.
	budget := ahead * f.testSteps()
	if ahead >= uint64(s.subjects.Len())/2 {
		budget = unlimited
	}
	c := census{stream: s, from: from, whole: from == s.first, low: from}
	if !s.eachSubject(f, budget+s.loadCost(from), c.add) {
		return s.countMatches(f, from, s.last)
	}
	if len(c.split) == 0 {
		return c.ahead, nil
	}
	behind := s.countIn(c.low, from-1)
	ahead = s.countIn(from, c.high)
	linked := c.ahead
	if ok, err := s.followLinks(c.split, from, treeBudget(min(behind, ahead)*f.testSteps()), func(Seq) { linked++ }); ok || err != nil {
		return linked, err
	}
	if ahead <= behind {
		return s.countMatches(f, from, c.high)
	}
	n, err := s.countMatches(f, c.low, from-1)
	return c.total - n, err
}

// census sorts subjects by where their messages are, seen from one sequence.
type census struct {
	stream    *Messages
	from      Seq
	whole     bool       // the stream has no message before from
	ahead     uint64     // messages of the subjects that have none before from
	split     []*subject // subjects that may have messages on both sides
	total     uint64     // messages of all subjects
	low, high Seq        // bounds of these messages
}

func (c *census) add(_ string, v *subject) bool {
	c.total += v.count
	c.low, c.high = min(c.low, v.oldest()), max(c.high, v.last)
	switch {
	case v.last < c.from:
	case v.oldest() >= c.from || c.whole:
		c.ahead += v.count
	default:
		c.split = push(c.stream, c.split, v)
	}
	return true
}

// countMatches counts matching messages one by one.
func (s *Messages) countMatches(f Filter, from, to Seq) (n uint64, err error) {
	_, err = s.scan(f, from, to, unlimited, func(*block, int, Seq) bool {
		s.spend(stepsSlot)
		n++
		return true
	})
	return n, err
}

// FilteredState returns a summary of the matching messages at or after from.
//
// Deprecated: The server does not use it.
func (s *Messages) FilteredState(f Filter, from Seq) (SimpleState, error) {
	n, err := s.NumPending(f, from, false)
	if n == 0 || err != nil {
		return SimpleState{}, err
	}
	st := SimpleState{Msgs: n}
	if st.First, err = s.nextMatch(f, from); err != nil {
		return SimpleState{}, err
	}
	st.Last, err = s.lastMatch(f)
	return st, err
}

// Subjects calls visit for each matching subject with its number of messages,
// until visit returns false. The names are shared and immutable. Subjects that
// match one pattern are visited in order.
func (s *Messages) Subjects(f Filter, visit func(subject string, msgs uint64) bool) {
	s.eachSubject(f, unlimited, func(name string, v *subject) bool { return visit(name, v.count) })
}

// NumSubjects returns the number of matching subjects. It returns false if only Subjects can tell.
func (s *Messages) NumSubjects(f Filter) (int, bool) {
	if !s.widen(f).All() {
		return 0, false
	}
	return s.subjects.Len(), true
}

// AppendDeleted appends each missing sequence between the first and the last message to out.
func (s *Messages) AppendDeleted(out []uint64) []uint64 {
	s.Deleted(func(first, last Seq) bool {
		for seq := first; seq <= last; seq++ {
			s.spend(stepsSlot)
			out = push(s, out, uint64(seq))
		}
		return true
	})
	return out
}

// SubjectState returns a summary of the messages on one literal subject.
//
// Deprecated: The server does not use it.
func (s *Messages) SubjectState(name string) (SimpleState, error) {
	v := s.subjects.FindString(name)
	if v == nil {
		return SimpleState{}, nil
	}
	first, err := s.firstOf(v)
	return SimpleState{Msgs: v.count, First: first, Last: v.last}, err
}

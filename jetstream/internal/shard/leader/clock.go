package leader

// Leaders work in wall time, because they store and show their times. When the wall time jumps, they shift all their timeouts by the same
// amount. So a timeout keeps its duration, while an absolute time, such as a schedule or the end of a pause, is unchanged.

// Offset returns the wall time of the leaders minus the steady time.
func (s *Set) Offset() int64 { return s.offset }

// Wall returns the time of new messages, in Unix nanoseconds.
func (s *Set) Wall() int64 { return s.now }

// SetOffset applies a jump of the wall time. No task may be paused. Each stream must call FollowClock before its next work.
func (s *Set) SetOffset(offset int64) {
	by := offset - s.offset
	s.offset = offset
	s.now += by
	s.coolAt += by
	s.timers.Shift(by)
}

// FollowClock moves the timeouts of the stream if the wall time has jumped. It runs at the beginning of a task.
func (s *Stream) FollowClock() {
	if s.offset != s.set.offset && !s.gone {
		s.shift(s.set.offset - s.offset)
	}
}

func (s *Stream) shift(by int64) {
	s.offset, s.quiet = s.offset+by, 0
	s.rules.Shift(by, s.set.now)
	s.savedIDs.shift(by)
	for _, c := range s.byName() {
		c.rules.Shift(by)
		c.markDirty()
		c.afterChange()
	}
	for _, src := range s.origins.inOrder() {
		src.link.Shift(by)
		src.logged.quiet, src.logged.gapQuiet = 0, 0
	}
	s.afterChange()
}

package host

// followClock passes a jump of the wall time to the engine and the leaders. All other times of a shard use the steady clock.
func (s *Shard) followClock() {
	offset := s.config.Env.Clock.Offset()
	if offset == s.leaders.Offset() {
		return
	}
	s.endPauses()
	s.leaders.SetOffset(offset)
	s.engine.SetClockOffset(offset, s.leaders.Now())
	for _, st := range s.LedStreams() {
		st.Do(func() {}) // each task begins with FollowClock
	}
}

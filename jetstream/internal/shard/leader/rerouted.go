package leader

// Rerouted lets the consumers go on after an outage of a route.
func (s *Stream) Rerouted() {
	for _, c := range s.byName() {
		c.rules.Clients().Rerouted(s.set.now)
		c.afterEvent()
	}
}

package host

// Rerouted is jetstream.JetStream.Rerouted for the streams that the shard leads. Any goroutine may call it.
func (s *Shard) Rerouted(carries func(account string) bool) {
	s.Post(func() {
		for _, st := range s.LedStreams() {
			if !carries(st.Handle().Account.Name) {
				continue
			}
			st.Do(func() {
				if st.Led() {
					st.leader.Rerouted()
				}
			})
		}
	})
}

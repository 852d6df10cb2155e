package store

// LoadLast reads the newest message that matches into m. Errors: ErrNotFound.
func (s *Queries) LoadLast(f Filter, m *Message) error {
	seq, err := s.searcher.lastMatch(f)
	if err != nil {
		return err
	}
	return s.Load(seq, m)
}

// Utilization returns the size of all stored records, and the size of those that belong to existing messages.
func (s *Queries) Utilization() (held, live uint64) {
	for _, b := range s.blocks {
		held += uint64(b.end)
		live += uint64(b.bytes)
	}
	return held, live
}

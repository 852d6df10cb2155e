package sublist

// KeyOf returns the key of a valid subject, see List.InsertPlain.
func KeyOf(subject string) uint64 {
	if HasWildcard(subject) {
		return 0
	}
	return hashOf(subject)
}

// withKey yields the literal subjects with a key to which sub is subscribed outside of queue groups.
func (l *list) withKey(key uint64, sub *subscriber, yield func(string) bool) {
	cells := l.literals(key).table.candidates(key)
	if cells == nil {
		return
	}
	mask := uint64(len(cells) - 1)
	for i := key & mask; ; i = (i + 1) & mask {
		switch cells[i].hash.Load() {
		case key:
			if e := cells[i].ptr.Load(); e != nil && e.hasPlain(sub) && !yield(e.subject) {
				return
			}
		case cellEmpty:
			return
		}
	}
}

func (e *entry) hasPlain(sub *subscriber) bool {
	s := e.set.Load()
	return s != nil && !s.each(func(queue string, ref *subscriber) bool { return queue != "" || ref != sub })
}

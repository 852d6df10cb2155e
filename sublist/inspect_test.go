package sublist

// Stats examines every line, so it is not for hot paths.
func (c *Cache[T]) Stats() CacheStats { return cacheAt(&c.core).stats() }

// CacheStats are the counters of a cache. Only the cache's loop may read them.
type CacheStats struct {
	Entries       int
	Pointers      int
	Matches, Hits uint64
	MaxFanout     int // most receivers of one entry; a queue group counts as one
	TotalFanout   int // sum over entries
}

func (c *cache) stats() CacheStats {
	st := CacheStats{Entries: c.used, Pointers: c.pointers, Matches: c.matches, Hits: c.hits}
	for i := range c.lines {
		if res := c.lines[i].res; res != nil {
			n := len(res.Plain) + len(res.Groups)
			st.TotalFanout += n
			st.MaxFanout = max(st.MaxFanout, n)
		}
	}
	return st
}

// Count returns the number of subscriptions.
func (l *List[T]) Count() int { return l.Stats().Subscriptions }

// Empty reports whether there are no receivers.
func (r *Result[T]) Empty() bool { return len(r.Plain) == 0 && len(r.Groups) == 0 }

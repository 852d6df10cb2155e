package broker

import "time"

// Reading an entry back from the stream costs about as much as writing it. A subscriber whose window was full for a moment would
// then stay behind a fast publisher. So a server without links caches the entries that it could not send at once. The stream has
// them too, and the session still counts as behind, so the cache may drop any entry at any time.

const (
	// recentCost is about the memory of a cached entry and its job, without the message.
	recentCost = 400
	// recentTime is the time after which the cache is emptied. It bounds how long an entry outlasts its removal from the stream.
	recentTime = 250 * time.Millisecond
)

// recentEntries is that cache.
type recentEntries struct {
	byConn  map[*Conn]*[]recentEntry
	bytes   int   // its part of memoryBudget.bytes
	clearAt int64 // 0: the cache is empty
}

type recentEntry struct {
	entry
	seq, before uint64 // as for sender.arrived
}

// keepRecent caches an entry of a connected session. A queue with a limit must lose its oldest entries, so it has no cache.
func (sd *sender) keepRecent(s *session, e recentEntry) {
	if sd.settings.limited() || sd.memory.bytes+e.cost() > sd.share()/8 {
		return
	}
	r := &sd.recent
	if r.byConn == nil {
		r.byConn = map[*Conn]*[]recentEntry{}
		r.clearAt = sd.now.Nanos + int64(recentTime)
	}
	list := r.byConn[s.conn]
	if list == nil {
		list = new([]recentEntry)
		r.byConn[s.conn] = list
	}
	*list = append(*list, e)
	sd.countRecent(e.cost())
}

func (e *recentEntry) cost() int { return recentCost + e.job.Message.Size() }

func (sd *sender) countRecent(bytes int) {
	sd.recent.bytes += bytes
	sd.memory.bytes += bytes
}

// sendRecent offers the cached entries that follow the window without a gap (I6). Repetitions come first, from the stream.
func (sd *sender) sendRecent(s *session) {
	f := s.inflight
	list := sd.recent.byConn[s.conn]
	for list != nil && len(*list) > 0 && f.repeats == 0 && !f.stuck {
		e := &(*list)[0]
		if e.seq > f.read {
			if e.before > f.read || !sd.offer(s, e.seq, s.filters[e.filter], &e.entry, &e.job.Message) {
				return
			}
			f.behind = f.pushed > e.seq
		}
		sd.countRecent(-e.cost())
		*e = recentEntry{}
		*list = (*list)[1:]
	}
}

func (sd *sender) expireRecent() {
	if at := sd.recent.clearAt; at != 0 && at <= sd.now.Nanos {
		sd.clearRecent()
	}
}

func (sd *sender) clearRecent() {
	sd.memory.bytes -= sd.recent.bytes
	sd.recent = recentEntries{}
}

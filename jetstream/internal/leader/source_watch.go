package leader

import "time"

// originWatch wakes a source when the API of its external origin comes within reach. Stream.Linked does that only on the server
// with the new link, and the leader of the stream may be another one. The interest has wildcards, so Place.Watch cannot report it.
type originWatch struct {
	absent bool // nobody listened at the last look
}

const watchInterval = int64(2 * time.Second)

func (w *originWatch) needed(src *Source) bool {
	return src.config.External != nil && !src.link.Connected()
}

// nextTick returns the time of the next tick of src.
func (w *originWatch) nextTick(src *Source) int64 {
	if w.needed(src) {
		return min(src.link.NextTick(), src.stream.set.now+watchInterval)
	}
	return src.link.NextTick()
}

func (w *originWatch) look(src *Source) {
	s, was := src.stream, w.absent
	w.absent = w.needed(src) && !s.handle.Account.Place.Listening(src.config.External.APIPrefix+".CONSUMER.CREATE."+src.config.Name)
	if was && !w.absent && w.needed(src) {
		src.link.Linked(s.set.now)
	}
}

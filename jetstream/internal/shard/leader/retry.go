package leader

import (
	"errors"
	"time"

	"peregrine/jetstream/internal/base/timers"
	"peregrine/jetstream/store"
)

// retryPause is the delay before retrying a search that found an index unavailable.
const retryPause = int64(250 * time.Millisecond)

// A retry is such a search.
type retry struct {
	stream *Stream
	again  func()
	timer  timers.Timer
}

// retryLater reports whether err is store.ErrUnavailable. again then runs as a task after a pause, even if the stream is gone.
func (s *Stream) retryLater(err error, again func()) bool {
	if !errors.Is(err, store.ErrUnavailable) {
		return false
	}
	r := &retry{stream: s, again: again}
	r.timer = timers.New(r)
	s.set.timers.Arm(&r.timer, s.set.now+retryPause, s.set.now)
	return true
}

// Fire implements timers.Owner.
func (r *retry) Fire() (more bool) {
	r.stream.host.Do(r.again)
	return false
}

// Title implements timers.Owner.
func (r *retry) Title() string { return "a search in " + r.stream.Title() }

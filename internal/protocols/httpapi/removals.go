package httpapi

import (
	"bytes"
	"time"

	"peregrine/codec"
)

// removals tells a watch that keys may have left its bucket without a marker, by expiry or a purge. It compares successive states
// of the stream, and so needs no memory for each key.
type removals struct {
	last    streamState // Now is zero before the first state
	asked   time.Time
	reply   string // of the request that is under way
	markers uint64 // delivered markers that expire; their subjects vanish, but the reader already knows
	// The sample is one value that the reader has. It shows a purge that new keys would hide from the count of subjects.
	sampleSubject []byte
	sample        uint64 // its revision; 0: there is none
	found         bool
	first         uint64 // with found: the oldest revision that may be gone
}

// stateInterval is shorter than heartbeat, so that each heartbeat is followed by a request.
const stateInterval = heartbeat / 2

// restart forgets everything before s, because the reader gets all values again.
func (r *removals) restart(s *streamState) { *r = removals{last: *s, asked: time.Now()} }

func (r *removals) delivered(m *codec.Frame, revision uint64, isValue bool) {
	if !isValue && len(codec.HeaderGet(m.Header(), "Nats-TTL")) > 0 {
		r.markers++
	}
	if r.sample != 0 && !bytes.Equal(r.sampleSubject, m.Subject) {
		return
	}
	r.sample = 0
	if isValue {
		r.sample = revision
		r.sampleSubject = append(r.sampleSubject[:0], m.Subject...)
	}
}

// lacksSample reports whether s has removed the sample, although the reader has seen everything that could have replaced it.
func (r *removals) lacksSample(s *streamState, at position) bool {
	return r.sample != 0 && s.removed() >= r.sample && at.sequence >= s.State.Last
}

// compare takes the next state. at is the reader's position.
func (r *removals) compare(s *streamState, at position) {
	if r.found {
		return
	}
	before, now := &r.last.State, &s.State
	expires := s.Config.MaxAge > 0 && s.Config.MarkerTTL == 0
	if r.last.Now.IsZero() { // the reader has returned, and its earlier state is unknown
		r.found = at.sequence > 0 && (s.removed() >= at.sequence || (expires && s.removed() > 0))
	} else {
		vanished := before.Subjects - min(before.Subjects, now.Subjects)
		expired := expires && before.Subjects > 0 && now.First > before.First && s.Now.Sub(before.FirstTime) >= s.Config.MaxAge
		r.found = expired || vanished > r.markers || r.lacksSample(&r.last, at) || r.lacksSample(s, at)
		r.markers -= min(r.markers, vanished)
	}
	r.first = max(before.First, 1)
	r.last = *s
}

package delivery

import (
	"bytes"

	"peregrine/loop"
)

// Receivers of a run or a series share its lines only if they have the same sid. In a wide fan-out on many loops, the
// others get one template, and their own loops put the sid in. The publisher's loop then has the same work for each
// receiver, however long the messages are.

// templateMin is the number of bytes from which a reference to a template costs less than a copy.
const templateMin = 512

// queueTemplate queues messages of length bytes as a template, and reports whether it could.
func (s *series) queueTemplate(l *loop.Loop, q *loop.Queue, seen []seriesItem, length int, sub *Subscription, fan int) bool {
	if length < templateMin || !q.TakesTemplate(l, fan) {
		return false
	}
	t := &s.template
	if t.Empty() {
		*t = loop.NewTemplate(length, len(seen))
		for i := range seen {
			a := &seen[i]
			frame := s.bytes[a.at : a.at+a.End]
			t.Append(hmsgVerb[len(hmsgVerb)-a.Start():])
			t.Append(frame[a.Start():a.Subject])
			t.Gap()
			t.Append(frame[a.Subject+1:])
		}
	}
	q.AppendTemplate(l, t, sub.middle)
	return true
}

// hmsgVerb ends with the verb for a message without headers.
var hmsgVerb = []byte("HMSG ")

// queueTemplate queues the whole run as a template, and reports whether it could. head is the result of plainHead for sub.
func (run *Run) queueTemplate(l *loop.Loop, q *loop.Queue, head []byte, sub *Subscription) bool {
	lead := head[:len(head)-len(sub.middle)]
	tail := len(run.first.Tail)
	size := run.frames * (len(lead) + tail)
	if size < templateMin || !q.TakesTemplate(l, run.fan) {
		return false
	}
	t := &run.template
	if t.Empty() {
		*t, run.lead = loop.NewTemplate(size, run.frames), append(run.lead[:0], lead...)
		for end := run.frame; end <= run.frames*run.frame; end += run.frame {
			t.Append(lead)
			t.Gap()
			t.Append(run.bytes[end-tail : end])
		}
	} else if !bytes.Equal(run.lead, lead) {
		return false
	}
	q.AppendTemplate(l, t, sub.middle)
	return true
}

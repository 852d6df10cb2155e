package origin

import (
	"fmt"

	"peregrine/jetstream/api"
)

// A leaf link drops a message that exceeds a max_payload. The link then misses the same delivery of each new consumer.

// missesEnough is the number of such misses in a row that no chance explains.
const missesEnough = 3

// misses counts the gaps in deliveries that the link has found at one position.
type misses struct {
	after  uint64 // the position
	count  int
	reason *api.Error // nil until there are enough
}

// missed asks for another consumer, because a delivery has not arrived.
func (l *Link) missed(now int64) {
	m := &l.misses
	if m.after != l.seq {
		l.forgetMisses(now)
	}
	m.after = l.seq
	if m.count++; m.count == missesEnough {
		m.reason = l.setupFailed(fmt.Sprintf(
			"the message after sequence %d never arrives: it may exceed the max_payload or max_control_line of a server", l.seq))
	}
	if m.reason != nil {
		l.setProblem(m.reason, now)
	}
	l.interrupted(now)
}

// forgetMisses records that the missing message has arrived or is gone.
func (l *Link) forgetMisses(now int64) {
	reason := l.misses.reason
	l.misses = misses{}
	if reason != nil && l.problem == reason {
		l.setProblem(nil, now)
	}
}

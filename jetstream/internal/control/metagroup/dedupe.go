package metagroup

import (
	"time"

	"peregrine/jetstream/api"
	"peregrine/jetstream/internal/state/assignment"
)

// The server of a client sends a create, update or delete again if the meta leader changes before the answer. All attempts have
// the same request number, and the advisory of the change takes that number. A new leader has all committed changes before it
// decides, so it knows whether an earlier attempt has had its effect. It then only answers.

// change is a create, update or delete on the meta leader, until its answer.
type change struct {
	node     *Node
	advisory *assignment.Advisory
	begun    time.Duration
}

// swiftTime is shorter than the silence after which the others elect another leader.
const swiftTime = 500 * time.Millisecond

// beginChange gives a request its advisory. change.end must follow.
func (t *advisories) beginChange(action string, request uint64) change {
	advisory := t.create(action)
	if request != 0 {
		delete(t.answered, advisory.Number)
		advisory.Number = request
		t.answered[request] = false
	}
	return change{t.node, advisory, t.node.config.Clock()}
}

// end sends the advisory. If the change has taken long, this server may have been paused or cut off, and another leader may
// have advised in its place. That leader says so before it answers a sync.
func (c change) end(s *assignment.Stream, err *api.Error) {
	n := c.node
	if err != nil || n.config.Clock()-c.begun < swiftTime {
		n.advisories.endRequest(c.advisory, s, err)
		return
	}
	n.syncs.await(func(ok bool) {
		if !ok {
			err = api.ErrClusterNotAvail.Err()
		}
		n.advisories.endRequest(c.advisory, s, err)
	})
}

// dedupeWindow holds the last recentMax committed changes. After advisoryTime nobody waits for an answer, so only the number stays: an
// attempt may still be on its way.
type dedupeWindow struct {
	byNumber map[uint64]*assignment.Stream // with the change; nil for a deletion
	order    []dedupeEntry                 // oldest first
	expired  int                           // entries of order whose change is unknownChange
}

// unknownChange is in no view.
var unknownChange = new(assignment.Stream)

type dedupeEntry struct {
	number uint64
	end    time.Duration
}

// note runs for each committed batch, and for a loaded state. That state has only the last change of each stream.
func (e *dedupeWindow) note(d assignment.Delta, now time.Duration) {
	note := func(advisory *assignment.Advisory, s *assignment.Stream) {
		if advisory == nil {
			return
		}
		if _, known := e.byNumber[advisory.Number]; known {
			return
		}
		if e.byNumber == nil {
			e.byNumber = map[uint64]*assignment.Stream{}
		}
		e.byNumber[advisory.Number] = s
		e.order = append(e.order, dedupeEntry{advisory.Number, now + advisoryTime})
	}
	for _, id := range sortedKeys(d.Streams) {
		if s := d.Streams[id]; s != nil {
			note(s.Advisory, s)
		}
	}
	for _, id := range sortedKeys(d.Tombstones) {
		if t := d.Tombstones[id]; t != nil {
			note(t.Advisory, nil)
		}
	}
	e.forget(now)
}

func (e *dedupeWindow) forget(now time.Duration) {
	for len(e.order) > recentMax {
		delete(e.byNumber, e.order[0].number)
		e.order = e.order[1:]
		e.expired = max(e.expired-1, 0)
	}
	for ; e.expired < len(e.order) && e.order[e.expired].end <= now; e.expired++ {
		e.byNumber[e.order[e.expired].number] = unknownChange
	}
}

// Repeated reports whether the change of a request is committed. done then gets the answer to that request, which has no info
// for a deletion. It is for the meta leader.
func (n *Node) Repeated(request uint64, done func(*api.StreamInfo, *api.Error)) bool {
	s, committed := n.dedupe.byNumber[request]
	switch {
	case !committed || request == 0:
		return false
	case s == nil:
		done(nil, nil)
	case n.view.ByID(s.ID) == nil: // nobody knows any more whether the change had worked
		done(nil, api.ErrClusterNotAvail.Err())
	default:
		n.lead.await(s, nil, func(a *answer) { n.answerCreation(s, a, done) })
	}
	return true
}

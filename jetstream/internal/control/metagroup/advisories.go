package metagroup

import (
	"cmp"
	"slices"
	"time"

	"peregrine/jetstream/api"
	"peregrine/jetstream/internal/state/assignment"
)

// The creation, update and deletion of a stream each cause one advisory, even if the meta leader changes meanwhile. The
// record of the change describes the advisory, and all servers keep that until they hear that it is dealt with.
//
//	the usual case                        the proposer advises when it answers the request
//	the proposer has answered with 10008  it advises when it has seen the commit, and the stream's leader has the change
//	the proposer is down                  the meta leader does that in its place
//
// A server that ends or hangs between an advisory and its message to the others can still cause a loss or a repetition.

// advisories holds the advisories of the last advisoryTime.
type advisories struct {
	node *Node

	pending  map[uint64]*pendingAdvisory // committed ones, by number
	answered map[uint64]bool             // false: this server's request is under way; true: dealt with
	recent   []uint64                    // the numbers that are dealt with, oldest first
	ends     []time.Duration             // for each of recent: when it is forgotten
}

type pendingAdvisory struct {
	*assignment.Advisory
	stream  *assignment.Stream // with the change; before it for a deletion
	working bool
}

const (
	// advisoryTime is the age at which an advisory is given up.
	advisoryTime = time.Minute
	// recentMax bounds the numbers that are dealt with.
	recentMax = 1 << 14
)

// create returns the advisory for a change that this server is about to propose. endRequest must follow.
func (t *advisories) create(action string) *assignment.Advisory {
	n := t.node
	number := n.env.Random() >> 12
	t.answered[number] = false
	return &assignment.Advisory{Number: number, Action: action, Server: n.self, Start: n.identity.Start, Time: n.env.Time().UnixNano()}
}

// endRequest handles the result of a request with an advisory.
func (t *advisories) endRequest(advisory *assignment.Advisory, s *assignment.Stream, err *api.Error) {
	if err == nil || err.Code != api.ErrClusterNotAvail {
		t.close(advisory, s, err == nil)
	} else if !t.answered[advisory.Number] {
		delete(t.answered, advisory.Number)
	}
}

// close sends the advisory if the change has had its effect, unless another server has dealt with it.
func (t *advisories) close(advisory *assignment.Advisory, s *assignment.Stream, effective bool) {
	n := t.node
	if t.answered[advisory.Number] {
		return
	}
	if effective && n.config.Advise != nil {
		n.config.Advise(s.Account, s.Name(), advisory.Action)
	}
	m := &message{Advised: []uint64{advisory.Number}}
	t.hear(m.Advised)
	n.broadcast(m)
}

func (t *advisories) hear(numbers []uint64) {
	now := t.node.config.Clock()
	for _, number := range numbers {
		delete(t.pending, number)
		if !t.answered[number] {
			t.answered[number] = true
			t.recent = append(t.recent, number)
			t.ends = append(t.ends, now+advisoryTime)
		}
	}
	t.forget(now)
}

func (t *advisories) forget(now time.Duration) {
	for len(t.recent) > recentMax || (len(t.recent) > 0 && t.ends[0] <= now) {
		delete(t.answered, t.recent[0])
		t.recent = t.recent[1:]
		t.ends = t.ends[1:]
	}
}

// noteCommitted keeps the advisories of committed changes. It runs before the view has the changes. The changes from before
// the start of this server are left out, because nobody may remember their advisories.
func (t *advisories) noteCommitted(d assignment.Delta) {
	n := t.node
	note := func(advisory *assignment.Advisory, s *assignment.Stream) {
		if n.current && advisory != nil && s != nil && !t.answered[advisory.Number] && !t.tooOld(advisory) {
			t.pending[advisory.Number] = &pendingAdvisory{Advisory: advisory, stream: s}
		}
	}
	for id, s := range d.Streams {
		if old := n.view.ByID(id); s != nil && (old == nil || old.Advisory == nil || (s.Advisory != nil && *old.Advisory != *s.Advisory)) {
			note(s.Advisory, s)
		}
	}
	for id, tombstone := range d.Tombstones {
		if tombstone != nil {
			note(tombstone.Advisory, n.view.ByID(id))
		}
	}
}

func (t *advisories) tooOld(advisory *assignment.Advisory) bool {
	return t.node.env.Time().UnixNano()-advisory.Time >= int64(advisoryTime)
}

// reconcile begins the work on the advisories that are left to this server, in the order of their changes.
func (t *advisories) reconcile() {
	t.forget(t.node.config.Clock())
	var due []*pendingAdvisory
	for _, number := range sortedKeys(t.pending) {
		o := t.pending[number]
		_, requested := t.answered[number]
		if t.tooOld(o.Advisory) {
			delete(t.pending, number)
		} else if !requested && !o.working && t.owes(o.Advisory) {
			due = append(due, o)
		}
	}
	slices.SortStableFunc(due, func(a, b *pendingAdvisory) int { return cmp.Compare(a.Time, b.Time) })
	for _, o := range due {
		o.working = true
		t.node.syncs.await(func(ok bool) { // a meta leader that has advised in this server's place says so before its answer
			o.working = ok
			if ok {
				t.settle(o)
			}
		})
	}
}

// owes reports whether this server has to deal with an advisory.
func (t *advisories) owes(advisory *assignment.Advisory) bool {
	n := t.node
	p := n.peers[advisory.Server]
	if p != nil && p.status.Start == advisory.Start && n.view.Up(advisory.Server) {
		return advisory.Server == n.self
	}
	return n.lead != nil
}

// settle finds out whether a committed change has had its effect.
func (t *advisories) settle(o *pendingAdvisory) {
	deleted := t.node.view.ByID(o.stream.ID) == nil
	if o.Action == api.ActionDeleted || deleted {
		t.close(o.Advisory, o.stream, o.Action == api.ActionDeleted)
		return
	}
	t.node.questions.ask(o.stream, nil, func(a *answer) {
		o.working = false
		if a.Error == nil || a.Error.Code != api.ErrClusterNotAvail {
			t.close(o.Advisory, o.stream, a.Error == nil)
		}
	})
}

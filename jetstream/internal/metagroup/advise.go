package metagroup

import (
	"cmp"
	"slices"
	"time"

	"peregrine/jetstream/api"
	"peregrine/jetstream/internal/assignment"
)

// The creation, update and deletion of a stream each cause one advisory, even if the meta leader changes meanwhile. The
// record of the change has a notice, which all servers keep until they hear that it is dealt with.
//
//	the usual case                        the proposer advises when it answers the request
//	the proposer has answered with 10008  it advises when it has seen the commit, and the stream's leader has the change
//	the proposer is down                  the meta leader does that in its place
//
// A server that ends or hangs between an advisory and its message to the others can still cause a loss or a repetition.

// notices holds the advisories of the last noticeTime.
type notices struct {
	node *Node

	owed     map[uint64]*owedNotice // committed ones, by number
	answered map[uint64]bool        // false: this server's request is under way; true: dealt with
	recent   []uint64               // the numbers that are dealt with, oldest first
	ends     []time.Duration        // for each of recent: when it is forgotten
}

type owedNotice struct {
	*assignment.Notice
	stream  *assignment.Stream // with the change; before it for a deletion
	working bool
}

const (
	// noticeTime is the age at which an advisory is given up.
	noticeTime = time.Minute
	// recentMax bounds the numbers that are dealt with.
	recentMax = 1 << 14
)

// create returns the notice for a change that this server is about to propose. endRequest must follow.
func (t *notices) create(action string) *assignment.Notice {
	n := t.node
	number := n.env.Random() >> 12
	t.answered[number] = false
	return &assignment.Notice{Number: number, Action: action, Server: n.self, Start: n.identity.Start, Time: n.env.Time().UnixNano()}
}

// endRequest handles the result of a request with a notice.
func (t *notices) endRequest(notice *assignment.Notice, s *assignment.Stream, err *api.Error) {
	if err == nil || err.Code != api.ErrClusterNotAvail {
		t.close(notice, s, err == nil)
	} else if !t.answered[notice.Number] {
		delete(t.answered, notice.Number)
	}
}

// close sends the advisory if the change has had its effect, unless another server has dealt with the notice.
func (t *notices) close(notice *assignment.Notice, s *assignment.Stream, effective bool) {
	n := t.node
	if t.answered[notice.Number] {
		return
	}
	if effective && n.config.Advise != nil {
		n.config.Advise(s.Account, s.Name(), notice.Action)
	}
	m := &message{Advised: []uint64{notice.Number}}
	t.hear(m.Advised)
	n.broadcast(m)
}

func (t *notices) hear(numbers []uint64) {
	now := t.node.config.Clock()
	for _, number := range numbers {
		delete(t.owed, number)
		if !t.answered[number] {
			t.answered[number] = true
			t.recent, t.ends = append(t.recent, number), append(t.ends, now+noticeTime)
		}
	}
	t.forget(now)
}

func (t *notices) forget(now time.Duration) {
	for len(t.recent) > recentMax || len(t.recent) > 0 && t.ends[0] <= now {
		delete(t.answered, t.recent[0])
		t.recent, t.ends = t.recent[1:], t.ends[1:]
	}
}

// noteCommitted keeps the notices of committed changes. It runs before the view has the changes. The changes from before
// the start of this server are left out, because nobody may remember their advisories.
func (t *notices) noteCommitted(d assignment.Delta) {
	n := t.node
	note := func(notice *assignment.Notice, s *assignment.Stream) {
		if n.current && notice != nil && s != nil && !t.answered[notice.Number] && !t.tooOld(notice) {
			t.owed[notice.Number] = &owedNotice{Notice: notice, stream: s}
		}
	}
	for id, s := range d.Streams {
		if old := n.view.ByID(id); s != nil && (old == nil || old.Notice == nil || s.Notice != nil && *old.Notice != *s.Notice) {
			note(s.Notice, s)
		}
	}
	for id, tombstone := range d.Tombstones {
		if tombstone != nil {
			note(tombstone.Notice, n.view.ByID(id))
		}
	}
}

func (t *notices) tooOld(notice *assignment.Notice) bool {
	return t.node.env.Time().UnixNano()-notice.Time >= int64(noticeTime)
}

// reconcile begins the work on the notices that are left to this server, in the order of their changes.
func (t *notices) reconcile() {
	t.forget(t.node.config.Clock())
	var due []*owedNotice
	for _, number := range sortedKeys(t.owed) {
		o := t.owed[number]
		if _, requested := t.answered[number]; t.tooOld(o.Notice) {
			delete(t.owed, number)
		} else if !requested && !o.working && t.owes(o.Notice) {
			due = append(due, o)
		}
	}
	slices.SortStableFunc(due, func(a, b *owedNotice) int { return cmp.Compare(a.Time, b.Time) })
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

// owes reports whether this server has to deal with a notice.
func (t *notices) owes(notice *assignment.Notice) bool {
	n := t.node
	p := n.peers[notice.Server]
	if p != nil && p.status.Start == notice.Start && n.view.Up(notice.Server) {
		return notice.Server == n.self
	}
	return n.lead != nil
}

// settle finds out whether a committed change has had its effect.
func (t *notices) settle(o *owedNotice) {
	deleted := t.node.view.ByID(o.stream.ID) == nil
	if o.Action == api.ActionDeleted || deleted {
		t.close(o.Notice, o.stream, o.Action == api.ActionDeleted)
		return
	}
	t.node.asked.ask(o.stream, nil, func(a *answer) {
		o.working = false
		if a.Error == nil || a.Error.Code != api.ErrClusterNotAvail {
			t.close(o.Notice, o.stream, a.Error == nil)
		}
	})
}

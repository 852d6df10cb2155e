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

// newNotice returns the notice for a change that this server is about to propose. endRequest must follow.
func (n *Node) newNotice(action string) *assignment.Notice {
	number := n.env.Random() >> 12
	n.notices.answered[number] = false
	return &assignment.Notice{Number: number, Action: action, Server: n.self, Start: n.identity.Start, Time: n.env.Time().UnixNano()}
}

// endRequest handles the result of a request with a notice.
func (n *Node) endRequest(notice *assignment.Notice, s *assignment.Stream, err *api.Error) {
	if err == nil || err.Code != api.ErrClusterNotAvail {
		n.closeNotice(notice, s, err == nil)
	} else if !n.notices.answered[notice.Number] {
		delete(n.notices.answered, notice.Number)
	}
}

// closeNotice sends the advisory if the change has had its effect, unless another server has dealt with the notice.
func (n *Node) closeNotice(notice *assignment.Notice, s *assignment.Stream, effective bool) {
	if n.notices.answered[notice.Number] {
		return
	}
	if effective && n.config.Advise != nil {
		n.config.Advise(s.Account, s.Name(), notice.Action)
	}
	m := &message{Advised: []uint64{notice.Number}}
	n.hearAdvised(m.Advised)
	n.broadcast(m)
}

func (n *Node) hearAdvised(numbers []uint64) {
	t, now := &n.notices, n.config.Clock()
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

// noteNotices keeps the notices of committed changes. It runs before the view has the changes. The changes from before
// the start of this server are left out, because nobody may remember their advisories.
func (n *Node) noteNotices(d assignment.Delta) {
	note := func(notice *assignment.Notice, s *assignment.Stream) {
		if n.current && notice != nil && s != nil && !n.notices.answered[notice.Number] && !n.tooOld(notice) {
			n.notices.owed[notice.Number] = &owedNotice{Notice: notice, stream: s}
		}
	}
	for id, s := range d.Streams {
		if old := n.view.ByID(id); s != nil && (old == nil || old.Notice == nil || s.Notice != nil && *old.Notice != *s.Notice) {
			note(s.Notice, s)
		}
	}
	for id, t := range d.Tombstones {
		if t != nil {
			note(t.Notice, n.view.ByID(id))
		}
	}
}

func (n *Node) tooOld(notice *assignment.Notice) bool {
	return n.env.Time().UnixNano()-notice.Time >= int64(noticeTime)
}

// reconcileNotices begins the work on the notices that are left to this server, in the order of their changes.
func (n *Node) reconcileNotices() {
	t := &n.notices
	t.forget(n.config.Clock())
	var due []*owedNotice
	for _, number := range sortedKeys(t.owed) {
		o := t.owed[number]
		if _, requested := t.answered[number]; n.tooOld(o.Notice) {
			delete(t.owed, number)
		} else if !requested && !o.working && n.owes(o.Notice) {
			due = append(due, o)
		}
	}
	slices.SortStableFunc(due, func(a, b *owedNotice) int { return cmp.Compare(a.Time, b.Time) })
	for _, o := range due {
		o.working = true
		n.sync(func(ok bool) { // a meta leader that has advised in this server's place says so before its answer
			o.working = ok
			if ok {
				n.settleNotice(o)
			}
		})
	}
}

// owes reports whether this server has to deal with a notice.
func (n *Node) owes(notice *assignment.Notice) bool {
	p := n.peers[notice.Server]
	if p != nil && p.status.Start == notice.Start && n.view.Up(notice.Server) {
		return notice.Server == n.self
	}
	return n.lead != nil
}

// settleNotice finds out whether a committed change has had its effect.
func (n *Node) settleNotice(o *owedNotice) {
	deleted := n.view.ByID(o.stream.ID) == nil
	if o.Action == api.ActionDeleted || deleted {
		n.closeNotice(o.Notice, o.stream, o.Action == api.ActionDeleted)
		return
	}
	n.ask(o.stream, nil, func(a *answer) {
		o.working = false
		if a.Error == nil || a.Error.Code != api.ErrClusterNotAvail {
			n.closeNotice(o.Notice, o.stream, a.Error == nil)
		}
	})
}

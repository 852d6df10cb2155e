package meta

import (
	"cmp"
	"slices"
	"strings"

	"peregrine/jetstream/api"
	"peregrine/jetstream/internal/state/assignment"
)

// PurgeAccount answers ACCOUNT.PURGE of the system account. It deletes all streams of an account, also
// of one that is gone. The answer leaves when the streams count for no limit any more.
func PurgeAccount(m *Controller, r *Request) {
	if len(r.Args) == 0 || !m.decides(r) { // without an argument, the subject names no account
		return
	}
	name := r.Args[0]
	if strings.ContainsAny(name, `\/`) {
		r.Fail(api.ErrStreamGeneral.With("account name can not contain path separators"))
		return
	}
	a := m.accounts[name]
	stored := slices.Clone(m.stored[name])
	var assigned []*assignment.Stream
	if m.node != nil {
		assigned = m.node.View().Streams(name)
	}
	streams := len(stored) + len(assigned)
	if a != nil {
		streams += len(a.streams) + len(a.offline)
	}
	m.env.Log.Noticef("Purge request for account %s (streams: %d, hasAccount: %t)", name, streams, a != nil)

	left := 1 // deletions under way, and this function
	var first *api.Error
	done := func(err *api.Error) {
		first = cmp.Or(first, err)
		if left--; left == 0 && first != nil {
			r.Fail(first)
		} else if left == 0 {
			r.Answer(&api.AccountPurgeResponse{Response: r.Response(), Initiated: true})
		}
	}
	deleted := func() { done(nil) }
	if a != nil {
		for _, s := range byName(a.streams) {
			if a.changing[s.name] == nil {
				left++
				s.delete(deleted)
			}
		}
		for _, s := range byName(a.offline) {
			if a.changing[s.Entry.Config.Name] == nil {
				left++
				a.deleteOffline(s, deleted)
			}
		}
	}
	for _, s := range assigned {
		left++
		m.node.Delete(s.ID, func(err *api.Error) {
			if err != nil && err.Code == api.ErrStreamNotFound { // a client has deleted it at the same time
				err = nil
			}
			done(err)
		})
	}
	for _, s := range stored {
		left++
		m.deleteStored(s, deleted)
	}
	done(nil)
}

package uploader

import (
	"cmp"
	"maps"
	"slices"

	"peregrine/internal/formats/backuprepo"
	"peregrine/jetstream/internal/base/directory"
	"peregrine/jetstream/internal/shard/host"
	"peregrine/jetstream/internal/shard/leader"
)

// returnsOf returns the streams to which a capture has given dead letters back.
func (r *routes) returnsOf(c *capture) (list []backuprepo.Target) {
	returns := map[string]leader.Return{}
	if c.followsParent() { // a full backup also needs them
		for _, t := range c.parent.Targets {
			if t.Returned && t.Name != "" {
				at := leader.Return{Leadership: t.Leadership, Time: t.Time}
				if c.parent.Owner != r.quick.Owner || r.createdAfter(t.Key, t.Time) { // the terms are those of another raft group
					at.Leadership = [2]uint64{}
				}
				returns[t.Name] = at
			}
		}
		if r.hasUnknownReturns(c) {
			list = append(list, backuprepo.Target{Returned: true, Last: backuprepo.LastUnknown})
		}
	}
	for name, at := range c.taken.Returns {
		if r.createdAfter(backuprepo.Key{Account: c.key.Account, Name: name}, at.Time) {
			at = leader.Return{Time: at.Latest}
		}
		if at.Time > c.point.Time+int64(backuprepo.SkewMax) { // a wrong clock must not hold its stream back for long
			at.Time = cmp.Or(returns[name].Time, c.point.Time)
		}
		if at.After(returns[name]) {
			returns[name] = at
		}
	}
	for _, name := range slices.Sorted(maps.Keys(returns)) {
		if at := returns[name]; name != c.key.Name && r.recent(at.Time) {
			key := backuprepo.Key{Account: c.key.Account, Name: name}
			list = append(list, backuprepo.Target{Key: key, Time: at.Time, Leadership: at.Leadership, Returned: true})
		}
	}
	return list
}

// createdAfter reports whether a stream in a cluster was created after a time.
func (s *session) createdAfter(k backuprepo.Key, at int64) bool {
	if s.View == nil {
		return false
	}
	a := s.View.Stream(k.Account, []byte(k.Name))
	return a != nil && a.Created.UnixNano() > at
}

// followsParent reports whether a capture was taken, and is of the same stream as its parent rather than of a recreated one.
func (c *capture) followsParent() bool {
	return c.answered && c.parent != nil && !c.parent.Deleted && c.parent.Created == c.point.Created
}

// mayHideRedrives reports whether a former leader or an earlier run may have removed dead letters since the parent.
func (c *capture) mayHideRedrives() bool {
	return c.followsParent() && c.parent.ID != c.head && c.removesMore() && c.takesDeadLetters()
}

// sendersTo returns the streams whose heads have a stream as a known target.
func (r *routes) sendersTo(k backuprepo.Key) []backuprepo.Key {
	if r.senders == nil {
		r.senders = map[backuprepo.Key][]backuprepo.Key{}
		for _, head := range r.table.Select(func(h *backuprepo.Head) bool { return len(h.Targets) > 0 }) {
			for _, t := range head.Targets {
				if t.Time > guessed {
					r.senders[t.Key] = append(r.senders[t.Key], head.Key)
				}
			}
		}
	}
	return r.senders[k]
}

// hasUnknownReturns reports whether a former leader or an earlier run may have redriven dead letters to a stream whose newest point
// lacks them. Only the trail of that leader had the name of the stream.
func (r *routes) hasUnknownReturns(c *capture) bool {
	removed := c.mayHideRedrives()
	if removed && r.View != nil { // another server may lead that stream
		return true
	}
	inherited := slices.ContainsFunc(c.parent.Targets, func(t backuprepo.Target) bool { return t.Returned && t.Name == "" })
	return (removed || inherited) && r.originsAwaitUpload(c.host.Handle().Account)
}

// originsAwaitUpload reports whether a stream on this server that may make dead letters has yet to upload its state. A stream that
// cannot be uploaded does not count, because it would keep restores at old points indefinitely.
func (r *routes) originsAwaitUpload(account *directory.Account) bool {
	if r.existing.recovering[account.Name] {
		return true
	}
	for _, handle := range account.Streams() {
		t := r.streams[backuprepo.Key{Account: account.Name, Name: handle.Name}]
		if t == nil || t.leader == nil { // it has not answered a probe yet
			if host.Of(handle).Leads() {
				return true
			}
			continue
		}
		behind := t.head == 0 || t.uploading
		if behind && t.trail.DeadLetters && !t.excluded() && !t.failed {
			return true
		}
	}
	return false
}

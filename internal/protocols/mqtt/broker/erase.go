package broker

import (
	"encoding/json"

	"peregrine/codec/mqtt"
)

// endedTTL is how long the record of an ended session stays, so that a server that was cut off still finds it.
const endedTTL = "1h"

// erase removes the messages and the record of a session that has ended. The messages go first: after a crash, the record
// still leads to them.
func (b *Broker) erase(s *session) {
	s.busy = true
	epoch := s.epoch
	done := func(err error) {
		switch s.busy = false; {
		case s.epoch != epoch: // another server has changed the session
		case err != nil:
			b.complain("remove a session", err)
			b.refuseNext(s, mqtt.ServerUnavailable, "the previous session cannot be removed")
			b.scheduler.wakeIn(s, retryDelay)
			return
		default:
			s.erasing = false
			s.former = nil
			s.leftover = nil
		}
		b.advance(s)
	}
	ended := &record{ID: s.id, Writer: b.boot, Ended: true}
	if b.settings.Linked {
		// The first record is that of an expired session. Other servers store entries until they have seen it.
		expired := &record{ID: s.id, Writer: b.boot, Server: b.settings.ServerName, Left: b.now.UnixMillis, Shared: s.shared}
		b.eraseBefore(s, epoch, expired, done, func() {
			b.eraseBefore(s, epoch, ended, done, func() { done(nil) })
		})
		return
	}
	b.purgeSession(s, 0, func(err error) {
		if err != nil || s.epoch != epoch {
			done(err)
			return
		}
		b.directory.overwriteRecord(s.key, ended, encoded(ended), func(seq uint64, err error) {
			s.saving.seq = max(s.saving.seq, seq)
			done(err)
		})
	})
}

// purgeSession removes the messages of a session below a sequence, or all if below is 0. Other members get the shared ones first.
func (b *Broker) purgeSession(s *session, below uint64, done func(error)) {
	b.transfers.passStored(s, below, func(err error) {
		if err != nil {
			done(err)
			return
		}
		b.streams.purge(b.streams.subjectOf(s, ".*"), below, done)
	})
}

// eraseBefore writes rec, and removes the messages that the session had before. The client may have begun a new
// session on another server by the time of the purge, and the messages of that session are later ones (I9).
func (b *Broker) eraseBefore(s *session, epoch uint32, rec *record, failed func(error), then func()) {
	step := func(next func()) func(error) {
		return func(err error) {
			switch {
			case s.epoch != epoch || (err != nil && err != errOutdated):
				failed(err)
			case err != nil:
				b.eraseBefore(s, epoch, rec, failed, then)
			default:
				next()
			}
		}
	}
	var info streamInfo
	put := step(func() {
		b.putRecord(s, rec, encoded(rec), step(func() {
			if s.next != nil {
				s.next.recorded = true
			}
			b.purgeSession(s, info.State.LastSeq+1, step(then))
		}))
	})
	b.requests.call("STREAM.INFO."+b.streams.messages.name, nil, func(answer []byte, err error) {
		if err == nil && json.Unmarshal(answer, &info) != nil {
			err = errAnswer
		}
		put(err)
	})
}

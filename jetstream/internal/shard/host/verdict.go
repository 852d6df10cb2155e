package host

import (
	"sync/atomic"

	"peregrine/internal/base/backpressure"
	"peregrine/jetstream/internal/base/port"
)

// This file decides when to stop reading from the senders of a stream's messages. Any goroutine may call its functions.
//
// All sizes follow budget.Budget.Inbox.
//
//	             inbox of the shard   backlog of the stream
//	publishers   1 ×                  1 ×
//	gets         2 ×                  1 ×
//	consumers    2 ×                  2 ×
//	routes       2 to 8 ×             2 ×
//
// The publishers of a stream that has nothing in the inbox count as gets, so another stream's flood does not stop them.
//
// A route gets more room, because the remote server throttles the publishers instead; see package admission. Acknowledgements and pull
// requests need the same room in the backlogs. Otherwise publishes in flight on the routes would block local consumers.
//
// A server that is short of CPU would need half a minute to drain a large inbox. Requests and leader transfers would wait that long, and
// the peer would close a route that stays unread. Such a server therefore throttles publishers once the inbox reaches busyInboxBytes.

const busyInboxBytes = 2 << 20

// backlogSize is the size of work that has left the inbox and waits again. The shard changes it, and loops read it.
type backlogSize struct {
	bytes atomic.Int64
	full  atomic.Bool // a sender may wait for it
}

// backlogMax returns the size of a backlog that is the only one. All backlogs of a shard together may have half as much again.
func (s *Shard) backlogMax() int64 { return min(4*s.config.Budget.Inbox(), s.engine.Limit(BacklogMax)) }

// reaches reports whether a backlog has reached so many halves of its limit. Numbered publishes do not count, because they have credit.
func (s *Shard) reaches(q *backlogSize, halves int64) bool {
	own := q.bytes.Load()
	if own == 0 {
		return false
	}
	most := s.backlogMax()
	if q == &s.gets.size {
		return own >= most/(BacklogMax/GetsWaitingMax)*halves/2
	}
	others := s.inbox.backlogs.Load() - own
	own -= s.inbox.credited.Load()
	return own > 0 && (own >= most*halves/2 || own+others >= most*3/2*halves/2)
}

// pausesFor reports whether a sender has to wait for a backlog.
func (s *Shard) pausesFor(q *backlogSize, a allowance) bool {
	if !s.reaches(q, 2<<a.backlog) {
		return false
	}
	q.full.Store(true)
	return q.bytes.Load() > 0 // otherwise no call of addBacklog would end the wait
}

// addBacklog changes the size of a backlog, and resumes its senders when it is half empty. Only the shard calls it.
func (s *Shard) addBacklog(q *backlogSize, bytes int64) {
	q.bytes.Add(bytes)
	s.inbox.backlogs.Add(bytes)
	if bytes < 0 && q.full.Load() && !s.reaches(q, 1) {
		q.full.Store(false)
		s.room()
	}
}

// An allowance says how many times each limit is doubled for one kind of sender.
type allowance struct{ inbox, backlog uint8 }

var forWriters, forReaders, forConsumers = allowance{0, 0}, allowance{1, 0}, allowance{1, 1}

// routeBytes is the inbox headroom for messages that are still in flight when the other servers learn that the inbox is full.
const routeBytes = 16 << 20

func (s *Shard) forRoutes() allowance {
	a := allowance{1, 1}
	for a.inbox < 3 && s.inboxBytes()<<a.inbox < routeBytes {
		a.inbox++
	}
	return a
}

// verdict returns TakenFull if the sender of a message has to wait.
func (st *Stream) verdict(in *port.Incoming, a allowance) port.Verdict {
	if announcer := st.shard.config.Announcer; in.Routed && a == forWriters && announcer.LacksMemory() {
		announcer.NoteGrowth(announced{st}.Names())
	}
	if !st.exceeds(a) {
		return port.Taken
	}
	if announcer := st.shard.config.Announcer; in.Routed && announcer != nil {
		if a == forWriters {
			announcer.Note(announced{st})
		}
		if !st.exceeds(st.shard.forRoutes()) {
			return port.Taken
		}
	}
	return st.shard.hold(in)
}

// getVerdict is the verdict for a get.
func (st *Stream) getVerdict(in *port.Incoming) port.Verdict {
	if st.shard.pausesFor(&st.shard.gets.size, forReaders) {
		return st.shard.hold(in)
	}
	return st.verdict(in, forReaders)
}

func (st *Stream) exceeds(a allowance) bool {
	s := st.shard
	if a == forWriters && st.arrivals.items.Load() == 0 {
		a = forReaders
	}
	bytes := s.inbox.bytes.Load() - s.inbox.credited.Load()
	if bytes>>a.inbox >= s.inboxBytes() || (a == forWriters && bytes >= busyInboxBytes && s.busy()) ||
		s.inbox.msgs.Load()>>a.inbox >= s.config.BufferedMsgs {
		s.inbox.full.Store(true)
		return true
	}
	return s.pausesFor(&st.backlog.size, a)
}

// hold returns the verdict for a sender that has to wait.
func (s *Shard) hold(in *port.Incoming) port.Verdict {
	if in.Linked {
		s.inbox.holdsLink.Store(true)
	}
	return port.TakenFull
}

// HoldsLink reports whether a link to another server is not read because of this shard.
func (s *Shard) HoldsLink() bool { return s.inbox.holdsLink.Load() }

// room resumes the throttled senders, including those on other servers.
func (s *Shard) room() {
	s.inbox.holdsLink.Store(false)
	s.config.Env.Core.Room()
	s.config.Announcer.Room()
}

// inboxBytes returns the size of the messages that may wait for the shard.
func (s *Shard) inboxBytes() int64 {
	if n := s.config.BufferedBytes; n > 0 {
		return n
	}
	return s.config.Budget.Inbox()
}

// busy reports whether the server is short of CPU.
func (s *Shard) busy() bool { return s.config.Busy != nil && s.config.Busy() }

// inboxShrunk resumes clients when the inbox is half empty. A route resumes earlier, because it must not stay unread for long.
func (s *Shard) inboxShrunk(from, bytes, msgs int64) {
	if !s.inbox.full.Load() {
		return
	}
	low := s.inboxBytes() / 2
	lowForRoutes := s.inboxBytes() << s.forRoutes().inbox / 4 * 3
	if s.busy() {
		low = min(low, busyInboxBytes/2)
	}
	switch {
	case bytes <= low && msgs <= s.config.BufferedMsgs/2:
		s.inbox.full.Store(false)
		s.room()
	case from > lowForRoutes && bytes <= lowForRoutes && s.HoldsLink():
		s.room()
	}
}

// announced adapts a stream to admission.Stream.
type announced struct{ *Stream }

func (a announced) Names() (account, stream string) { return a.handle.Account.Name, a.handle.Name }

func (a announced) Pressure() backpressure.Distance {
	if !a.Leads() && !a.StandsBy() {
		return backpressure.None
	}
	return backpressure.Nearest(fullQueue(a).Pressure(), a.handle.Republisher.Distance())
}

package failover

import (
	"maps"
	"slices"
	"sync"
	"time"

	"peregrine/jetstream/api"
	"peregrine/jetstream/internal/base/nanos"
	"peregrine/jetstream/internal/base/port"
	"peregrine/jetstream/internal/base/timers"
	"peregrine/jetstream/internal/state/output"
)

// A pull request waits only in the leader's memory, and may be sent to a leader that has already failed. So all replicas of a group
// subscribe to pull requests, and a follower keeps the reply subject of each one. If it becomes the leader, it answers them with
// "409 Leadership Change", and the clients ask again. That costs no entry and no sync.
//
// A follower forgets a request that has expired, whose client no longer listens, or whose end the leader has noted.

// pullCopies are the pull requests that a follower has seen.
type pullCopies struct {
	mu         sync.Mutex // guards the next fields, because loops add copies without waking the shard
	byConsumer map[string]*pullList
	bytes      int64
	watched    bool // the timer is armed, or will be
	// completeFrom is the time before which a new copy is ambiguous, in Unix nanoseconds.
	completeFrom int64

	timer timers.Timer // owned by the shard
}

// pullList has the copies for one consumer, oldest first. A reply subject may appear several times.
type pullList struct {
	consumer string
	copies   []pullCopy
	kept     int // number of copies after the last pruning
}

type pullCopy struct {
	reply   string
	expires int64 // Unix nanoseconds; nanos.Never without an expiry
	ended   int64 // time of the note of its end; 0: none
	loop    int32 // for the status, which must precede the deliveries for later requests
	missed  bool  // the leader has not seen these requests
	marked  bool  // to be dropped when a leader transfer completes
	// ambiguous means that a note may be for another request with this reply subject, see pull_ends.go.
	ambiguous bool
}

const (
	// consumerCopiesMax is the number of reply subjects that pruning leaves to a consumer. It drops the oldest ones.
	consumerCopiesMax = 4096
	// A further request is not kept while the copies of its stream have this size, or memory.PullCopies is full.
	// After a failure of the leader, its client waits for its own timeout.
	streamCopyBytesMax = 32 << 20
	// copyBytes and listBytes are the sizes of a copy and of a list without their strings.
	copyBytes, listBytes = 48, 96
	// copyMargin is the time for which a copy outlasts its request. A follower may need that long to notice a silent leader.
	copyMargin = 4 * time.Second
	// pruneEvery is the longest time between two prunings of copies that can expire.
	pruneEvery = time.Minute
)

// KeepPull takes a pull request for a replicated stream that this server does not lead. It returns false if the
// request has to go to the shard. A loop calls it.
func (s *Successor) KeepPull(consumer []byte, in *port.Incoming) (done bool) {
	st := s.stream
	if st.Leads() || !st.Replicated() {
		return false
	}
	expires := int64(nanos.Never)
	if r, err := api.ParsePull(in.Payload); err != nil || r.NoWait || r.Expires > 0 {
		expires = nanos.Add(s.shard.Env().Now(), max(r.Expires, 0))
	}
	s.pulls.mu.Lock()
	defer s.pulls.mu.Unlock()
	if st.Leads() { // the leader may have answered the copies already
		return false
	}
	if len(in.Reply) > 0 {
		s.addCopy(consumer, in.Reply, expires, in.Loop)
	}
	return !st.StandsBy()
}

// addCopy needs the lock. Its arguments are borrowed.
func (s *Successor) addCopy(consumer, reply []byte, expires int64, arrived int) {
	p := &s.pulls
	if !p.watched {
		p.watched = true
		s.shard.Post(s.watchCopies)
	}
	l := p.byConsumer[string(consumer)]
	if l != nil && len(l.copies) > 0 {
		if last := &l.copies[len(l.copies)-1]; last.reply == string(reply) {
			last.expires = max(last.expires, expires)
			last.marked = false
			last.ambiguous = true
			return
		}
	}
	if p.bytes >= streamCopyBytesMax || s.shared.CopyBytes.Full() {
		return
	}
	s.appendCopy(consumer, reply, expires, arrived)
}

// appendCopy is addCopy without the limits on memory.
func (s *Successor) appendCopy(consumer, reply []byte, expires int64, arrived int) {
	p := &s.pulls
	l := p.byConsumer[string(consumer)]
	if l == nil {
		l = &pullList{consumer: string(consumer)}
		if p.byConsumer == nil {
			p.byConsumer = map[string]*pullList{}
		}
		p.byConsumer[l.consumer] = l
		s.countCopies(listBytes + len(consumer))
	}
	if len(l.copies) >= 2*l.kept+8 {
		s.prune(l, 0)
	}
	loop := s.shard.Env().PullLoop(arrived, s.stream.Handle().Name, string(consumer))
	ambiguous := s.shard.Env().Now() < p.completeFrom
	l.copies = append(l.copies, pullCopy{reply: string(reply), expires: expires, loop: int32(loop), ambiguous: ambiguous})
	s.countCopies(copyBytes + len(reply))
}

func (s *Successor) countCopies(bytes int) {
	s.pulls.bytes += int64(bytes)
	s.shared.CopyBytes.Add(int64(bytes))
}

// prune leaves one copy for each reply subject that has a subscriber and had not expired or ended at a time. It needs the lock.
func (s *Successor) prune(l *pullList, at int64) {
	namespace := s.stream.Handle().Account.Namespace
	seen := map[string]int{}
	first := len(l.copies)
	for _, c := range slices.Backward(l.copies) {
		if i, ok := seen[c.reply]; ok {
			l.copies[i].expires = max(l.copies[i].expires, c.expires)
			l.copies[i].missed = l.copies[i].missed || c.missed
			l.copies[i].ambiguous = true
		} else if c.expires >= at && len(seen) < consumerCopiesMax && namespace.Listening(c.reply) {
			first--
			l.copies[first] = c
			seen[c.reply] = first
			continue
		}
		s.countCopies(-copyBytes - len(c.reply))
	}
	l.copies = slices.Delete(l.copies, 0, first)
	l.copies = slices.DeleteFunc(l.copies, func(c pullCopy) bool {
		if c.endedBefore(at) {
			s.countCopies(-copyBytes - len(c.reply))
		}
		return c.endedBefore(at)
	})
	l.kept = len(l.copies)
}

// eachList calls visit with the lock for the list of each consumer, and removes the list if it is empty then. A loop waits
// for one list at most.
func (s *Successor) eachList(visit func(*pullList)) {
	p := &s.pulls
	p.mu.Lock()
	names := slices.Collect(maps.Keys(p.byConsumer))
	p.mu.Unlock()
	slices.Sort(names)
	for _, name := range names {
		p.mu.Lock()
		visit(p.byConsumer[name])
		if len(p.byConsumer[name].copies) == 0 {
			delete(p.byConsumer, name)
			s.countCopies(-listBytes - len(name))
		}
		if len(p.byConsumer) == 0 {
			p.byConsumer = nil
		}
		p.mu.Unlock()
	}
}

// answerCopies ends the requests that had not expired at a time, and forgets all copies. It leaves out the reply subjects in answered.
func (s *Successor) answerCopies(at int64, answered map[string]bool) {
	noted := 0
	s.eachList(func(l *pullList) {
		s.prune(l, at)
		for _, c := range l.copies {
			if answered[c.reply] {
				continue
			}
			s.answerCopy(c)
			if s.stream.Leads() && noted < pullsValueMax { // or the leader after this one would answer again
				noted += len(l.consumer) + len(c.reply)
				s.NoteEnd(l.consumer, c.reply)
			}
		}
		s.empty(l)
	})
}

func (s *Successor) answerCopy(c pullCopy) {
	st := s.stream
	w := output.Waiter{To: c.reply, Loop: int(c.loop)}
	st.Out().Add(w.Loop, &port.Outgoing{Namespace: st.Handle().Account.Namespace, To: []byte(w.To),
		Header: []byte(api.StatusLeadershipChange)})
	st.Out().Owe(w)
}

// markMissed marks the present copies as requests that the leader has not seen.
func (s *Successor) markMissed() {
	s.eachList(func(l *pullList) {
		for i := range l.copies {
			l.copies[i].missed = true
		}
	})
}

// answerMissed ends the marked requests that had not expired at a time. Later requests have reached the leader: with a status, their
// clients would leave while the leader delivers to them.
func (s *Successor) answerMissed(at int64) {
	s.eachList(func(l *pullList) {
		s.prune(l, at)
		l.copies = slices.DeleteFunc(l.copies, func(c pullCopy) bool {
			if c.missed {
				s.answerCopy(c)
				s.countCopies(-copyBytes - len(c.reply))
			}
			return c.missed
		})
	})
}

// dropCopies forgets all copies.
func (s *Successor) dropCopies() { s.eachList(s.empty) }

func (s *Successor) empty(l *pullList) {
	for _, c := range l.copies {
		s.countCopies(-copyBytes - len(c.reply))
	}
	l.copies = nil
}

// watchCopies schedules the next pruning.
func (s *Successor) watchCopies() {
	if s.replica.Closed() {
		copyTimer{s}.Fire()
		return
	}
	s.shard.ArmIn(&s.pulls.timer, copyMargin)
}

// copyTimer is a Successor as the owner of the timer of its copies.
type copyTimer struct{ *Successor }

// Title implements timers.Owner.
func (s copyTimer) Title() string { return s.stream.Title() }

// Fire implements timers.Owner. Copies do not expire without a leader, because their clients get no "408 Request Timeout" then.
func (s copyTimer) Fire() (more bool) {
	s.pulls.mu.Lock()
	s.pulls.watched = false
	s.pulls.mu.Unlock()
	if s.replica.Closed() || s.replica.Failed() {
		s.dropCopies()
		return false
	}
	now := s.shard.Env().Now()
	before := int64(0)
	latest := int64(0)
	if s.known != 0 {
		before = now - int64(copyMargin)
	}
	s.eachList(func(l *pullList) {
		s.prune(l, before)
		for _, c := range l.copies {
			if c.expires != nanos.Never {
				latest = max(latest, c.expires)
			}
		}
	})
	if latest != 0 && s.known != 0 {
		s.shard.ArmIn(&s.pulls.timer, min(time.Duration(latest-now), pruneEvery)+2*copyMargin)
	}
	return false
}

func (s *Successor) hasCopies() bool {
	s.pulls.mu.Lock()
	defer s.pulls.mu.Unlock()
	return len(s.pulls.byConsumer) > 0
}

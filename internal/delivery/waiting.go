package delivery

import (
	"bytes"
	"hash/maphash"
	"sync"
	"sync/atomic"
	"time"

	"peregrine/sublist"
)

// waitIndex finds the requests of an account by their reply subject. When the last
// subscription to a reply subject ends, its requests are given up.
//
// The index stores only hashes of subjects. The reply tables store the subjects.
type waitIndex struct {
	count    atomic.Int64
	pulls    atomic.Int64                             // those of the requests that have a pullInbox
	stripes  atomic.Pointer[[replyStripes]waitStripe] // nil until the first request
	scanning atomic.Int32                             // 0: no scan, 1: a scan runs, 2: another scan follows
	again    atomic.Bool                              // a timer will start a scan
}

// waitStripe is one part of an index. mu guards all of it.
type waitStripe struct {
	mu     sync.Mutex
	byHash map[uint64]*waiter
	free   *waiter
}

// waiter is one request. Requests with the same hash form a list without a bound of its
// own, because a client may send any number of requests with one reply subject.
type waiter struct {
	key        replyKey
	hash       uint64
	prev, next *waiter
}

var replySeed = maphash.MakeSeed()

func hashOfReply(reply []byte) uint64 { return maphash.Bytes(replySeed, reply) }

func (x *waitIndex) stripe(hash uint64) *waitStripe {
	all := x.stripes.Load()
	if all == nil {
		x.stripes.CompareAndSwap(nil, new([replyStripes]waitStripe))
		all = x.stripes.Load()
	}
	return &all[hash%replyStripes]
}

// add adds a request. The caller passes the result to remove, once.
func (x *waitIndex) add(hash uint64, key replyKey) *waiter {
	s := x.stripe(hash)
	s.mu.Lock()
	defer s.mu.Unlock()
	e := s.free
	if e == nil {
		e = new(waiter)
	} else {
		s.free = e.next
	}
	if s.byHash == nil {
		s.byHash = make(map[uint64]*waiter)
	}
	e.key, e.hash, e.next = key, hash, s.byHash[hash]
	if e.next != nil {
		e.next.prev = e
	}
	s.byHash[hash] = e
	x.count.Add(1)
	return e
}

func (x *waitIndex) remove(e *waiter) {
	s := x.stripe(e.hash)
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case e.prev != nil:
		e.prev.next = e.next
	case e.next != nil:
		s.byHash[e.hash] = e.next
	default:
		delete(s.byHash, e.hash)
	}
	if e.next != nil {
		e.next.prev = e.prev
	}
	*e = waiter{next: s.free}
	s.free = e
	x.count.Add(-1)
}

// find returns the requests whose reply subject has this hash.
func (x *waitIndex) find(hash uint64) (keys []replyKey) {
	s := x.stripe(hash)
	s.mu.Lock()
	defer s.mu.Unlock()
	for e := s.byHash[hash]; e != nil; e = e.next {
		keys = append(keys, e.key)
	}
	return keys
}

// Interested reports whether a message on subject would have a receiver in acc. If
// subject is the reply subject of a request from another account, Interested reports
// whether that request still waits. The reply subject of a recent request from another cluster has a receiver,
// although its interest may not have arrived yet. Any goroutine; only reply subjects take a lock.
func Interested(acc *Account, subject []byte) bool {
	t := &ExchangeOf(acc).replies
	if !acc.Interest.HasInterest(subject) {
		return ExchangeOf(acc).returns.has(subject)
	}
	if !bytes.HasPrefix(subject, []byte(t.prefix)) && !t.pulls.has(subject) {
		return true
	}
	id, _, ok := t.parse(subject)
	return ok && t.has(id)
}

// interestGone is called after a subscription to subject has left the account's
// interest. Any goroutine.
func (x *Exchange) interestGone(subject string) {
	switch {
	case x.waiting.count.Load() == 0:
	case sublist.HasWildcard(subject):
		x.scanWaiting()
	default:
		x.giveUpWaiting(subject)
	}
}

// RemoteInterestGone is called after the interest of another server in subject has left the account. The asker of a pull request
// may have been behind that server. Any goroutine.
func RemoteInterestGone(acc *Account, subject string) {
	if x := ExchangeOf(acc); x.waiting.pulls.Load() > 0 {
		x.interestGone(subject)
	}
}

// giveUpWaiting gives up the requests that wait on subject, unless there is
// another subscription to it.
func (x *Exchange) giveUpWaiting(subject string) {
	if !x.Account.Interest.HasInterest([]byte(subject)) {
		x.giveUpAll(subject)
	}
}

// giveUpAll gives up the requests that wait on subject.
func (x *Exchange) giveUpAll(subject string) {
	for _, key := range x.waiting.find(hashOfReply([]byte(subject))) {
		key.table.giveUpIf(key.id, x, subject)
	}
}

// scanWaiting checks every request of the account on a goroutine of its own. Calls
// during a scan cause one more scan.
func (x *Exchange) scanWaiting() {
	k := &x.waiting
	for {
		switch v := k.scanning.Load(); {
		case v == 0 && k.scanning.CompareAndSwap(0, 1):
			go x.scanAll()
			return
		case v != 0 && k.scanning.CompareAndSwap(v, 2):
			return
		}
	}
}

func (x *Exchange) scanAll() {
	k := &x.waiting
	for {
		x.scanOnce()
		if k.scanning.CompareAndSwap(1, 0) {
			return
		}
		k.scanning.Store(1)
	}
}

func (x *Exchange) scanOnce() {
	all := x.waiting.stripes.Load()
	if all == nil {
		return
	}
	for i := range all {
		s := &all[i]
		var keys []replyKey
		s.mu.Lock()
		for _, e := range s.byHash {
			for ; e != nil; e = e.next {
				keys = append(keys, e.key)
			}
		}
		s.mu.Unlock()
		for _, key := range keys {
			switch reply, ok := key.table.replyOf(key.id); {
			case !ok || x.Account.Interest.HasInterest([]byte(reply)):
			case x.returns.has([]byte(reply)): // the interest of another cluster may still be on its way
				if x.waiting.again.CompareAndSwap(false, true) {
					time.AfterFunc(returnTime, func() { x.waiting.again.Store(false); x.scanWaiting() })
				}
			default:
				key.table.giveUpIf(key.id, x, reply)
			}
		}
	}
}

package delivery

import (
	"bytes"
	"hash/maphash"
	"sync"

	"peregrine/account"
)

// answersMax bounds the requests that a client may have open. The oldest are forgotten
// first.
const answersMax = 256 << 10

// answers are the replies that a client may publish to because it received requests
// with them. The loop that delivers a request adds its reply, the client's loop looks
// it up. The request's bytes leave after both, so the client cannot answer too early.
type answers struct {
	limit account.ResponsePermission
	rules *account.Rules
	open  *openReplies // kept when other permissions change
}

// openReplies are the open requests, oldest first.
type openReplies struct {
	seed maphash.Seed

	mu    sync.Mutex        // guards the rest; held for a few steps only
	index map[uint64]uint64 // number of the reply by its hash
	ring  []openReply       // index is the number modulo the length, a power of two
	first uint64            // number of the oldest reply
	next  uint64            // number of the next reply
}

// openReply is a reply that the client may publish to. Its memory is reused.
type openReply struct {
	reply []byte // empty if the request is closed
	hash  uint64
	count int   // answers so far
	at    int64 // loop time at which the request was delivered
}

// newAnswers returns the answers that r allows; r must allow responses. Open requests
// stay open if the limit is the same and the client may publish the same as before: a
// right that was taken away must not live on in an answer.
func newAnswers(r *account.Rules, old *answers) *answers {
	a := &answers{limit: *r.Responses(), rules: r}
	if old != nil && old.limit == a.limit && old.rules.PublishesLike(r) {
		a.open = old.open
	} else {
		a.open = &openReplies{seed: maphash.MakeSeed(), index: make(map[uint64]uint64)}
	}
	return a
}

// note opens reply. now is loop time in nanoseconds.
func (a *answers) note(reply []byte, now int64) {
	o := a.open
	o.mu.Lock()
	defer o.mu.Unlock()
	h := maphash.Bytes(o.seed, reply)
	// If the reply is open already, this counts as an answer, as in the reference.
	if a.count(h, reply, now) {
		return
	}
	if n, ok := o.index[h]; ok {
		o.shut(o.at(n)) // a different reply with the same hash
	}
	a.prune(now)
	if o.next-o.first == uint64(len(o.ring)) {
		o.grow()
	}
	e := o.at(o.next)
	e.reply, e.hash, e.count, e.at = append(e.reply[:0], reply...), h, 0, now
	o.index[h] = o.next
	o.next++
}

// take uses up one answer to reply and reports whether there was one left.
func (a *answers) take(reply []byte, now int64) bool {
	o := a.open
	o.mu.Lock()
	defer o.mu.Unlock()
	return a.count(maphash.Bytes(o.seed, reply), reply, now)
}

// count counts one answer to reply and reports whether reply is open.
func (a *answers) count(h uint64, reply []byte, now int64) bool {
	n, ok := a.open.index[h]
	if !ok {
		return false
	}
	e := a.open.at(n)
	if !bytes.Equal(e.reply, reply) {
		return false
	}
	e.count++
	if a.limit.MaxMsgs > 0 && e.count > a.limit.MaxMsgs || a.expired(e, now) {
		a.open.shut(e)
		return false
	}
	return true
}

func (a *answers) expired(e *openReply, now int64) bool {
	return a.limit.Expires > 0 && now-e.at > int64(a.limit.Expires)
}

// prune removes expired replies from the old end, and more if there are too many.
func (a *answers) prune(now int64) {
	o := a.open
	for o.first < o.next {
		e := o.at(o.first)
		if len(e.reply) > 0 {
			if o.next-o.first < answersMax && !a.expired(e, now) {
				return
			}
			o.shut(e)
		}
		o.first++
	}
}

func (o *openReplies) at(n uint64) *openReply { return &o.ring[n&uint64(len(o.ring)-1)] }

func (o *openReplies) shut(e *openReply) {
	delete(o.index, e.hash)
	e.reply = e.reply[:0]
}

// grow doubles the ring.
func (o *openReplies) grow() {
	old := openReplies{ring: o.ring}
	o.ring = make([]openReply, max(2*len(old.ring), 8))
	for n := o.first; n < o.next; n++ {
		*o.at(n) = *old.at(n)
	}
}

// Answers are the requests that a leaf node may answer although it may not publish to their reply subjects. Any loop may use them.
type Answers struct{ a *answers }

// NewAnswers returns what p allows, or nil if it allows no answers.
func NewAnswers(p *account.Permissions) *Answers {
	r := p.Rules()
	if r == nil || r.Responses() == nil {
		return nil
	}
	return &Answers{newAnswers(r, nil)}
}

// Note opens the reply subject of a request that is being sent to the leaf node.
func (a *Answers) Note(reply []byte, now int64) {
	if _, api := jetStreamSubject(reply); !api && !a.a.rules.ListsAllowPublish(reply) {
		a.a.note(reply, now)
	}
}

// Take uses up one answer to reply, and reports whether there was one left. It may be called for nil.
func (a *Answers) Take(reply []byte, now int64) bool { return a != nil && a.a.take(reply, now) }

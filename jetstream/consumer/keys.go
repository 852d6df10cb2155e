package consumer

import (
	"strings"

	"peregrine/internal/base/minheap"
	"peregrine/jetstream/store"
)

// A KeyLimit bounds the pending messages of each key among the subjects of a filter.
type KeyLimit struct {
	Filter string
	// Tokens has the positions of the wildcards that form the key, ascending from 0. nil makes the whole subject the key.
	Tokens []int
	Max    int
}

// keyOrder is the state of a consumer with KeyLimits. Messages below the frontier are examined: they are delivered, or deferred.
// The deferred messages of a key are all its messages between two sequences, so a key needs constant memory.
//
//	stream   a1 b1 a2 b2 a3 c1 a4 │ b3 c2        a: pending a1, deferred from a2 to a4
//	                     frontier ┘
type keyOrder struct {
	*environment
	progress *progress // the consumer's; examining a message moves it

	byName    keyTable // keys with pending or waiting messages
	ofPending holderTable
	deferring minheap.Heap[deferringKey] // keys with deferred messages, the oldest first
	open      minheap.Heap[openKey]      // keys with room and a waiting message, the oldest first

	// unknown has the pending messages that the stream has removed before the consumer could note their keys, as during a restart.
	// Each may have any key, so no message gets its first delivery meanwhile.
	unknown map[store.Seq]bool
	notes   int // number of stored holdNotes

	deferred  uint64 // messages of all keys, if counted is set
	counted   bool   // all keys and the backlog know their numbers of messages
	uncounted []*key // these have to count their messages again
	advised   bool   // the advisory about the limit was sent, and at least half as many keys still wait

	backlog  *backlog // may be nil
	upcoming []located
	head     int       // of upcoming
	readFrom store.Seq // the first upcoming message of the last read; at its delivery the next read begins
	readTo   store.Seq // the last message of that read
	spare    []*key

	// The argument and the results of the last call of nameOf.
	subject string
	name    []byte
	limit   int
	hash    uint64
}

// located is a message that the index has found.
type located struct {
	seq     store.Seq
	subject string
}

// key is one key. Its name is a pattern that matches its subjects.
type key struct {
	name         string
	max, pending int
	hash         uint64 // of name
	chain        *key   // the next key in the same bucket of keyTable

	from, last store.Seq // bounds of the deferred messages; 0: there are none
	count      uint64
	since      int64 // the key has not moved since this time
	next       [keyNext]store.Seq
	known      int // number of leading deferred messages held in next

	returned            []store.Seq // these go before the deferred messages
	deferringAt, openAt int         // 1 + the index in a heap; 0: not in it
}

// keyNext is the number of deferred messages of a key that one search finds.
const keyNext = 8

type deferringKey struct{ *key }

func (k deferringKey) Before(other deferringKey) bool { return k.from < other.from }
func (k deferringKey) SetIndex(i int)                 { k.deferringAt = i + 1 }

type openKey struct{ *key }

func (k openKey) Before(other openKey) bool { return k.from < other.from }
func (k openKey) SetIndex(i int)            { k.openAt = i + 1 }

func (k *key) waits() bool { return k.from != 0 || len(k.returned) > 0 }

// blocks reports whether a further message of the key has to wait. k may be nil.
func (k *key) blocks() bool { return k != nil && (k.pending >= k.max || k.waits()) }

// nameOf returns the name of a subject's key, which is valid until the next call, and its limit. 0 means that there is no key.
func (o *keyOrder) nameOf(limits []KeyLimit, subject string) (name []byte, limit int) {
	if subject != o.subject {
		o.subject = subject
		o.name, o.limit = appendName(o.name[:0], limits, subject)
		o.hash = hashOf(o.name)
	}
	return o.name, o.limit
}

func appendName(name []byte, limits []KeyLimit, subject string) (_ []byte, limit int) {
	for i := range limits {
		l := &limits[i]
		if !store.Matches(l.Filter, subject) {
			continue
		}
		if l.Tokens == nil {
			return append(name, subject...), l.Max
		}
		filter := l.Filter
		rest := subject
		chosen := l.Tokens
		for at := 0; len(chosen) > 0; at++ {
			var token, own string
			token, filter, _ = strings.Cut(filter, ".")
			own, rest, _ = strings.Cut(rest, ".")
			if at == chosen[0] {
				token = own
				chosen = chosen[1:]
			}
			name = append(name, token...)
			if filter != "" {
				name = append(name, '.')
			}
		}
		return append(name, filter...), l.Max
	}
	return name, 0
}

// keyOf returns the key of a subject, or nil if the subject has no key, or its key has no messages.
func (o *keyOrder) keyOf(subject string) *key {
	if name, limit := o.nameOf(o.cfg.Keys, subject); limit > 0 {
		return o.byName.find(o.hash, name)
	}
	return nil
}

// makeKey is keyOf, but adds a missing key. The caller gives that key a message.
func (o *keyOrder) makeKey(subject string) *key {
	name, limit := o.nameOf(o.cfg.Keys, subject)
	if limit == 0 {
		return nil
	}
	if k := o.byName.find(o.hash, name); k != nil {
		return k
	}
	if string(name) != subject { // otherwise the key shares the string of the index
		subject = string(name)
	}
	return o.add(subject, o.hash, limit)
}

func (o *keyOrder) add(name string, hash uint64, limit int) (k *key) {
	if n := len(o.spare); n > 0 {
		k = o.spare[n-1]
		o.spare = o.spare[:n-1]
	} else {
		k = new(key)
	}
	k.name = name
	k.hash = hash
	k.max = limit
	o.byName.add(k)
	return k
}

// sparesMax bounds the unused keys that a consumer keeps.
const sparesMax = 1024

// review updates a changed key's heap positions, and frees it if it has no messages.
func (o *keyOrder) review(k *key) {
	setMembership(&o.deferring, deferringKey{k}, &k.deferringAt, k.from != 0)
	setMembership(&o.open, openKey{k}, &k.openAt, k.pending < k.max && k.waits())
	if k.pending > 0 || k.waits() {
		return
	}
	o.byName.remove(k)
	*k = (key{})
	if len(o.spare) < sparesMax {
		o.spare = append(o.spare, k)
	}
}

// setMembership adds e to a heap, moves it there, or removes it. at is 1 + its index.
func setMembership[T minheap.Element[T]](h *minheap.Heap[T], e T, at *int, wanted bool) {
	switch {
	case wanted && *at == 0:
		minheap.Push(h, e)
	case wanted:
		minheap.Fix(*h, *at-1)
	case *at != 0:
		minheap.Remove(h, *at-1)
		*at = 0
	}
}

// hold counts a pending message for its key, which may be nil.
func (o *keyOrder) hold(seq store.Seq, k *key) {
	if k != nil {
		o.ofPending.add(seq, k, o.cfg.MaxAckPending)
		k.pending++
		o.review(k)
	}
}

// holds reports whether a pending message counts towards the limit of a key. o may be nil.
func (o *keyOrder) holds(seq store.Seq) bool {
	return o != nil && (o.ofPending.find(seq) != nil || o.unknown[seq])
}

// free undoes hold.
func (o *keyOrder) free(seq store.Seq) {
	delete(o.unknown, seq)
	if k := o.ofPending.take(seq); k != nil {
		k.pending--
		o.review(k)
	}
}

// oldest returns a sequence below which no message is deferred or in the backlog.
func (o *keyOrder) oldest() store.Seq {
	low := ^store.Seq(0)
	if len(o.deferring) > 0 {
		low = o.deferring[0].from
	}
	if o.backlog.unexamined() {
		low = min(low, o.backlog.cursor)
	}
	return low
}

// cool frees the memory that only a consumer in use needs.
func (o *keyOrder) cool() {
	o.upcoming = nil
	o.head = 0
	o.readFrom, o.readTo = 0, 0
	o.spare = nil
	if o.byName.len == 0 {
		o.byName = keyTable{}
		o.ofPending = holderTable{}
		o.deferring = nil
		o.open = nil
	}
}

func (c *Consumer) newKeyOrder(b *backlog) *keyOrder {
	return &keyOrder{environment: &c.environment, progress: &c.progress, backlog: b}
}

// loadKeys builds the state of the keys from the stored state. The keys count their messages later.
func (c *Consumer) loadKeys() {
	old := c.keys
	c.keys = nil
	stored := c.state.Attributes()
	backlog := readBacklog(stored, c.lastStored()+1)
	if len(c.cfg.Keys) == 0 && backlog == nil {
		return
	}
	o := c.newKeyOrder(backlog)
	c.keys = o
	if old != nil {
		o.advised = old.advised
	}
	if backlog != nil {
		c.skip = nil
		c.next = max(c.next, backlog.end)
	}
	for _, a := range stored {
		if name, ok := strings.CutPrefix(a.Key, string(attrKey)); ok {
			o.loadKey(name, a.Value)
		} else if _, ok := numberOf(attrHold, a.Key); ok {
			o.notes++
		}
	}
	for _, p := range c.state.AllPending(nil) {
		c.msgs.Spend(2)
		if p.Time != spentTime && c.unavailable(c.keys.restoreKey(p.Stream)) {
			c.halfResumed = true
		}
	}
}

func (o *keyOrder) loadKey(name string, value []byte) {
	var from, since uint64
	readNumbers(value, &from, &since)
	_, limit := o.nameOf(o.cfg.Keys, name) // a name matches the filter that has made it
	k := o.add(name, hashOf([]byte(name)), max(limit, 1))
	k.from, k.last, k.since = store.Seq(max(from, 1)), o.frontier()-1, int64(since)
	o.review(k)
}

// subjectOf returns the subject of a message that is stored or returned. Errors: those of store.Queries.Subject.
func (e *environment) subjectOf(seq store.Seq) (string, error) {
	if !e.isReturned(seq) {
		return e.msgs.Subject(seq)
	}
	if m, ok := e.returnedMessage(seq); ok {
		return string(m.Subject), nil
	}
	return "", store.ErrNotFound
}

// A StuckKey is the key at its limit whose deferred messages have waited for the longest time.
type StuckKey struct {
	Name   string    // empty: there is none
	Since  int64     // beginning of the wait
	Seq    store.Seq // its oldest pending message
	Failed bool      // that message waits to become a dead letter
}

// Stuck returns the name and the time of Info.Stuck.
func (c *Consumer) Stuck() (name string, since int64) {
	stuck := c.keys.stuck(c)
	return stuck.Name, stuck.Since
}

// stuck may be called on nil.
func (o *keyOrder) stuck(c *Consumer) StuckKey {
	if o == nil {
		return StuckKey{}
	}
	var oldest *key
	for _, k := range o.deferring {
		if k.pending >= k.max && (oldest == nil || k.since < oldest.since) {
			oldest = k.key
		}
	}
	if oldest == nil {
		return StuckKey{}
	}
	var seq store.Seq
	c.state.EachFrom(1, func(p store.PendingMessage) bool {
		seq = p.Stream
		return o.ofPending.find(seq) != oldest
	})
	return StuckKey{oldest.name, oldest.since, c.shown(seq), c.hasFailed(seq)}
}

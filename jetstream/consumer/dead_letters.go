package consumer

import (
	"errors"
	"strings"
	"unicode/utf8"

	"peregrine/internal/base/fields"
	"peregrine/jetstream/store"
)

// A DeadLetterPort is a Port that knows where dead letters go.
type DeadLetterPort interface {
	// Circles reports whether a dead letter of a message with this subject would lead back to a stream that has held it.
	Circles(subject string) bool
}

// DeadLetters is the part of a consumer that has its dead letters. The owner stores a dead letter elsewhere, and may bring it back.
//
//	pending ─ term, last delivery ─▶ failed ─ Stored ─▶ settled
//	   ▲                                                    ┆ the dead letter is in another stream
//	   └────── delivery ────── returned ◀──── Return ───────┘
//
// A failed message stays pending, but gets no further delivery, and acks for it have no effect.
type DeadLetters struct {
	c       *Consumer
	failed  int
	fresh   seqQueue // failed messages that Next has not given out
	cause   cause    // of the last failure
	encoded []byte   // of cause; the failures of a turn mostly share it

	lastID      store.Seq
	ids         map[store.Seq]store.Seq // of the returned messages, by the sequence that clients see
	queue       seqQueue                // returned messages that were not examined
	newest      store.Seq               // the highest sequence in the stream that queue has had
	unsorted    bool                    // queue may differ from the order of the stream
	gathering   bool                    // further messages are about to return, so none of the queue is delivered
	undelivered int                     // returned messages before their first delivery
	bytes       int                     // of all returned messages
}

// A Failure describes a message that waits to become a dead letter.
type Failure struct {
	Seq        store.Seq // in the stream, or the id of a returned message
	Delivery   store.DeliverySeq
	Time       int64 // of the failure; with Seq and Delivery it identifies the dead letter
	Deliveries uint32
	Terminated bool   // otherwise the message has reached MaxDeliver
	Detail     string // the text of the term
}

// detailMax bounds the text of a term, in bytes.
const detailMax = 1024

// These are the reasons of DeadLetterLost.
const (
	lostByRemoval = "the stream has removed their messages"
	lostByReset   = "a reset has skipped their messages"
	lostBySetting = "the setting was turned off"
)

// DeadLetters returns nil if the consumer makes no dead letters and has no returned messages. The result is valid until the next
// Update or Reset.
func (c *Consumer) DeadLetters() *DeadLetters { return c.deadLetters }

// Waiting returns the number of failed messages.
func (l *DeadLetters) Waiting() int { return l.failed }

// Next returns each failed message once, and again after an Update or a Reset. ok is false if there is no further one.
func (l *DeadLetters) Next() (seq store.Seq, ok bool) {
	if l.fresh.len() == 0 {
		return 0, false
	}
	return l.fresh.pop(), true
}

// Failure returns false if the message does not wait to become a dead letter.
func (l *DeadLetters) Failure(seq store.Seq) (Failure, bool) {
	f, _, ok := l.failure(seq)
	return f, ok
}

func (l *DeadLetters) failure(seq store.Seq) (Failure, store.PendingMessage, bool) {
	value := l.c.state.Attribute(numberedKey(attrFailure, seq))
	p, pending := l.c.state.Pending(seq)
	var time, terminated uint64
	detail := readNumbers(value, &time, &terminated)
	return Failure{seq, p.Delivery, int64(time), p.Deliveries, terminated == 1, string(detail)}, p, value != nil && pending
}

// Gone reports whether the stream has removed a failed message.
func (l *DeadLetters) Gone(seq store.Seq) bool { return l.c.isGone(seq) }

// Stored settles a failed message whose dead letter is stored. It returns false if that failure does not wait. Call Run afterwards.
func (l *DeadLetters) Stored(f *Failure, now int64) bool {
	own, p, ok := l.failure(f.Seq)
	if !ok || own.Time != f.Time || own.Delivery != f.Delivery {
		return false
	}
	l.c.lastAck = now
	l.c.settle(p)
	return true
}

// hasFailed reports whether a message waits to become a dead letter.
func (c *Consumer) hasFailed(seq store.Seq) bool {
	return c.deadLetters != nil && c.deadLetters.failed > 0 && c.state.Attribute(numberedKey(attrFailure, seq)) != nil
}

// makesDeadLetter reports whether a failure of a message leads to a dead letter.
func (e *environment) makesDeadLetter(seq store.Seq) bool {
	if !e.cfg.DeadLetters && (!e.cfg.FinishDeadLetters || !e.isReturned(seq)) {
		return false
	}
	subject, err := e.subjectOf(seq)
	if errors.Is(err, store.ErrUnavailable) {
		return true // one more cycle is better than a lost dead letter
	}
	port, ok := e.port.(DeadLetterPort)
	return err == nil && !(ok && port.Circles(subject))
}

// cause is the stored part of a Failure.
type cause struct {
	time       int64
	terminated bool
	detail     string
}

func (c cause) encode() []byte {
	flag := uint64(0)
	if c.terminated {
		flag = 1
	}
	return append(fields.Append(nil, uint64(c.time), flag), c.detail...)
}

// fail lets a pending message wait for its dead letter.
func (l *DeadLetters) fail(seq store.Seq, terminated bool, detail string, now int64) {
	if why := (cause{now, terminated, oneLine(detail)}); l.encoded == nil || why != l.cause {
		l.cause = why
		l.encoded = why.encode()
	}
	l.c.state.SetAttribute(numberedKey(attrFailure, seq), l.encoded)
	l.c.pending.again.remove(seq)
	if l.c.keys != nil {
		l.c.keys.forgetNote(seq)
	}
	l.failed++
	l.fresh.push(seq)
}

// oneLine returns the beginning of a text, with blanks for its control characters.
func oneLine(text string) string {
	if cut := detailMax; len(text) > cut {
		for cut > detailMax-utf8.UTFMax && !utf8.RuneStart(text[cut]) {
			cut--
		}
		text = text[:cut]
	}
	return strings.Map(func(r rune) rune {
		if r < ' ' || r == 0x7f {
			return ' '
		}
		return r
	}, text)
}

// forget removes what the dead letters know of a message that is no longer pending.
func (l *DeadLetters) forget(seq store.Seq) {
	if l.c.hasFailed(seq) {
		l.c.state.SetAttribute(numberedKey(attrFailure, seq), nil)
		l.failed--
	}
	if seq >= returnedFirst {
		l.dropReturned(seq)
	}
}

// loadDeadLetters builds the state of the dead letters from the stored state.
func (c *Consumer) loadDeadLetters() {
	l := &DeadLetters{c: c, lastID: returnedFirst - 1}
	for _, a := range c.state.Attributes() {
		c.msgs.Spend(1)
		if id, ok := numberOf(attrReturned, a.Key); ok && id >= returnedFirst {
			l.loadReturned(id)
		} else if seq, ok := numberOf(attrFailure, a.Key); !ok {
			continue
		} else if p, ok := c.state.Pending(seq); ok && p.Time != spentTime {
			l.failed++
			l.fresh.push(seq)
		} else {
			c.state.SetAttribute(a.Key, nil)
		}
	}
	c.deadLetters = nil
	if c.cfg.DeadLetters || l.failed > 0 || len(l.ids) > 0 {
		c.deadLetters = l
	}
}

// review applies the current configuration to the pending messages.
func (l *DeadLetters) review(now int64) {
	c := l.c
	revived := false
	for _, p := range c.state.AllPending(nil) {
		c.msgs.Spend(1)
		f, failed := l.Failure(p.Stream)
		queued := c.pending.again.has(p.Stream)
		switch limit := c.cfg.MaxDeliver; {
		case failed && !c.cfg.DeadLetters && !c.cfg.FinishDeadLetters:
			c.port.Advise(&Advisory{Event: DeadLetterLost, Stream: p.Stream, Reason: lostBySetting})
			if f.Terminated {
				c.settle(p)
			} else {
				c.spend(p)
			}
		case failed || !c.cfg.DeadLetters:
		case p.Time == spentTime && c.makesDeadLetter(p.Stream):
			l.revive(p, now)
			revived = true
		case p.Time != spentTime && limit > 0 && (int(p.Deliveries) > limit || queued):
			c.exhausted(p, now)
		}
	}
	if revived {
		c.pending.sort(c.reorders())
	}
}

// revive lets a spent message become a dead letter.
func (l *DeadLetters) revive(p store.PendingMessage, now int64) {
	c := l.c
	p.Time = deliveryTime(now)
	c.state.Put(p)
	c.pending.open()
	c.pending.spent--
	c.pending.count++
	if p.Deliveries > 1 {
		c.pending.repeated++
	}
	l.fail(p.Stream, false, "", now)
}

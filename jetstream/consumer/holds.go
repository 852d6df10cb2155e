package consumer

import (
	"errors"
	"strings"

	"peregrine/jetstream/store"
)

// holds has the rules for a message that a worker still has, although it will not be delivered again: the stream has removed it, or
// the worker of an earlier delivery has settled it late. With keys or letters, such a message stays pending until its newest delivery
// ends by an answer or by its timeout. So it keeps its key, and its failure is noticed.
type holds struct{ c *Consumer }

// A holdNote is the stored state of such a message that has a key.
type holdNote struct {
	verdict verdict
	subject string // of a removed message, or the name of its key
	reason  string // of a term
}

// verdict is the late answer to an earlier delivery.
type verdict uint64

const (
	noVerdict verdict = iota
	lateAck
	lateTerm
)

func (h holds) note(seq store.Seq) holdNote {
	if o := h.c.keys; o == nil || o.notes == 0 {
		return holdNote{}
	}
	return readNote(h.c.state.Attribute(numberedKey(attrHold, seq)))
}

func readNote(value []byte) holdNote {
	var late, size uint64
	rest := readNumbers(value, &late, &size)
	size = min(size, uint64(len(rest)))
	return holdNote{verdict(late), string(rest[:size]), string(rest[size:])}
}

func (h holds) save(seq store.Seq, n holdNote) {
	key := numberedKey(attrHold, seq)
	if h.c.state.Attribute(key) == nil {
		h.c.keys.notes++
	}
	h.c.state.SetAttribute(key, append(append(appendNumbers(nil, uint64(n.verdict), uint64(len(n.subject))), n.subject...), n.reason...))
}

// forget removes the note of a message. The consumer must have keys.
func (h holds) forget(seq store.Seq) {
	if o := h.c.keys; o.notes > 0 && h.c.state.Attribute(numberedKey(attrHold, seq)) != nil {
		h.c.state.SetAttribute(numberedKey(attrHold, seq), nil)
		o.notes--
	}
}

// gone reports whether the stream has removed a pending message.
func (h holds) gone(seq store.Seq) bool { return !h.c.isReturned(seq) && !h.c.msgs.Has(seq) }

// keyed reports whether a pending message counts towards the limit of a key.
func (h holds) keyed(seq store.Seq) bool {
	o := h.c.keys
	return o != nil && (o.ofPending.find(seq) != nil || o.unknown[seq])
}

// atWorker reports whether the newest delivery of a pending message has not ended.
func (h holds) atWorker(p *store.PendingMessage, now int64) bool {
	c := h.c
	_, queued := c.queued[p.Stream]
	return p.Time != spentTime && !queued && !c.delayed[p.Stream] && !c.hasFailed(p.Stream) && c.deadline(p) > now
}

// delay notes that a NAK with a delay has ended a delivery.
func (h holds) delay(seq store.Seq) {
	c := h.c
	if c.delayed == nil {
		c.delayed = map[store.Seq]bool{}
	}
	c.delayed[seq] = true
}

// keeps is called after the removal of a pending message, and reports whether the message stays pending. subject is empty if it is unknown.
func (h holds) keeps(p store.PendingMessage, subject string, now int64) bool {
	c := h.c
	if (!h.keyed(p.Stream) && !c.cfg.DeadLetters) || !h.atWorker(&p, now) {
		return false
	}
	if p.Time > now { // a restart has forgotten that this is the delay of a NAK, which may be long
		p.Time = now
		c.state.Put(p)
		c.await(&p)
	}
	if c.keys == nil {
		return true
	}
	n := h.note(p.Stream)
	if k := c.keys.ofPending.find(p.Stream); k != nil && n.subject == "" {
		n.subject = subject
		if subject == "" {
			n.subject = k.name
		}
		h.save(p.Stream, n)
	}
	return true
}

// restore gives a pending message its key after a start or a change. Errors: those of store.Messages.Subject, but not ErrNotFound.
func (h holds) restore(seq store.Seq) error {
	c := h.c
	subject, err := c.subjectOf(seq)
	if errors.Is(err, store.ErrNotFound) || store.IsLost(err) {
		subject = h.note(seq).subject
		err = nil
	}
	switch o := c.keys; {
	case err != nil:
	case subject != "":
		c.hold(seq, c.makeKey(subject))
	case len(c.cfg.Keys) == 0:
	case o.unknown == nil:
		o.unknown = map[store.Seq]bool{seq: true}
	default:
		o.unknown[seq] = true
	}
	return err
}

// rekey must be called before the keys change. A new key cannot be derived from the name of an old one.
func (h holds) rekey() {
	for _, a := range h.c.state.Attributes() {
		if seq, ok := numberOf(attrHold, a.Key); ok {
			if n := readNote(a.Value); strings.ContainsAny(n.subject, "*>") {
				h.save(seq, holdNote{n.verdict, "", n.reason})
			}
		}
	}
}

// review is called after a start or a change. It ends the holds that are no longer needed, and finds removals that nobody has reported.
func (h holds) review(now int64) {
	c := h.c
	if c.halfResumed { // the keys of some messages are missing
		return
	}
	for _, a := range c.state.Attributes() {
		seq, ok := numberOf(attrHold, a.Key)
		if !ok {
			continue
		}
		p, pending := c.state.Pending(seq)
		if pending = pending && p.Time != spentTime && !c.hasFailed(seq); pending && h.keyed(seq) {
			continue
		}
		if c.keys != nil {
			h.forget(seq)
		}
		c.state.SetAttribute(a.Key, nil)
		if pending {
			h.apply(p, readNote(a.Value), now)
		}
	}
	if !c.reorders() {
		return
	}
	for _, p := range c.state.AllPending(nil) {
		if p.Time != spentTime && h.gone(p.Stream) && !h.keeps(p, "", now) {
			h.lose(p)
		}
	}
}

// late handles an answer to an earlier delivery of a pending message. It returns false if the answer is treated as an
// answer to the newest delivery.
func (h holds) late(a *Ack, now int64) bool {
	c := h.c
	p, ok := c.state.Pending(a.Seq)
	switch {
	case !ok || a.answersNewest(&p) || a.madeUp():
		return false
	case a.Kind == Naked || a.Kind == Working || a.Kind == Unclear:
		return true
	case !h.keyed(a.Seq) || !h.atWorker(&p, now):
		return false
	}
	switch n := h.note(a.Seq); {
	case a.Kind != Termed:
		h.save(a.Seq, holdNote{lateAck, n.subject, ""})
	case n.verdict == noVerdict:
		h.save(a.Seq, holdNote{lateTerm, n.subject, oneLine(a.Reason)})
		c.port.Advise(&Advisory{Event: Terminated, Stream: c.shown(a.Seq), Delivery: a.Delivery, Deliveries: a.Deliveries, Reason: a.Reason})
	}
	c.lastAck = now
	return true
}

// end is called after a delivery that has ended without an acknowledgement. It returns false if the message may be redelivered.
func (h holds) end(p store.PendingMessage, now int64) bool {
	if h.apply(p, h.note(p.Stream), now) {
		return true
	}
	gone := h.gone(p.Stream)
	if gone {
		h.lose(p)
	}
	return gone
}

// apply carries out the verdict of a note. It returns false if there is none.
func (h holds) apply(p store.PendingMessage, n holdNote, now int64) bool {
	switch n.verdict {
	case lateAck:
		h.c.settle(p)
	case lateTerm:
		h.terminate(p, n.reason, now)
	default:
		return false
	}
	return true
}

// terminate ends the deliveries of a pending message.
func (h holds) terminate(p store.PendingMessage, reason string, now int64) {
	switch c := h.c; {
	case p.Time == spentTime || h.note(p.Stream).verdict == lateAck:
		c.settle(p)
	case c.makesLetter(p.Stream):
		c.letters.fail(p.Stream, true, reason, now)
	case c.letters != nil && (c.isReturned(p.Stream) || h.gone(p.Stream)):
		h.lose(p)
	default:
		c.settle(p)
	}
}

// lose settles a pending message that can be neither redelivered nor dead-lettered.
func (h holds) lose(p store.PendingMessage) {
	h.reportLoss(p)
	h.c.settle(p)
}

// reportLoss counts a message as a lost letter, if it has or could have become one.
func (h holds) reportLoss(p store.PendingMessage) {
	switch c := h.c; {
	case c.letters == nil || p.Time == spentTime || h.note(p.Stream).verdict == lateAck:
	case c.isReturned(p.Stream):
		c.port.Advise(&Advisory{Event: LetterLost, Stream: p.Stream, Reason: lostBySetting})
	case p.Deliveries == 0: // no worker has had the message
	case c.cfg.DeadLetters || c.hasFailed(p.Stream):
		c.port.Advise(&Advisory{Event: LetterLost, Stream: p.Stream, Reason: lostByRemoval})
	}
}

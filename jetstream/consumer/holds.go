package consumer

import (
	"errors"

	"peregrine/jetstream/store"
)

// This file has the rules for a held message. A worker still has it, although it will not be delivered again: the stream has removed it,
// or the worker of an earlier delivery has settled it late. With keys or dead letters, such a message stays pending until its newest
// delivery ends by an ack or by its timeout. So it keeps its key, and its failure is noticed.

// isGone reports whether the stream has removed a pending message.
func (e *environment) isGone(seq store.Seq) bool { return !e.isReturned(seq) && !e.msgs.Has(seq) }

// atWorker reports whether the newest delivery of a pending message has not ended.
func (c *Consumer) atWorker(p *store.PendingMessage, now int64) bool {
	queued := c.pending.again.has(p.Stream)
	return p.Time != spentTime && !queued && !wasNaked(p) && !c.hasFailed(p.Stream) && c.pending.deadline(p) > now
}

// staysHeld is called after the removal of a pending message, and reports whether it stays pending. subject is empty if it is unknown.
func (c *Consumer) staysHeld(p store.PendingMessage, subject string, now int64) bool {
	if (!c.keys.holds(p.Stream) && !c.cfg.DeadLetters) || !c.atWorker(&p, now) {
		return false
	}
	if p.Time > now { // a restart has forgotten that this is the delay of a NAK, which may be long
		p.Time = deliveryTime(now)
		c.state.Put(p)
		c.pending.await(&p)
	}
	if c.keys == nil {
		return true
	}
	n := c.keys.note(p.Stream)
	if k := c.keys.ofPending.find(p.Stream); k != nil && n.subject == "" {
		n.subject = subject
		if subject == "" {
			n.subject = k.name
		}
		c.keys.saveNote(p.Stream, n)
	}
	return true
}

// restoreKey gives a pending message its key after a start or a change. Errors: those of store.Queries.Subject, but not ErrNotFound.
func (o *keyOrder) restoreKey(seq store.Seq) error {
	subject, err := o.subjectOf(seq)
	if errors.Is(err, store.ErrNotFound) || store.IsLost(err) {
		subject = o.note(seq).subject
		err = nil
	}
	switch {
	case err != nil:
	case subject != "":
		o.hold(seq, o.makeKey(subject))
	case len(o.cfg.Keys) == 0:
	case o.unknown == nil:
		o.unknown = map[store.Seq]bool{seq: true}
	default:
		o.unknown[seq] = true
	}
	return err
}

// reviewHolds is called after a start or a change. It ends the holds that are no longer needed, and finds unreported removals.
func (c *Consumer) reviewHolds(now int64) {
	if c.halfResumed { // the keys of some messages are missing
		return
	}
	for _, a := range c.state.Attributes() {
		seq, ok := numberOf(attrHold, a.Key)
		if !ok {
			continue
		}
		p, pending := c.state.Pending(seq)
		pending = pending && p.Time != spentTime && !c.hasFailed(seq)
		if pending && c.keys.holds(seq) {
			continue
		}
		if c.keys != nil {
			c.keys.forgetNote(seq)
		}
		c.state.SetAttribute(a.Key, nil)
		if pending {
			c.applyVerdict(p, readNote(a.Value), now)
		}
	}
	if !c.reorders() {
		return
	}
	for _, p := range c.state.AllPending(nil) {
		if p.Time != spentTime && c.isGone(p.Stream) && !c.staysHeld(p, "", now) {
			c.lose(p)
		}
	}
}

// ackLate handles an ack for an earlier delivery of a pending message. It returns false if the ack is treated as an
// ack for the newest delivery.
func (c *Consumer) ackLate(a *Ack, now int64) bool {
	p, ok := c.state.Pending(a.Seq)
	switch {
	case !ok || a.isForNewest(&p) || a.madeUp():
		return false
	case a.Kind == Naked || a.Kind == Working || a.Kind == Unclear:
		return true
	case !c.keys.holds(a.Seq) || !c.atWorker(&p, now):
		return false
	}
	switch n := c.keys.note(a.Seq); {
	case a.Kind != Termed:
		c.keys.saveNote(a.Seq, holdNote{lateAck, n.subject, ""})
	case n.verdict == noVerdict:
		c.keys.saveNote(a.Seq, holdNote{lateTerm, n.subject, oneLine(a.Reason)})
		c.port.Advise(&Advisory{Event: Terminated, Stream: c.shown(a.Seq), Delivery: a.Delivery, Deliveries: a.Deliveries, Reason: a.Reason})
	}
	c.lastAck = now
	return true
}

// endHold is called after a delivery that has ended without an acknowledgement. It returns false if the message may be redelivered.
func (c *Consumer) endHold(p store.PendingMessage, now int64) bool {
	if c.applyVerdict(p, c.keys.note(p.Stream), now) {
		return true
	}
	gone := c.isGone(p.Stream)
	if gone {
		c.lose(p)
	}
	return gone
}

// applyVerdict carries out the verdict of a note. It returns false if there is none.
func (c *Consumer) applyVerdict(p store.PendingMessage, n holdNote, now int64) bool {
	switch n.verdict {
	case lateAck:
		c.settle(p)
	case lateTerm:
		c.terminate(p, n.reason, now)
	default:
		return false
	}
	return true
}

// terminate ends the deliveries of a pending message.
func (c *Consumer) terminate(p store.PendingMessage, reason string, now int64) {
	switch {
	case p.Time == spentTime || c.keys.note(p.Stream).verdict == lateAck:
		c.settle(p)
	case c.makesDeadLetter(p.Stream):
		c.deadLetters.fail(p.Stream, true, reason, now)
	case c.deadLetters != nil && (c.isReturned(p.Stream) || c.isGone(p.Stream)):
		c.lose(p)
	default:
		c.settle(p)
	}
}

// lose settles a pending message that can be neither redelivered nor dead-lettered.
func (c *Consumer) lose(p store.PendingMessage) {
	c.reportLoss(p)
	c.settle(p)
}

// reportLoss counts a message as a lost dead letter, if it has or could have become one.
func (c *Consumer) reportLoss(p store.PendingMessage) {
	switch {
	case c.deadLetters == nil || p.Time == spentTime || c.keys.note(p.Stream).verdict == lateAck:
	case c.isReturned(p.Stream):
		c.port.Advise(&Advisory{Event: DeadLetterLost, Stream: p.Stream, Reason: lostBySetting})
	case p.Deliveries == 0: // no worker has had the message
	case c.cfg.DeadLetters || c.hasFailed(p.Stream):
		c.port.Advise(&Advisory{Event: DeadLetterLost, Stream: p.Stream, Reason: lostByRemoval})
	}
}

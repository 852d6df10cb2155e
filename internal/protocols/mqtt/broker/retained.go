package broker

import (
	"bytes"
	"slices"

	"peregrine/codec"
	"peregrine/internal/protocols/mqtt/message"
	"peregrine/jetstream/api"
)

// retention is the state of retained messages. The broker keeps no index of them: a SUBSCRIBE reads them from their stream.
type retention struct {
	// unconfirmed has the topics with writes that may be repeated, by the subject in the stream.
	unconfirmed map[string]*newest
	begun       uint64 // numbers these writes
	open        int
	waiting     []retainedWaiter
	count       retainedCount
	ranks       message.Ranks // see Broker.Late
}

// newest is the last value of a topic. A repeated write sends it instead of its own value, which would replace a later one.
type newest struct {
	message.Message
	link   *Link
	writes int
}

// retainedWaiter waits for the writes up to a number.
type retainedWaiter struct {
	last uint64
	open int
	done func()
}

// Retain stores the message of j as the retained message of its topic, or clears the topic. The caller
// passes j to Publish or Answer next.
func (b *Broker) Retain(j *Job) { b.retain(j, j.Link) }

// retain is Retain for the publisher l.
func (b *Broker) retain(j *Job, l *Link) {
	b.begin(j)
	m := &j.Message
	r := message.Retained{Message: *m, QoS: j.QoS, Origin: b.settings.Origin, User: l.User}
	header := r.AppendHeader(b.header[:0])
	if expires := message.Expires(m.Header); expires != 0 && b.streams.retainedTTL {
		header = codec.AppendHeaderEnd(b.appendTTL(reopened(header), expires))
	}
	j.tenure = l.tenure
	// A replicated stream of nats-server refuses a condition while an earlier write with the same one is in flight.
	if j.tenure.guarded() && !b.natsServerListens(m.Subject) {
		header = codec.AppendHeaderEnd(j.tenure.appendGuard(reopened(header), retainedFence))
	}
	if b.header = header; !b.fits(len(header) + len(m.Payload)) {
		b.complain("store a retained message", errTooLarge)
		j.err = errTooLarge
		return
	}
	j.waits++
	j.retaining = true
	b.subject = append(append(b.subject[:0], retainedPrefix...), m.Subject...)
	b.writeRetained(l, &message.Message{Subject: b.subject, Header: header, Payload: m.Payload}, func(_ uint64, err error) {
		j.retaining = false
		if err != nil {
			b.complain("store a retained message", err)
		} else if len(m.Payload) == 0 {
			b.deleteMarker(m.Subject)
		}
		b.finish(j, err)
	})
}

// writeRetained stores m, which is borrowed.
func (b *Broker) writeRetained(l *Link, m *message.Message, done func(seq uint64, err error)) {
	if !b.settings.Linked {
		b.write(m.Subject, m.Header, m.Payload, done)
		return
	}
	t := &b.retention
	if t.unconfirmed == nil {
		t.unconfirmed = make(map[string]*newest)
	}
	n := t.unconfirmed[string(m.Subject)]
	if n == nil {
		n = new(newest)
		t.unconfirmed[string(m.Subject)] = n
	}
	n.Message, n.link, n.writes = m.Clone(), l, n.writes+1
	t.begun, t.open = t.begun+1, t.open+1
	number, again, answered := t.begun, new(repetition), false
	again.send = func(reply []byte, id uint64) {
		if again.count == 0 {
			b.publish(n.Subject, reply, n.Header, n.Payload, id)
			return
		}
		l.doubt()
		reply = bytes.Clone(reply)
		b.sync(func(err error) { // the client may have moved and published a newer value (I11)
			switch {
			case answered || err != nil:
			case n.link.fenced || n.link.tenure.lost():
				b.answered(id, nil, errFenced)
			default:
				n.link.doubt()
				b.publish(n.Subject, reply, n.Header, n.Payload, id)
			}
		})
	}
	b.start(request{size: len(m.Payload), shared: true, again: again, stored: func(seq uint64, err error) {
		if n.writes, answered = n.writes-1, true; n.writes == 0 {
			delete(t.unconfirmed, string(n.Subject))
		}
		if _, fenced := conflictAt(err); fenced {
			err = errFenced
			if again.count == 0 { // a repetition may have had the value of another client
				b.displace(l)
			}
		}
		t.ended(number)
		done(seq, err)
	}})
}

// AwaitRetained calls done when the retained messages so far are stored or have failed. Without links, it does not wait: a
// read follows the writes there.
func (b *Broker) AwaitRetained(done func()) {
	if t := &b.retention; t.open > 0 {
		t.waiting = append(t.waiting, retainedWaiter{t.begun, t.open, done})
	} else {
		done()
	}
}

// ended takes the end of the write with a number.
func (t *retention) ended(number uint64) {
	t.open--
	for i := range t.waiting {
		if w := &t.waiting[i]; number <= w.last {
			w.open--
		}
	}
	for len(t.waiting) > 0 && t.waiting[0].open == 0 {
		done := t.waiting[0].done
		t.waiting = slices.Delete(t.waiting, 0, 1)
		done()
	}
}

// deleteMarker removes the empty message that has cleared a topic. It reads the sequence, because two linked servers without
// domains both acknowledge the message.
func (b *Broker) deleteMarker(subject []byte) {
	request := api.MsgGetRequest{Seq: 1, NextFor: retainedPrefix + string(subject), Batch: 1}
	b.fetch(retainedStream, request, func(seq uint64, m *message.Message) {
		if len(m.Payload) == 0 {
			b.deleteRetained(seq)
		}
	}, func(uint64, error) {})
}

// deleteRetained removes a message that no subscriber would get. A failure leaves it for the next attempt.
func (b *Broker) deleteRetained(seq uint64) {
	b.call("STREAM.MSG.DELETE."+retainedStream, &api.MsgDeleteRequest{Seq: seq, NoErase: true}, func([]byte, error) {})
}

// ReviewRetained deletes the retained messages that this server has stored for users who may not publish them any more.
func (b *Broker) ReviewRetained(mayPublish func(user string, subject []byte) bool) {
	if b.streams.ready {
		b.reviewFrom(1, mayPublish)
	}
}

func (b *Broker) reviewFrom(next uint64, mayPublish func(user string, subject []byte) bool) {
	b.fetch(retainedStream, api.MsgGetRequest{Seq: next, Batch: scanMessages}, func(seq uint64, m *message.Message) {
		next = seq + 1
		subject, _ := cutPrefix(m.Subject, retainedPrefix)
		r, ok := message.ParseRetained(subject, m.Header, m.Payload)
		if ok && r.Origin == b.settings.Origin && r.User != "" && !mayPublish(r.User, subject) {
			b.deleteRetained(seq)
		}
	}, func(pending uint64, err error) {
		if err != nil {
			b.complain("check the permissions of retained messages", err)
		} else if pending > 0 && !b.leaving {
			b.reviewFrom(next, mayPublish)
		}
	})
}

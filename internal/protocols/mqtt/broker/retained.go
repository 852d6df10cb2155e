package broker

import (
	"bytes"
	"encoding/json"
	"math"
	"slices"

	"peregrine/codec"
	"peregrine/internal/protocols/mqtt/message"
	"peregrine/jetstream/api"
)

// retention is the state of retained messages. The broker keeps no index of them: a SUBSCRIBE reads them from their stream.
type retention struct {
	*env
	broker    *Broker
	directory *directory
	requests  *requests
	streams   *streams

	// unconfirmed has the topics with writes that may be repeated, by the subject in the stream.
	unconfirmed map[string]*newest
	begun       uint64 // numbers these writes
	open        int
	waiting     []retainedWaiter
	count       retainedCount
	tokens      message.FencingTokens // detect a live message that follows a newer value of its client
}

// newest is the last value of a topic. A repeated write sends it instead of its own value, which would replace a later one.
type newest struct {
	message.Message
	conn   *Conn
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
func (b *Broker) Retain(j *Job) { b.retention.retain(j, j.Conn) }

// retain is Retain for the publisher c.
func (rt *retention) retain(j *Job, c *Conn) {
	rt.broker.begin(j)
	m := &j.Message
	r := message.Retained{Message: *m, QoS: j.QoS, Origin: rt.settings.Origin, User: c.User}
	header := r.AppendHeader(rt.header[:0])
	if expires := message.Expires(m.Header); expires != 0 && rt.streams.retainedTTL {
		header = codec.AppendHeaderEnd(rt.appendTTL(reopened(header), expires))
	}
	j.lease = c.lease
	// A replicated stream of nats-server refuses a condition while an earlier write with the same one is in flight.
	if j.lease.hasRecord() && !rt.natsServerListens(m.Subject) {
		header = codec.AppendHeaderEnd(j.lease.appendCondition(reopened(header), retainedFence))
	}
	rt.header = header
	if !rt.fits(len(header) + len(m.Payload)) {
		rt.complain("store a retained message", errTooLarge)
		j.refuseTooLarge()
		return
	}
	j.waits++
	j.retaining = true
	rt.subject = append(append(rt.subject[:0], retainedPrefix...), m.Subject...)
	rt.write(c, &message.Message{Subject: rt.subject, Header: header, Payload: m.Payload}, func(_ uint64, err error) {
		j.retaining = false
		if err != nil {
			rt.complain("store a retained message", err)
		} else if len(m.Payload) == 0 {
			rt.deleteMarker(m.Subject)
		}
		rt.broker.finish(j, err)
	})
}

// write stores m, which is borrowed.
func (rt *retention) write(c *Conn, m *message.Message, done func(seq uint64, err error)) {
	if !rt.settings.Linked {
		rt.requests.write(m.Subject, m.Header, m.Payload, done)
		return
	}
	if rt.unconfirmed == nil {
		rt.unconfirmed = make(map[string]*newest)
	}
	n := rt.unconfirmed[string(m.Subject)]
	if n == nil {
		n = new(newest)
		rt.unconfirmed[string(m.Subject)] = n
	}
	n.Message = m.Clone()
	n.conn = c
	n.writes++
	rt.begun++
	rt.open++
	number := rt.begun
	again := new(repetition)
	answered := false
	again.send = func(reply []byte, id uint64) {
		if again.count == 0 {
			rt.attempt(n.Subject, reply, n.Header, n.Payload, id)
			return
		}
		c.lease.markInDoubt()
		reply = bytes.Clone(reply)
		rt.directory.sync(func(err error) { // the client may have moved and published a newer value (I11)
			switch {
			case answered || err != nil:
			case n.conn.fenced || n.conn.lease.fenced():
				rt.requests.answered(id, nil, errFenced)
			default:
				n.conn.lease.markInDoubt()
				rt.attempt(n.Subject, reply, n.Header, n.Payload, id)
			}
		})
	}
	rt.requests.start(request{size: len(m.Payload), shared: true, again: again, stored: func(seq uint64, err error) {
		n.writes--
		answered = true
		if n.writes == 0 {
			delete(rt.unconfirmed, string(n.Subject))
		}
		if _, fenced := conflictAt(err); fenced {
			err = errFenced
			if again.count == 0 { // a repetition may have had the value of another client
				c.displace(false)
			}
		}
		rt.ended(number)
		done(seq, err)
	}})
}

// AwaitRetained calls done when the retained messages so far are stored or have failed. Without links, it does not wait: a
// read follows the writes there.
func (b *Broker) AwaitRetained(done func()) { b.retention.await(done) }

func (rt *retention) await(done func()) {
	if rt.open > 0 {
		rt.waiting = append(rt.waiting, retainedWaiter{rt.begun, rt.open, done})
	} else {
		done()
	}
}

// ended takes the end of the write with a number.
func (rt *retention) ended(number uint64) {
	rt.open--
	for i := range rt.waiting {
		if w := &rt.waiting[i]; number <= w.last {
			w.open--
		}
	}
	for len(rt.waiting) > 0 && rt.waiting[0].open == 0 {
		done := rt.waiting[0].done
		rt.waiting = slices.Delete(rt.waiting, 0, 1)
		done()
	}
}

// deleteMarker removes the empty message that has cleared a topic. It reads the sequence, because two linked servers without
// domains both acknowledge the message.
func (rt *retention) deleteMarker(subject []byte) {
	request := api.MsgGetRequest{Seq: 1, NextFor: retainedPrefix + string(subject), Batch: 1}
	rt.requests.fetch(retainedStream, request, func(seq uint64, m *message.Message) {
		if len(m.Payload) == 0 {
			rt.delete(seq)
		}
	}, func(uint64, error) {})
}

// delete removes a message that no subscriber would get. A failure leaves it for the next attempt.
func (rt *retention) delete(seq uint64) {
	rt.requests.call("STREAM.MSG.DELETE."+retainedStream, &api.MsgDeleteRequest{Seq: seq, NoErase: true}, func([]byte, error) {})
}

// ReviewRetained deletes the retained messages that this server has stored for users who may not publish them any more.
func (b *Broker) ReviewRetained(mayPublish func(user string, subject []byte) bool) {
	if b.streams.ready {
		b.retention.reviewFrom(1, mayPublish)
	}
}

func (rt *retention) reviewFrom(next uint64, mayPublish func(user string, subject []byte) bool) {
	rt.requests.fetch(retainedStream, api.MsgGetRequest{Seq: next, Batch: scanMessages}, func(seq uint64, m *message.Message) {
		next = seq + 1
		subject, _ := cutPrefix(m.Subject, retainedPrefix)
		r, ok := message.ParseRetained(subject, m.Header, m.Payload)
		if ok && r.Origin == rt.settings.Origin && r.User != "" && !mayPublish(r.User, subject) {
			rt.delete(seq)
		}
	}, func(pending uint64, err error) {
		if err != nil {
			rt.complain("check the permissions of retained messages", err)
		} else if pending > 0 && !rt.broker.leaving {
			rt.reviewFrom(next, mayPublish)
		}
	})
}

// countStored calls done with the number of retained messages, or with -1. Fences do not count.
func (rt *retention) countStored(done func(int64)) {
	request := api.StreamInfoRequest{SubjectsFilter: retainedFence + "*",
		Offset: math.MaxInt32} // the answer has the number of the subjects, but no list
	rt.requests.call("STREAM.INFO."+retainedStream, &request, func(answer []byte, err error) {
		var info struct {
			State struct{ Messages int64 }
			Total int64
		}
		if err != nil || json.Unmarshal(answer, &info) != nil {
			done(-1)
			return
		}
		done(info.State.Messages - info.Total)
	})
}

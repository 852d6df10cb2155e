package broker

import (
	"peregrine/codec"
	"peregrine/codec/mqtt"
	"peregrine/internal/mqtt/message"
	"peregrine/internal/mqtt/topic"
	"peregrine/jetstream/api"
)

// retention is the state of retained messages. The broker keeps no index of them: a SUBSCRIBE reads them from their stream.
type retention struct {
	reads int // direct gets of scans that are under way
	// newer has the messages that were retained during these gets, by subject. The subscriber has got such a message
	// as an ordinary one, so the older value must not follow it.
	newer      map[string]rewrite
	newerBytes int
	// unconfirmed has the topics with writes that may be repeated, by the subject in the stream.
	unconfirmed map[string]*newest
}

// newest is the last value of a topic. A repeated write sends it instead of its own value, which would replace a later one.
type newest struct {
	message.Message
	writes int
}

type rewrite struct {
	job     *Job
	request uint64 // the id of its write
}

// newerMax bounds the bytes in retention.newer.
const newerMax = 4 << 20

// Retain stores the message of j as the retained message of its topic, or clears the topic. The caller
// passes j to Publish or Answer next.
func (b *Broker) Retain(j *Job) {
	b.begin(j)
	m := &j.Message
	r := message.Retained{Message: *m, QoS: j.QoS, Origin: b.settings.Origin, User: j.Link.User}
	header := r.AppendHeader(b.header[:0])
	if expires := message.Expires(m.Header); expires != 0 && b.streams.retainedTTL {
		header = codec.AppendHeaderEnd(b.appendTTL(header[:len(header)-len("\r\n")], expires))
	}
	if b.header = header; !b.fits(len(header) + len(m.Payload)) {
		b.complain("store a retained message", errTooLarge)
		j.err = errTooLarge
		return
	}
	if t := &b.retention; t.reads > 0 {
		if t.newerBytes += m.Size() + entryCost; t.newer == nil || t.newerBytes > newerMax {
			t.newer, t.newerBytes = make(map[string]rewrite), 0
		}
		t.newer[string(m.Subject)] = rewrite{j, b.requests.next()}
	}
	j.waits++
	b.subject = append(append(b.subject[:0], retainedPrefix...), m.Subject...)
	b.writeRetained(&message.Message{Subject: b.subject, Header: header, Payload: m.Payload}, func(_ uint64, err error) {
		if err != nil {
			b.complain("store a retained message", err)
		} else if len(m.Payload) == 0 {
			b.deleteMarker(m.Subject)
		}
		b.finish(j, err)
	})
}

// writeRetained stores m, which is borrowed.
func (b *Broker) writeRetained(m *message.Message, done func(seq uint64, err error)) {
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
	n.Message, n.writes = m.Clone(), n.writes+1
	again := &repetition{send: func(reply []byte, id uint64) { b.publish(n.Subject, reply, n.Header, n.Payload, id) }}
	b.start(request{size: len(m.Payload), shared: true, again: again, stored: func(seq uint64, err error) {
		if n.writes--; n.writes == 0 {
			delete(t.unconfirmed, string(n.Subject))
		}
		done(seq, err)
	}})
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

// scan sends the retained messages for one subject of a filter, a few at a time.
type scan struct {
	filter  string
	subject string
	suback  *Job   // the messages follow its answer
	next    uint64 // the sequence at which the next read begins
	left    uint64 // messages that may still be sent; it ends a scan of topics that are written all the time
	reading bool
	last    *Job // has the last entry that the scan has queued
}

const (
	// scanMessages bounds the messages of one read.
	scanMessages = 256
	// scansMax bounds the scans of a session, if its client repeats SUBSCRIBE without reading.
	scansMax = 4 * FiltersMax
)

func (b *Broker) addScans(s *session, filter string, suback *Job) {
	f, _ := topic.ParseFilter(filter)
	for _, subject := range f.Subjects() {
		if len(s.scans) < scansMax {
			s.scans = append(s.scans, &scan{filter: filter, subject: subject, suback: suback})
		}
	}
}

// continueScan reads the next retained messages when the client has taken the previous ones.
func (b *Broker) continueScan(s *session) {
	for len(s.scans) > 0 && s.filters[s.scans[0].filter] == nil {
		s.scans = s.scans[1:]
	}
	if len(s.scans) == 0 {
		s.scans = nil
		return
	}
	c := s.scans[0]
	if c.reading || !c.suback.answered || len(s.flight.memory) >= scanMessages || b.congested(s) {
		return
	}
	if c.last != nil && (c.last.waits > 0 || b.room(s, true) == 0) {
		b.wakeIn(s, backlogDelay)
		return
	}
	if b.mayFetch(s) {
		b.readRetained(s, c)
	}
}

func (b *Broker) readRetained(s *session, c *scan) {
	t, l, asked := &b.retention, s.link, b.requests.next()
	first, count := c.next == 0, uint64(0)
	current := func() bool { return s.link == l && s.online() && len(s.scans) > 0 && s.scans[0] == c }
	c.reading, c.next = true, max(c.next, 1)
	t.reads++
	request := api.MsgGetRequest{Seq: c.next, NextFor: retainedPrefix + c.subject, Batch: scanMessages}
	b.fetch(retainedStream, request, func(seq uint64, m *message.Message) {
		c.next, count = seq+1, count+1
		if r, ok := b.parseRetained(m, asked); ok && current() && !topic.Hides(c.subject, r.Subject) {
			b.sendRetained(s, c, &r)
		}
	}, func(pending uint64, err error) {
		if t.reads--; t.reads == 0 {
			t.newer, t.newerBytes = nil, 0
		}
		if b.touch(s); !current() {
			return
		}
		if c.reading, c.left = false, c.left-min(c.left, count); first {
			c.left = pending
		}
		if err != nil {
			b.complain("read retained messages", err)
			b.close(l, mqtt.UnspecifiedError, "JetStream has not sent the retained messages")
		} else if pending == 0 || c.left == 0 {
			s.scans = s.scans[1:]
		}
	})
}

// parseRetained returns the present value of a message that the direct get with the id asked has found.
func (b *Broker) parseRetained(m *message.Message, asked uint64) (message.Retained, bool) {
	subject, ok := cutPrefix(m.Subject, retainedPrefix)
	if !ok {
		return message.Retained{}, false
	}
	if w := b.retention.newer[string(subject)]; w.request > asked {
		return message.Retained{Message: w.job.Message, QoS: w.job.QoS}, len(w.job.Message.Payload) > 0
	}
	return message.ParseRetained(subject, m.Header, m.Payload)
}

func (b *Broker) sendRetained(s *session, c *scan, r *message.Retained) {
	f := s.filters[c.filter]
	if f == nil {
		return
	}
	e := entry{filter: f.Filter, subscriptionID: f.ID, qos: min(r.QoS, f.QoS), retain: true}
	if e.qos == 0 {
		b.transmit(s, f.Filter, &e, &r.Message, 0, false)
		return
	}
	e.job = &Job{Message: r.Clone()}
	c.last = e.job
	b.begin(e.job)
	b.enqueue(s, &e, new(atomicBatch))
	b.finish(e.job, nil)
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

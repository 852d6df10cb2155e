package load

import (
	"fmt"
	"strconv"
	"strings"
	"time"

	"peregrine/internal/testworld/sim/node"
	"peregrine/internal/testworld/sim/virtual"
	"peregrine/jetstream/api"
)

// publisher sends single messages, atomic batches and fast batches to a feed.
type publisher struct {
	*feed
	retry  []*message // in doubt, and with a message id
	newest *message   // the last one that was acknowledged at its first attempt in this session
	seq    uint64     // of newest
}

func (p *publisher) session(c *client) error {
	p.newest = nil
	err := p.prepare(c)
	if err == nil && len(p.retry) > 0 {
		again := p.retry
		p.retry = nil
		err = p.pipeline(c, again, true)
	}
	for err == nil && c.nextBurst() {
		for n := c.random.Between(1, p.most(3)); n > 0 && err == nil; n-- {
			err = p.round(c)
		}
	}
	return err
}

// round sends some messages and waits for their answers.
func (p *publisher) round(c *client) error {
	list := make([]*message, virtual.Pick(c.random, 1, 1, 2, 5, p.most(12), p.most(40)))
	for i := range list {
		list[i] = p.add(c, c.random.IntN(subjects), drawSize(c.random, p.large))
		if age := p.config.MaxAge; age > 0 {
			list[i].expires = p.expiry(age)
		}
	}
	switch n := c.random.IntN(10); {
	case n == 0 && p.config.MaxAge == 0: // an audit could see a batch while it expires
		return p.atomicBatch(c, list)
	case n == 1 && len(list) > 1:
		return p.fastBatch(c, list)
	}
	// After a restart, the duplicate window knows only the ids of messages that are still there.
	return p.pipeline(c, list, p.permanent() && c.random.Percent(70))
}

// headerOf returns the header of a single message.
func (p *publisher) headerOf(c *client, m *message, withID bool) []byte {
	switch {
	case withID:
		return header("Nats-Msg-Id", strconv.Itoa(m.number))
	case p.config.AllowMsgTTL && c.random.Percent(60):
		ttl := time.Duration(c.random.Between(1, ttlMost)) * time.Second
		m.expires = p.expiry(ttl)
		p.s.Count("message with a TTL")
		return header("Nats-TTL", ttl.String())
	}
	return nil
}

// pipeline sends all messages without waiting, and then takes their answers. With ids, messages in
// doubt are sent again in the next session.
func (p *publisher) pipeline(c *client, list []*message, ids bool) (err error) {
	first := c.requests + 1
	for _, m := range list {
		m.tries++
		m.refused = false
		c.send(subjectOf(p.name, m.subject), p.headerOf(c, m, ids), p.payload(m.number, m.size))
	}
	answers := make([][]byte, len(list)) // nil: none yet
	for left := len(list); left > 0 && err == nil; {
		var answer node.Message
		if answer, err = c.next(); err != nil {
			break
		}
		request, _ := strconv.Atoi(strings.TrimPrefix(answer.To, c.inbox))
		if request < first {
			continue // about an earlier batch
		}
		if earlier := answers[request-first]; earlier != nil {
			p.answeredAgain(c, list[request-first], earlier, answer)
			continue
		}
		if err = p.answered(c, list[request-first], answer); err == nil {
			answers[request-first] = append([]byte{}, answer.Payload...)
			left--
		}
	}
	for i, m := range list {
		if ids && answers[i] == nil {
			p.retry = append(p.retry, m)
		}
	}
	return err
}

// answered handles the answer to a single message.
func (p *publisher) answered(c *client, m *message, answer node.Message) error {
	ack, err := c.decodeAck(answer)
	switch {
	case c.noSpace(err):
		m.refused = m.tries == 1 && !p.clustered() // a former leader may have got it too
		return nil
	case err != nil:
		m.refused = m.tries == 1 && (status(answer) == 503 || is(err, api.ErrStreamTooManyRequests))
		return err
	case ack.Duplicate && m.tries == 1:
		c.fail(virtual.Twice, "%v counts as a duplicate at its first attempt", m)
	case ack.Duplicate:
		p.s.Count("duplicate")
	}
	p.acked(c, m, ack.Seq, answer.Sent)
	if m.tries > 1 {
		return nil
	}
	// A stream in memory that has lost all its replicas begins again with sequence 1.
	if p.newest != nil && p.holds(p.newest.promise) && (m.number > p.newest.number) != (ack.Seq > p.seq) {
		c.fail(virtual.Disorder, "%v and %v were sent in the other order", m, p.newest)
	}
	p.newest = m
	p.seq = ack.Seq
	return nil
}

// answeredAgain checks a second answer to one attempt. It must repeat the first one.
func (p *publisher) answeredAgain(c *client, m *message, earlier []byte, answer node.Message) {
	if _, err := c.decodeAck(answer); err != nil || !p.clustered() || string(answer.Payload) != string(earlier) {
		c.fail(virtual.Twice, "%v has a second answer: %s%s", m, answer.Header, answer.Payload)
	}
	p.s.Count("repeated acknowledgement")
}

// atomicBatch sends messages that are stored together or not at all.
func (p *publisher) atomicBatch(c *client, list []*message) error {
	id, reply := strconv.Itoa(list[0].number), ""
	for i, m := range list {
		m.tries = 1
		m.batch = list
		reply = c.send(subjectOf(p.name, m.subject), batchHeader(id, i, len(list)), p.payload(m.number, m.size))
	}
	answer, err := c.await(reply)
	if err != nil {
		return err
	}
	ack, err := c.decodeAck(answer)
	if err != nil {
		return err
	}
	p.s.Count("atomic batch")
	for i, m := range list {
		p.acked(c, m, ack.Seq-uint64(len(list)-1-i), answer.Sent)
	}
	return nil
}

// fastBatch sends messages of which only some are answered. The last answer counts the stored ones.
func (p *publisher) fastBatch(c *client, list []*message) error {
	prefix := fmt.Sprintf("%sfast.%d.", c.inbox, list[0].number)
	for i, m := range list {
		operation := min(i, 1) // start, append
		if i == len(list)-1 {
			operation = 2 // commit
		}
		m.tries = 1
		c.sent = subjectOf(p.name, m.subject)
		c.conn.Publish(node.Message{To: c.sent, Reply: fmt.Sprintf("%s64.fail.%d.%d.$FI", prefix, i+1, operation),
			Payload: p.payload(m.number, m.size)})
	}
	for {
		answer, err := c.next()
		if err != nil {
			return err
		}
		if !strings.HasPrefix(answer.To, prefix) {
			continue
		}
		ack, err := c.decodeAck(answer)
		if err != nil {
			return err
		}
		if ack.Type != "" {
			continue
		}
		if ack.Count != len(list) {
			c.fail(virtual.Lost, "a fast batch of %d messages ends with %s", len(list), answer.Payload)
		}
		p.s.Count("fast batch")
		for _, m := range list[:len(list)-1] {
			p.acked(c, m, 0, answer.Sent)
		}
		p.acked(c, list[len(list)-1], ack.Seq, answer.Sent)
		return nil
	}
}

package scarce

import (
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"peregrine/internal/testworld/sim/node"
	"peregrine/internal/testworld/sim/virtual"
	"peregrine/jetstream/api"
)

// A client stays with one server. Only one task uses it.
type client struct {
	*cluster
	name     string
	home     *node.Node
	conn     *node.Conn
	inbox    string // prefix of its reply subjects
	requests int
}

func (c *cluster) newClient(name string, home *node.Node) *client {
	return &client{cluster: c, name: name, home: home, inbox: "_INBOX." + name + "."}
}

// connect makes a new connection if the last one has ended.
func (c *client) connect() {
	for c.conn == nil || c.conn.Ended() {
		if !c.s.Wait(virtual.Patience, c.home.Serving) {
			c.fail(virtual.Stalled, "%s does not start", c.home.Name())
		}
		c.conn = c.home.Dial(false)
		c.conn.Subscribe(c.inbox + "*")
		c.s.Sleep(100 * time.Millisecond) // the other servers hear of the inbox
	}
}

func encode(request any) []byte {
	body, err := json.Marshal(request)
	if err != nil {
		panic(err) // all requests are types of package api
	}
	return body
}

// decode returns the status or the error of an answer. Otherwise it reads the answer into result, which may be nil.
func decode(m node.Message, result any) error {
	var head api.Response
	if len(m.Payload) == 0 {
		return fmt.Errorf("%q", m.Header)
	}
	switch err := json.Unmarshal(m.Payload, &head); {
	case err != nil:
		return err
	case head.Error != nil:
		return head.Error
	case result == nil:
		return nil
	}
	return json.Unmarshal(m.Payload, result)
}

type pubAck struct{ Seq int }

// timeout is the time for which a client waits for an answer.
const timeout = 5 * time.Second

// ask sends requests at once, and returns their answers in the same order.
func (c *client) ask(requests ...node.Message) ([]node.Message, error) {
	c.connect()
	first := c.requests
	answers := make([]node.Message, len(requests))
	for _, m := range requests {
		m.Reply = c.inbox + strconv.Itoa(c.requests)
		c.requests++
		c.conn.Publish(m)
	}
	for left := len(requests); left > 0; {
		m, err := c.conn.Next(timeout)
		if err != nil {
			return nil, fmt.Errorf("%d requests such as %s: %w", left, requests[0].To, err)
		}
		if number, err := strconv.Atoi(m.To[len(c.inbox):]); err == nil && number >= first && answers[number-first].To == "" {
			answers[number-first] = m
			left--
		}
	}
	return answers, nil
}

// insist repeats a request until it succeeds.
func (c *client) insist(subject string, payload []byte, result any) {
	for end := c.s.Now() + int64(virtual.Patience); ; c.s.Sleep(200 * time.Millisecond) {
		answers, err := c.ask(node.Message{To: subject, Payload: payload})
		if err == nil {
			err = decode(answers[0], result)
		}
		if err == nil {
			return
		}
		if c.s.Now() > end {
			c.fail(virtual.Stalled, "%s: %v", subject, err)
		}
	}
}

// probe publishes to a known subject of each stream, and returns the sequence in S0.
func (c *client) probe() (seq int, err error) {
	var requests []node.Message
	for i := range c.Streams {
		requests = append(requests, node.Message{To: streamName(i) + ".probe"})
	}
	answers, err := c.ask(requests...)
	for i, answer := range slices.Backward(answers) {
		var ack pubAck
		if err := decode(answer, &ack); err != nil {
			return 0, fmt.Errorf("%s: %w", requests[i].To, err)
		}
		seq = ack.Seq
	}
	return seq, err
}

// A publisher keeps its window full, and repeats no message. Its messages take the streams in turn. It ends with its connection.
type publisher struct {
	*client
	records           []record // by the number of the message
	answered, refused int
}

type record struct {
	answered bool
	seq      int // 0: not acknowledged
}

func (p *publisher) run() {
	p.connect()
	payload := make([]byte, p.Size)
	open := 0
	p.s.Random(p.name).Read(payload)
	for !p.conn.Ended() {
		for ; p.flooding && open < p.Window; open++ {
			number, last := len(p.records), 0
			if p.NewSubjects {
				last = number
			}
			p.conn.Publish(node.Message{To: fmt.Sprintf("%s.%s.%d", streamName(number%p.Streams), p.name, last),
				Reply: p.inbox + strconv.Itoa(number), Payload: payload})
			p.records = append(p.records, record{})
		}
		m, err := p.conn.Next(timeout)
		if err != nil { // it gives its window up, so a slow cluster gets more work
			open = 0
			continue
		}
		p.take(m)
		open = max(open-1, 0)
	}
}

func (p *publisher) take(m node.Message) {
	number, _ := strconv.Atoi(m.To[len(p.inbox):])
	var ack pubAck
	err := decode(m, &ack)
	r := &p.records[number]
	if r.answered {
		if r.seq != ack.Seq {
			p.fail(virtual.Twice, "message %d of %s has the sequence %d, and then %d (error: %v)", number, p.name, r.seq, ack.Seq, err)
		}
		return
	}
	*r = record{true, ack.Seq}
	p.answered++
	if err == nil {
		p.s.Count("acknowledged message")
		return
	}
	p.refused++
	switch refusal, _ := err.(*api.Error); {
	case refusal != nil && refusal.Code == api.ErrInsufficientResources && p.NewSubjects:
		p.s.Count("refusal for memory")
	case refusal != nil && refusal.Code == api.ErrStreamTooManyRequests && p.Limits != (node.Scarcity{}):
		p.s.Count("refusal of a stream that does not move")
	case p.failed():
		p.s.Count("refusal after a crash")
	default:
		p.fail(virtual.Refused, "message %d of %s: %v", number, p.name, err)
	}
}

// The reader pulls the messages of S0, and acknowledges each one.
type reader struct {
	*client
	seen   map[int]bool // by sequence
	count  int          // it has all messages up to this sequence
	wanted int          // the messages that it must have in a healthy cluster
	done   bool
}

func (r *reader) run() {
	const batch = 100
	r.seen = map[int]bool{}
	for pull := 0; !r.done; pull++ {
		r.connect()
		reply := r.inbox + "pull" + strconv.Itoa(pull)
		r.conn.Publish(node.Message{To: "$JS.API.CONSUMER.MSG.NEXT.S0.D", Reply: reply,
			Payload: fmt.Appendf(nil, `{"batch":%d,"expires":%d}`, batch, time.Second)})
		for range batch {
			m, err := r.conn.Next(2 * time.Second)
			for err == nil && m.Reply == "" && m.To != reply { // a new pull for each late status would keep a backlog of statuses
				m, err = r.conn.Next(2 * time.Second)
			}
			if err != nil || m.Reply == "" {
				r.s.Sleep(50 * time.Millisecond)
				break
			}
			r.conn.Publish(node.Message{To: m.Reply})
			tokens := strings.Split(m.Reply, ".")
			seq, _ := strconv.Atoi(tokens[len(tokens)-4])
			for r.seen[seq] = true; r.seen[r.count+1]; {
				r.count++
			}
		}
	}
}

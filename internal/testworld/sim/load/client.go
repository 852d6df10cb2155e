package load

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"time"

	"peregrine/codec"
	"peregrine/internal/testworld/sim/node"
	"peregrine/internal/testworld/sim/virtual"
	"peregrine/jetstream/api"
)

// client is one simulated program. Only its task uses it.
type client struct {
	*Load
	name    string
	random  virtual.Random
	fragile bool
	server  int // an index, or AnyServer
	burst   int // index of the next burst

	conn     *node.Conn
	inbox    string // prefix of the reply subjects of this connection
	requests int
	last     node.Message // the last one that has come
	sent     string       // the last request, for the report of a missing answer
}

// refusal is an error that the server has answered with.
type refusal struct {
	code   api.Code // 0 for a status in the header
	text   string
	at     int64
	nobody bool // there was no responder, so the request had no effect
}

func (r *refusal) Error() string { return r.text }

// is reports whether err is a refusal with one of the codes.
func is(err error, codes ...api.Code) bool {
	if r, ok := errors.AsType[*refusal](err); ok {
		if slices.Contains(codes, r.code) {
			return true
		}
	}
	return false
}

// noSpace reports whether err is the refusal of a full disk, which changes nothing.
func (c *client) noSpace(err error) bool {
	var r *refusal
	if is(err, api.ErrInsufficientResources, api.ErrStorageResourcesExceeded) && errors.As(err, &r) && c.servers.Troubled(r.at) {
		c.s.Count("refusal of a full disk")
		return true
	}
	return false
}

func (l *Load) newClient(name string, fragile bool) *client {
	return &client{Load: l, name: name, random: l.s.Random("load " + name), fragile: fragile, server: AnyServer}
}

// run connects and calls session, until that returns nil. A refusal needs a fault as its reason.
func (c *client) run(session func() error) {
	for {
		if c.conn = c.servers.Dial(c.server, c.fragile); c.conn == nil {
			c.fail(virtual.Stalled, "finds no server")
		}
		c.s.Count("connection")
		c.inbox = fmt.Sprintf("_INBOX.%d.", c.s.Counts["connection"])
		c.conn.Subscribe(c.inbox + ">")
		if c.clustered() {
			c.s.Sleep(2 * time.Millisecond) // the other servers hear of the inbox
		}
		err := session()
		c.conn.Close()
		var r *refusal
		switch {
		case err == nil:
			return
		case errors.As(err, &r) && !c.servers.Troubled(r.at):
			c.fail(virtual.Refused, "%v", err)
		case r != nil:
			c.s.Sleep(300 * time.Millisecond)
		}
		c.s.Sleep(c.random.Duration(100*time.Microsecond, 10*time.Millisecond))
	}
}

// fail ends the run.
func (c *client) fail(check virtual.Check, format string, args ...any) {
	c.s.Abort(check, "%s: %s", c.name, fmt.Sprintf(format, args...))
}

// nextBurst waits for the next burst. It returns false after the last one. A client that is late
// takes part in the last burst that has begun.
func (c *client) nextBurst() bool {
	for c.burst+1 < len(c.bursts) && c.bursts[c.burst+1] <= c.s.Now() {
		c.burst++
	}
	if c.burst == len(c.bursts) {
		return false
	}
	c.s.Sleep(time.Duration(max(c.bursts[c.burst]-c.s.Now(), 0)) + c.random.Duration(time.Microsecond, 4*time.Millisecond))
	if c.conn.Ended() {
		return true // the next request fails, and the next session has this burst
	}
	c.burst++
	return true
}

// timeout is the time for which a client of a cluster waits for a message. A cluster drops answers
// when a leader changes. One server answers every request, unless its process ends.
const timeout = 4 * time.Second

// next waits for a message. Errors: node.ErrClosed, and in a cluster a refusal after the timeout.
func (c *client) next() (node.Message, error) {
	limit := virtual.Patience
	begun := c.s.Now()
	if c.clustered() {
		limit = timeout
	}
	m, err := c.conn.Next(limit)
	c.last = m
	if !errors.Is(err, node.ErrTimeout) {
		return m, err
	}
	for _, at := range []int64{begun, c.s.Now()} {
		if c.clustered() && c.servers.Troubled(at) {
			c.s.Count("timeout")
			return m, &refusal{text: c.sent + ": timeout", at: at}
		}
	}
	c.fail(virtual.Stalled, "no message for %v after a request to %s from %s", limit, c.sent, c.inbox)
	return m, err
}

// newReply returns a reply subject that was not used before.
func (c *client) newReply() string {
	c.requests++
	return c.inbox + strconv.Itoa(c.requests)
}

// send publishes a request, and returns its reply subject.
func (c *client) send(subject string, header, payload []byte) (reply string) {
	reply, c.sent = c.newReply(), subject
	c.conn.Publish(node.Message{To: subject, Reply: reply, Header: header, Payload: payload})
	return reply
}

// await waits for a message to a subject, and drops all others.
func (c *client) await(subject string) (node.Message, error) {
	for {
		if m, err := c.next(); err != nil || m.To == subject {
			return m, err
		}
	}
}

// request sends a request and waits for its first answer.
func (c *client) request(subject string, header, payload []byte) (node.Message, error) {
	return c.await(c.send(subject, header, payload))
}

// call sends a request to the API, and decodes the answer into response, which may be nil. It returns
// the time of the answer.
func (c *client) call(endpoint string, request, response any) (at int64, err error) {
	var body []byte
	if request != nil {
		body = encode(request)
	}
	m, err := c.request(api.Prefix+"."+endpoint, nil, body)
	if err != nil {
		return 0, err
	}
	return m.Sent, c.decode(m, response)
}

func encode(request any) []byte {
	body, err := json.Marshal(request)
	if err != nil {
		panic(err) // all requests are types of package api
	}
	return body
}

// decode reads an answer in JSON into response, which may be nil.
func (c *client) decode(m node.Message, response any) error {
	if status(m) != 0 {
		return c.statusError(m)
	}
	var head api.Response
	err := json.Unmarshal(m.Payload, &head)
	if err == nil && head.Error != nil {
		return c.apiError(head.Error, m)
	}
	if err == nil && response != nil {
		err = json.Unmarshal(m.Payload, response)
	}
	if err != nil {
		c.fail(virtual.Altered, "the answer %q to %s: %v", m.Payload, c.sent, err)
	}
	return nil
}

func (c *client) apiError(err *api.Error, m node.Message) error {
	return &refusal{code: err.Code, text: fmt.Sprintf("%s: %v", c.sent, err), at: m.Sent}
}

func (c *client) statusError(m node.Message) error {
	return &refusal{text: fmt.Sprintf("%s: %q", c.sent, m.Header), at: m.Sent, nobody: status(m) == 503}
}

// pubAck is the answer to a publish.
type pubAck struct {
	Error     *api.Error `json:"error"`
	Type      string     `json:"type"` // set in the answers to a fast batch before the last one
	Seq       uint64     `json:"seq"`
	Duplicate bool       `json:"duplicate"`
	Count     int        `json:"count"`
	Value     string     `json:"val"` // of a counter
}

// decodeAck is decode for the answer to a publish.
func (c *client) decodeAck(m node.Message) (ack pubAck, err error) {
	if status(m) != 0 {
		return ack, c.statusError(m)
	}
	if err := json.Unmarshal(m.Payload, &ack); err != nil {
		c.fail(virtual.Altered, "the acknowledgement %q: %v", m.Payload, err)
	}
	if ack.Error != nil {
		return ack, c.apiError(ack.Error, m)
	}
	return ack, nil
}

// publish publishes a message, and waits for its acknowledgement.
func (c *client) publish(subject string, header, payload []byte) (ack pubAck, at int64, err error) {
	m, err := c.request(subject, header, payload)
	if err == nil {
		ack, err = c.decodeAck(m)
	}
	return ack, m.Sent, err
}

// status returns the status in the header of a message, or 0.
func status(m node.Message) int {
	if len(m.Header) == 0 {
		return 0
	}
	code, _ := codec.HeaderStatus(m.Header)
	n, _ := strconv.Atoi(string(code))
	return n
}

// header returns a header block with pairs of keys and values, or nil without any.
func header(pairs ...string) []byte {
	if len(pairs) == 0 {
		return nil
	}
	b := codec.AppendHeaderStart(nil)
	for i := 0; i < len(pairs); i += 2 {
		b = codec.AppendHeaderLine(b, pairs[i], pairs[i+1])
	}
	return codec.AppendHeaderEnd(b)
}

// batchHeader returns the header of message i of an atomic batch of n messages, from 0.
func batchHeader(id string, i, n int) []byte {
	pairs := []string{"Nats-Batch-Id", id, "Nats-Batch-Sequence", strconv.Itoa(i + 1)}
	if i == n-1 {
		pairs = append(pairs, "Nats-Batch-Commit", "1")
	}
	return header(pairs...)
}

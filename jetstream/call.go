package jetstream

import (
	"bytes"
	"encoding/json"
	"strings"

	"peregrine/codec"
	"peregrine/jetstream/api"
)

// call is a request to the API. It owns its memory.
type call struct {
	js       *JetStream
	acc      *Account
	endpoint *endpoint
	loop     int
	subject  string
	args     []string // the tokens of the subject after the endpoint's name
	reply    []byte
	header   []byte
	head     []byte // header block of the answer
	body     []byte
	size     int             // bytes of the request as it came
	request  any             // result of endpoint.read
	client   json.RawMessage // describes the client for advisories
	stream   *Stream         // for endpoints that shards answer
	shard    *shard          // the shard that handles the call; nil on the controller
}

// endpoint describes one kind of request to the API.
type endpoint struct {
	name   string // as in the subject, such as STREAM.INFO
	answer string // last part of the type of the response
	// args is the number of tokens after the name. The first names a stream, the
	// second a consumer. With more than two, the last argument includes all
	// remaining tokens.
	args  int
	more  bool
	fewer bool // the last argument may be missing
	ahead bool // served before the request's required API level is checked
	// read parses the body. Its result becomes call.request. It runs before the
	// stream is looked up.
	read func(c *call) (any, *api.Error)
	// serve answers on the controller. stream answers on the shard of the stream that
	// the first argument names.
	serve  func(c *call)
	stream func(c *call, a *streamAsset)
	// empty returns the response without content, which carries errors.
	empty func(r api.Response) any
	// mute endpoints send no answer if the stream or consumer does not exist.
	mute bool
	// quiet endpoints are counted and audited only if they fail.
	quiet bool
	// get endpoints answer with stored messages, see gets.
	get bool
}

const responseType = "io.nats.jetstream.api.v1."

// endpoints has all endpoints by name. The files api_*.go fill it.
var endpoints = map[string]*endpoint{}

func serves(e endpoint) bool {
	endpoints[e.name] = &e
	return true
}

// findEndpoint splits the part of a subject after $JS.API. into an endpoint and
// its arguments.
func findEndpoint(rest string) (*endpoint, []string) {
	tokens := strings.Split(rest, ".")
	for n := min(3, len(tokens)); n > 0; n-- {
		e := endpoints[strings.Join(tokens[:n], ".")]
		if e == nil {
			continue
		}
		args := tokens[n:]
		if len(args) > e.args && e.more {
			args = append(args[:e.args:e.args], strings.Join(args[e.args:], "."))
		} else if len(args) != e.args && !(e.fewer && len(args) == e.args-1) {
			return nil, nil
		}
		return e, args
	}
	return nil, nil
}

// call takes an API request on the loop of its client. A request for an unknown
// endpoint is taken, but gets no answer.
func (js *JetStream) call(acc *Account, in *Incoming, rest []byte) Verdict {
	e, args := findEndpoint(string(rest))
	if e == nil {
		return Taken
	}
	c := &call{
		js: js, acc: acc, endpoint: e, loop: in.Loop, subject: string(in.Subject), args: args,
		reply: bytes.Clone(in.Reply), header: bytes.Clone(in.Header), body: bytes.Clone(in.Payload),
	}
	if in.Client != nil {
		c.client = in.Client.Describe()
	}
	c.size = len(c.subject) + len(c.reply) + len(c.header) + len(c.body) + len(c.client)
	if acc.limits.Load() == nil {
		c.fail(api.ErrNotEnabledForAccount.Err())
		return Taken
	}
	if e.stream != nil {
		if s := acc.find([]byte(args[0])); s != nil {
			c.stream = s
			b := js.feeders[in.Loop].batch(s.shard)
			b.add(itemCall, &Incoming{Loop: in.Loop}).call = c
			if b.bytes += c.size; e.get {
				return s.verdict(s.shard.getVerdict())
			}
			return s.verdict(s.shard.verdict())
		}
	}
	return js.controller.take(c)
}

// serve answers a call on the shard of its stream.
func (s *shard) serve(c *call) {
	c.shard = s
	if !c.ready() {
		return
	}
	a := c.stream.asset
	if a == nil || a.gone {
		c.missing(api.ErrStreamNotFound)
		return
	}
	c.endpoint.stream(c, a)
	a.after(c.loop)
}

// run answers a call on the controller.
func (c *call) run() {
	if !c.ready() {
		return
	}
	switch offline := c.offlineStream(); {
	case offline != nil && c.onOffline(offline):
	case c.endpoint.serve != nil:
		c.endpoint.serve(c)
	case offline != nil:
		c.refuseOffline(offline)
	default:
		c.missing(api.ErrStreamNotFound)
	}
}

// ready parses and checks a call. If the request is invalid in any case, ready
// answers with the error and returns false.
func (c *call) ready() bool {
	err := c.js.refuses(c.endpoint)
	switch {
	case err != nil:
	case c.acc.limits.Load() == nil: // they were taken away while the call was waiting
		err = api.ErrNotEnabledForAccount.Err()
	case !c.endpoint.ahead && levelTooHigh(c.header):
		err = api.ErrRequiredApiLevel.Err()
	case c.endpoint.read != nil:
		c.request, err = c.endpoint.read(c)
	}
	if err != nil {
		c.fail(err)
	}
	return err == nil
}

// missing answers that the stream or consumer of the call does not exist.
func (c *call) missing(code api.Code) {
	if !c.endpoint.mute {
		c.fail(code.Err())
	}
}

// optional parses a body of type T. A body that is not JSON is ignored.
func optional[T any](c *call) (any, *api.Error) {
	r := new(T)
	if !api.IsJSON(c.body) {
		return r, nil
	}
	return r, c.decode(r)
}

// required parses a body of type T. An empty body is an error.
func required[T any](c *call) (any, *api.Error) {
	if api.IsEmpty(c.body) {
		return nil, api.ErrBadRequest.Err()
	}
	r := new(T)
	return r, c.decode(r)
}

// bare is the read function for requests without a body.
func bare(c *call) (any, *api.Error) {
	if !api.IsEmpty(c.body) {
		return nil, api.ErrNotEmptyRequest.Err()
	}
	return nil, nil
}

// decode parses the body into v. An empty body leaves v unchanged.
func (c *call) decode(v any) *api.Error {
	return api.Decode(c.body, v, c.js.options.Strict)
}

func (c *call) response() api.Response { return api.Response{Type: responseType + c.endpoint.answer} }

// fail answers with an error.
func (c *call) fail(err *api.Error) {
	c.count()
	c.acc.errors.Add(1)
	c.js.errors.Add(1)
	if err.Code == api.ErrInvalidJSON {
		c.reportInvalid(err)
	}
	head := c.response()
	head.Error = err
	r := c.endpoint.empty(head)
	c.send(r)
	c.audit(r)
}

// answer sends a response. On a shard, the response leaves when all changes made so far
// are durable.
func (c *call) answer(v any) {
	c.send(v)
	if !c.endpoint.quiet {
		c.count()
		c.audit(v)
	}
}

// count notes that a request was answered. Its own answer does not tell of it.
func (c *call) count() {
	c.acc.calls.Add(1)
	c.js.calls.Add(1)
}

func (c *call) send(v any) {
	if len(c.reply) == 0 {
		return
	}
	body, err := json.Marshal(v)
	if err != nil {
		c.js.log.Errorf("JetStream response on %q: %v", c.subject, err)
		return
	}
	c.sendBytes(body)
}

func (c *call) sendBytes(body []byte) {
	m := Outgoing{Place: c.acc.place, To: c.reply, Header: c.head, Payload: body}
	if c.shard == nil {
		c.js.send(c.loop, m)
		return
	}
	c.shard.box(c.loop).add(m)
	c.shard.waits()
}

// levelTooHigh reports whether a request requires a higher API level than this
// server has.
func levelTooHigh(header []byte) bool {
	return len(header) > 0 && api.LevelTooHigh(codec.HeaderGet(header, "Nats-Required-Api-Level"))
}

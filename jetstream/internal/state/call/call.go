package call

import (
	"bytes"
	"encoding/json"
	"strings"
	"sync/atomic"
	"time"

	"peregrine/codec"
	"peregrine/internal/base/park"
	"peregrine/jetstream/api"
	"peregrine/jetstream/internal/base/directory"
	"peregrine/jetstream/internal/base/port"
	"peregrine/jetstream/internal/state/health"
	"peregrine/jetstream/internal/state/output"
)

// Kind describes how the requests of one endpoint are parsed, checked and answered.
type Kind struct {
	// Response is the end of the type of the response, such as stream_info_response.
	Response string
	// Empty returns the response without content, which carries errors.
	Empty func(api.Response) any
	// Parse reads the body; its result becomes Call.Request. It runs before the stream is looked
	// up. nil leaves the body to the handler.
	Parse func(*Call) (any, *api.Error)

	Reads    bool // the request has no effect, so a cluster may repeat it after a change of leader
	Changes  bool // the request changes stored data, so it is refused when nothing can be stored
	Get      bool // the answer has stored messages, so the limits for gets apply
	Counts   bool // the answer describes a page of consumers, which may have to count their messages first
	AnyLevel bool // Prepare does not check the API level that the request requires
	Mute     bool // there is no answer if the stream or consumer does not exist
	Quiet    bool // the request is counted and audited only if it fails
	Urgent   bool // the request does not depend on earlier publishes, so it may overtake a flood
	System   bool // the request comes from the system account, which has no JetStream
}

// Call is a request to the API. It owns its memory.
type Call struct {
	Kind    *Kind
	Account *directory.Account
	Loop    int         // of the client
	Conn    port.Client // only for comparisons; nil for the server itself, and in the leader's copy
	Subject string
	Args    []string // the tokens of the subject after the endpoint's name
	Header  []byte
	Body    []byte
	Request any // result of Kind.Parse
	// Clusters is set in the meta leader's copy of a request. It has the cluster of the client, followed by the clusters
	// behind its gateways, the nearest first.
	Clusters []string
	// Number is the same in all attempts of a change that the server of the client may send again. It is 0 otherwise.
	Number uint64
	// FromPeer is set in the leader's copy of a request that another server has forwarded.
	FromPeer bool

	env          *port.Env
	arrived      int64 // the steady time; 0: the call is not timed
	reply        []byte
	client       json.RawMessage // describes the client for advisories
	answerHeader []byte
	queue        *output.Queue     // nil: answers leave at once
	relay        func(Result)      // set in the leader's copy of a forwarded request
	hold         func(send func()) // delays the answer until it calls send
	reserved     *reservation      // nil without a hard limit
	failed       bool
	cost         atomic.Int64 // bytes of JSON for the response and its audit
}

// ResponsePrefix is the beginning of the type of every response.
const ResponsePrefix = "io.nats.jetstream.api.v1."

// New copies a request. It returns nil if Admit has rejected it.
func New(env *port.Env, kind *Kind, account *directory.Account, in *port.Incoming, args []string) *Call {
	c := &Call{
		Kind: kind, Account: account, Loop: in.Loop, Conn: in.Client, Subject: string(in.Subject), Args: args,
		Header: in.Header, Body: in.Payload, env: env, reply: bytes.Clone(in.Reply),
	}
	if env.Delays != nil && !kind.Get {
		c.arrived = env.Now()
	}
	if in.Imported { // the advisories of this account show only what the other one shares
		c.client = bytes.Clone(c.importer())
	}
	if c.client == nil && in.Client != nil {
		c.client = in.Client.Describe()
	}
	if !c.Admit() {
		return nil
	}
	c.Header = bytes.Clone(c.Header)
	c.Body = bytes.Clone(c.Body)
	return c
}

// importer returns the description of the client if the request has come from another account, and otherwise nil.
func (c *Call) importer() json.RawMessage {
	if len(c.Header) == 0 {
		return nil
	}
	info := codec.HeaderGet(c.Header, api.HeaderRequestInfo.String())
	var client struct{ Acc, Host string }
	if info == nil || json.Unmarshal(info, &client) != nil {
		return nil
	}
	if client.Acc == c.Account.Name && client.Host != "" { // a leaf link changes the name, but adds no details
		return nil
	}
	return info
}

// ShownHeader returns a stored header block as the client may see it. Another account learns only the account of a stored sender.
func (c *Call) ShownHeader(stored []byte) []byte {
	key := api.HeaderRequestInfo.String()
	if len(c.Header) == 0 || !bytes.Contains(stored, []byte(key)) || c.importer() == nil {
		return stored
	}
	value, _ := json.Marshal(map[string]string{"acc": c.Account.Name}) // strings can always be encoded
	return codec.AppendHeaderReplacing(nil, stored, key, value)
}

// Size returns the size of the request in bytes, for limits.
func (c *Call) Size() int {
	return len(c.Subject) + len(c.reply) + len(c.Header) + len(c.Body) + len(c.client)
}

// Cost returns the bytes of JSON that have been measured or encoded for the response and its audit.
// Any goroutine may call it.
func (c *Call) Cost() int { return int(c.cost.Load()) }

// AnswerThrough makes the answer and its audit wait in the output queue of a stream. The shard of
// that stream owns the call from now on.
func (c *Call) AnswerThrough(q *output.Queue) { c.queue = q }

// HoldAnswer delays an answer that is about to leave its queue, until hold calls send. Any goroutine may call send.
func (c *Call) HoldAnswer(hold func(send func())) { c.hold = hold }

// Relayed reports whether the call is the leader's copy of a request in a cluster.
func (c *Call) Relayed() bool { return c.relay != nil }

// whenDue calls send when the answer may leave its queue.
func (c *Call) whenDue(send func()) {
	if c.hold == nil {
		c.queue.Then(send)
	} else {
		c.queue.Then(func() { c.hold(send) })
	}
}

// Prepare checks and parses the request. If the request cannot be served, Prepare answers with the
// error and returns false.
func (c *Call) Prepare(h *health.Registry) bool {
	if len(c.Body) > smallBytes {
		park.Share() // decoding and checking it takes long
	}
	var err *api.Error
	switch failure := h.Failure(); {
	case c.Kind.Changes && failure != "":
		err = api.ErrStreamStoreFailed.With(failure)
	case !c.Kind.System && !c.Account.Enabled(): // JetStream was turned off while the call was waiting
		err = api.ErrNotEnabledForAccount.Err()
	case !c.Kind.AnyLevel && LevelTooHigh(c.Header):
		err = api.ErrRequiredApiLevel.Err()
	case c.Kind.Parse != nil:
		c.Request, err = c.Kind.Parse(c)
	}
	if err != nil {
		c.Fail(err)
	}
	return err == nil
}

// LevelTooHigh reports whether a request requires a higher API level than this server has.
func LevelTooHigh(header []byte) bool {
	return len(header) > 0 && api.LevelTooHigh(codec.HeaderGet(header, "Nats-Required-Api-Level"))
}

// Response returns the common fields of the response.
func (c *Call) Response() api.Response { return api.Response{Type: ResponsePrefix + c.Kind.Response} }

// SetAnswerHeader gives the answer a header block.
func (c *Call) SetAnswerHeader(header []byte) { c.answerHeader = header }

// Answer sends a response.
func (c *Call) Answer(response any) {
	if !c.responseFits(response) {
		c.FailForMemory()
		return
	}
	if !c.Kind.Quiet {
		c.Account.CountCall(false)
	}
	c.encodeAndSend(response)
	if !c.Kind.Quiet {
		c.send(0, c.audit(response))
	}
}

// AnswerEncoded is Answer for a quiet call whose response is not plain JSON.
func (c *Call) AnswerEncoded(body []byte) {
	if c.responseFits(body) {
		c.sendBody(body, nil)
	} else {
		c.FailForMemory()
	}
}

// Succeed sends the response that only reports success.
func (c *Call) Succeed() { c.Answer(&api.SuccessResponse{Response: c.Response(), Success: true}) }

// AnswerPage is Answer for an encoded response, which may be large. offload runs a function, perhaps elsewhere, and waits for it.
// The caller has used ReserveEncoded.
func (c *Call) AnswerPage(body []byte, offload func(func())) {
	var audit *port.Outgoing
	if c.Account.Namespace.Listening(api.EventAPI) {
		offload(func() { audit = c.audit(json.RawMessage(body)) })
	}
	c.Account.CountCall(false)
	c.sendBody(body, nil)
	c.send(0, audit)
}

// AnswerLarge is Answer for a response whose encoding takes long. offload is that of AnswerPage.
func (c *Call) AnswerLarge(response any, offload func(func())) {
	var body []byte
	var err error
	fits := false
	offload(func() {
		if fits = c.responseFits(response); fits {
			body, err = c.Encode(response)
		}
	})
	switch {
	case !fits:
		c.FailForMemory()
	case err != nil:
		c.Fail(api.ErrStreamGeneral.WithError(err))
	default:
		c.AnswerPage(body, offload)
	}
}

// Fail answers with an error.
func (c *Call) Fail(err *api.Error) {
	if c.relay != nil && err.Code == api.ErrClusterNotLeader {
		c.release()
		c.relay(Result{Outcome: NotLeader})
		return
	}
	c.failed = true
	c.Account.CountCall(true)
	if err.Code == api.ErrInvalidJSON {
		c.logInvalid(err)
	}
	head := c.Response()
	head.Error = err
	response := c.Kind.Empty(head)
	c.encodeAndSend(response)
	c.send(0, c.audit(response))
}

// NotFound answers that the stream or consumer of the call does not exist.
func (c *Call) NotFound(code api.Code) {
	if !c.Kind.Mute {
		c.Fail(code.Err())
	} else if c.relay != nil {
		c.passBack(Result{Outcome: Muted})
	} else {
		c.release()
	}
}

func (c *Call) encodeAndSend(response any) {
	if len(c.reply) > 0 || c.relay != nil {
		c.sendBody(c.Encode(response))
	} else {
		c.release()
	}
}

// sendBody sends an encoded response, or logs the error of its encoding.
func (c *Call) sendBody(body []byte, err error) {
	c.cost.Add(int64(len(body)))
	switch {
	case err != nil:
		c.env.Log.Errorf("JetStream response on %q: %v", c.Subject, err)
	case c.relay != nil && c.failed:
		c.passBack(Result{Outcome: Failed, Header: c.answerHeader, Body: body})
	case c.relay != nil:
		c.passBack(Result{Outcome: Succeeded, Header: c.answerHeader, Body: body})
	case c.queue == nil || len(c.reply) == 0:
		c.Deliver(Result{Header: c.answerHeader, Body: body}, func() {})
	case c.hold != nil:
		c.whenDue(func() { c.Deliver(Result{Header: c.answerHeader, Body: body}, func() {}) })
	default:
		c.queue.Add(c.Loop, &port.Outgoing{Namespace: c.Account.Namespace, To: c.reply, Header: c.answerHeader, Payload: body})
		if c.reserved != nil {
			c.queue.Then(c.release)
		}
		if c.arrived != 0 {
			c.queue.Then(c.recordTime)
		}
	}
}

// recordTime is called when the response leaves.
func (c *Call) recordTime() {
	if c.arrived != 0 {
		c.env.Delays.Request(time.Duration(c.env.Now() - c.arrived))
	}
}

// send sends m, unless it is nil.
func (c *Call) send(loop int, m *port.Outgoing) {
	switch {
	case m == nil:
	case c.queue != nil:
		c.queue.Add(loop, m)
	default:
		c.env.Send(loop, m)
	}
}

// audit returns the advisory about the request and its response, or nil if nobody listens.
func (c *Call) audit(response any) *port.Outgoing {
	return c.env.Advisory(c.Account.Namespace, api.EventAPI, func() any {
		body, encoded := response.(json.RawMessage)
		if !encoded {
			body, _ = json.Marshal(response)
		}
		c.cost.Add(int64(len(body)))
		event := &api.AuditEvent{
			Event: c.env.Event(api.TypeAPIAudit), Server: c.env.ServerName, Client: c.client, Subject: c.Subject,
			Request: string(c.Body), Response: string(body), Domain: c.env.Domain,
		}
		if c.env.Memory.CheckJSON(event) != nil {
			event.Request = ""
			event.Response = ""
		}
		return event
	})
}

// AdviseTransfer sends an advisory about the snapshot or restore that the call has started. fill adds
// the details. Any goroutine may call AdviseTransfer.
func (c *Call) AdviseTransfer(subject, kind string, fill func(*api.TransferEvent)) {
	c.env.Advise(c.Account.Namespace, subject+c.Args[0], func() any {
		e := &api.TransferEvent{Event: c.env.Event(kind), Stream: c.Args[0], Client: c.client, Domain: c.env.Domain}
		fill(e)
		return e
	})
}

// invalidLoggedMax is the number of invalid requests of an account that are logged in a second.
// Their lines contain what the client has sent, so the log does not see them as repeats.
const invalidLoggedMax = 10

// logInvalid logs that the body of a request is not valid, in the words of nats-server.
func (c *Call) logInvalid(err *api.Error) {
	if c.Account.CountInvalid(c.env.Now()/int64(time.Second)) <= invalidLoggedMax {
		c.env.Log.Warnf("Invalid JetStream request '%s > %s': %s", c.Account.Name, c.Subject,
			strings.TrimPrefix(err.Description, "invalid JSON: "))
	}
}

package call

import (
	"encoding/json"

	"peregrine/jetstream/internal/base/directory"
	"peregrine/jetstream/internal/base/port"
)

// In a cluster, the server of the client keeps the Call, and the leader works on a copy. The copy counts and
// audits the request, and passes its Result back instead of publishing it.

// Forwarded is the part of a request that the leader needs. Its memory is shared.
type Forwarded struct {
	Subject      string
	Header, Body []byte
	Client       json.RawMessage // may be nil
	Clusters     []string        // the client's cluster, then those behind its gateways, nearest first
	Number       uint64          // the same in all attempts of a change; 0 if it is sent once
	// Absent is set if this server is to say why the stream of the request is not served. It is never sent.
	Absent bool
	// FromPeer is set by the server that has received the request from another one.
	FromPeer bool
}

// Outcome says how the leader has dealt with a forwarded request. The numbers are part of the protocol.
type Outcome uint8

const (
	// Succeeded and Failed come with a response.
	Succeeded Outcome = 1
	Failed    Outcome = 2
	// Muted means that the request gets no answer, see Kind.Mute.
	Muted Outcome = 3
	// NotLeader means that nothing was done, so the request may be sent again.
	NotLeader Outcome = 4
	// Lost means that the request may have had its effect, but there is no response.
	Lost Outcome = 5
)

// Result is the end of a forwarded request. The receiver owns its memory.
type Result struct {
	Outcome      Outcome
	Header, Body []byte
	// Release, unless it is nil, is to be called when another queue counts the memory.
	Release func()
}

// Forward returns the request for the leader.
func (c *Call) Forward() Forwarded {
	return Forwarded{Subject: c.Subject, Header: c.Header, Body: c.Body, Client: c.client, Number: c.Number}
}

// NewRelayed returns the leader's copy of a request. relay gets the result at most once, on any goroutine. It is not
// called if the leadership ends while the answer waits for a commit.
func NewRelayed(env *port.Env, kind *Kind, account *directory.Account, f Forwarded, args []string, relay func(Result)) *Call {
	return &Call{Kind: kind, Account: account, Subject: f.Subject, Args: args, Header: f.Header, Body: f.Body, Clusters: f.Clusters,
		Number: f.Number, FromPeer: f.FromPeer, env: env, client: f.Client, relay: relay}
}

// Deliver publishes the response of the leader. done runs on a loop when the client's connection has the response.
func (c *Call) Deliver(r Result, done func()) {
	if len(c.reply) == 0 {
		c.release()
		done()
		return
	}
	c.recordTime()
	b := c.env.Core.Batch()
	b.Add(port.Outgoing{Namespace: c.Account.Namespace, To: c.reply, Header: r.Header, Payload: r.Body})
	b.Send(c.Loop, func() {
		c.release()
		done()
	})
}

// Lose ends the leader's copy of a request whose result this server will not learn.
func (c *Call) Lose() { c.passBack(Result{Outcome: Lost}) }

// passBack gives the result to the relay, at the moment when an answer would leave.
func (c *Call) passBack(r Result) {
	if c.reserved != nil {
		r.Release = c.release
	}
	if c.queue == nil {
		c.relay(r)
	} else {
		c.whenDue(func() { c.relay(r) })
	}
}

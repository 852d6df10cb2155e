package front

import (
	"bytes"
	"cmp"
	"encoding/json"

	"peregrine/codec"
	"peregrine/jetstream/api"
	"peregrine/jetstream/internal/base/directory"
	"peregrine/jetstream/internal/base/port"
	"peregrine/jetstream/internal/control/meta"
	"peregrine/jetstream/internal/entry/endpoint"
	"peregrine/jetstream/internal/shard/host"
	"peregrine/jetstream/internal/state/call"
)

// pullPrefix begins the subject of a pull request, after the prefix of the API.
const pullPrefix = "CONSUMER.MSG.NEXT."

// apiReceiver receives the messages below $JS.API: calls, pull requests and direct gets.
type apiReceiver struct {
	front   *Front
	account *directory.Account
}

// Take implements port.Receiver. It takes a request for an unknown endpoint, but gives no answer.
func (r apiReceiver) Take(in *port.Incoming) port.Verdict {
	f := r.front
	a := r.account
	rest := in.Subject[len(meta.APIPrefix):]
	pull := bytes.HasPrefix(rest, []byte(pullPrefix))
	direct := bytes.HasPrefix(rest, []byte(host.DirectPrefix))
	if !a.Enabled() && (a.Namespace.Imports(meta.APIPrefix+"INFO") || a.Namespace.Imports(string(in.Subject))) {
		return port.Passed // the account imports the API of another account, or a part of it
	}
	if !a.Enabled() && in.CrossedLeafLink {
		return port.Passed // a JetStream on the client's side may answer
	}
	if in.Trace != nil && !pull && !direct {
		in.Trace.Asks()
	}
	switch {
	case in.Trial:
		return port.Taken
	case pull:
		return f.takePull(a, in, rest[len(pullPrefix):])
	case direct:
		return f.takeDirect(a, in, rest[len(host.DirectPrefix):])
	}
	e, args := f.endpoints.Find(string(rest))
	if e == nil {
		return port.Taken
	}
	c := call.New(f.env, &e.Kind, a, in, args)
	if c != nil && !a.Enabled() {
		c.Fail(api.ErrNotEnabledForAccount.Err())
		return port.Taken
	}
	return f.route(c, &e.By)
}

// importHeader marks a request of another account. A nats-server without JetStream sends each request of its clients
// to the system account with this header, and also within the client's account, where it is answered.
const importHeader = "Nats-Request-Info"

// systemReceiver receives the calls of the system account.
type systemReceiver struct {
	front   *Front
	account *directory.Account
	// everywhere selects the endpoints that each server answers, which have subscriptions outside of the queue group.
	everywhere bool
}

// Take implements port.Receiver.
func (r systemReceiver) Take(in *port.Incoming) port.Verdict {
	if in.Trial {
		return port.Taken
	}
	e, args := r.front.systemEndpoints.Find(string(in.Subject[len(meta.APIPrefix):]))
	if e == nil {
		e = endpoint.SystemDefault
	}
	if e.By.Everywhere != r.everywhere || (r.front.router != nil && r.imported(in.Header)) {
		return port.Taken
	}
	return r.front.route(call.New(r.front.env, &e.Kind, r.account, in, args), &e.By)
}

// imported reports whether a request comes from a client of another account. Such a client is not an operator.
func (r systemReceiver) imported(header []byte) bool {
	info := codec.HeaderGet(header, importHeader)
	var client struct {
		Account string `json:"acc"`
		Service string `json:"svc"` // the account that has passed the request on
	}
	return info != nil && (json.Unmarshal(info, &client) != nil || cmp.Or(client.Service, client.Account) != r.account.Name)
}

// route passes a call to the part that answers it.
func (f *Front) route(c *call.Call, by *endpoint.Answerer) port.Verdict {
	switch {
	case c == nil: // rejected
		return port.Taken
	case by.Role == endpoint.ThisServer:
		by.Local(c)
		return port.Taken
	case f.router != nil && by.Role != endpoint.AnyController:
		return f.forward(c, by.Role)
	case by.Role == endpoint.StreamLeader:
		if s := c.Account.Stream([]byte(c.Args[0])); s != nil {
			st := host.Of(s)
			return f.batch(c.Loop, st).AddCall(st, c, by.Leader)
		}
	}
	return f.controller.Take(c, &by.Meta)
}

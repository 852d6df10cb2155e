package front

import (
	"strings"

	"peregrine/internal/seams/peers"
	"peregrine/jetstream/api"
	"peregrine/jetstream/internal/base/directory"
	"peregrine/jetstream/internal/base/port"
	"peregrine/jetstream/internal/control/meta"
	"peregrine/jetstream/internal/entry/endpoint"
	"peregrine/jetstream/internal/entry/forward"
	"peregrine/jetstream/internal/entry/producer"
	"peregrine/jetstream/internal/shard/host"
	"peregrine/jetstream/internal/shard/leader"
	"peregrine/jetstream/internal/state/assignment"
	"peregrine/jetstream/internal/state/call"
)

// Join makes the front pass requests to a router, which it returns. It completes config with the receiving end of
// forwarded requests. loadAccount may be nil. Join must be called before an account is enabled.
func (f *Front) Join(config forward.Config, accounts *directory.Directory, loadAccount func(name string)) *forward.Router {
	config.Local = &localLeaders{f, config.View, accounts, loadAccount}
	f.router = forward.New(config)
	f.endpoints = endpoint.Cluster
	f.systemEndpoints = endpoint.ClusterSystem
	return f.router
}

// SetProducers completes Join.
func (f *Front) SetProducers(s *producer.Set) { f.producers = s }

// forward passes a call to the router. A request for a stream first waits for the messages that this server has captured for it.
func (f *Front) forward(c *call.Call, role endpoint.Role) port.Verdict {
	ordered := f.producers != nil && role == endpoint.StreamLeader && !c.Kind.Urgent
	if ordered && f.producers.Defer(c, func(inOrder bool) { f.forwardDeferred(c, role, inOrder) }) {
		return f.router.Verdict()
	}
	return f.router.Take(c, role)
}

func (f *Front) forwardDeferred(c *call.Call, role endpoint.Role, inOrder bool) {
	if inOrder {
		f.router.Take(c, role)
		return
	}
	err := *api.ErrClusterNotAvail.Err()
	err.Description += ": earlier publishes of this connection have not reached the stream; repeat the request after their responses"
	c.Fail(&err)
}

// joinRequestQueue subscribes r to all subjects or to none.
func joinRequestQueue(a *directory.Account, subjects []string, r port.Receiver) (unsubscribe func(), err error) {
	var joined []func()
	unsubscribe = func() {
		for _, leave := range joined {
			leave()
		}
	}
	for _, subject := range subjects {
		leave, err := a.Namespace.(port.QueueNamespace).JoinQueue(subject, peers.RequestQueue, r)
		if err != nil {
			unsubscribe()
			return nil, err
		}
		joined = append(joined, leave)
	}
	return unsubscribe, nil
}

// joinSystemAPI subscribes to all requests of the system account, or to none.
func (f *Front) joinSystemAPI(a *directory.Account) (unsubscribe func(), err error) {
	if unsubscribe, err = joinRequestQueue(a, []string{meta.APIPrefix + ">"}, f.SystemAPI(a)); err != nil {
		return nil, err
	}
	for _, subject := range f.systemEndpoints.Everywhere() {
		earlier := unsubscribe
		leave, err := a.Namespace.Join(subject, systemReceiver{front: f, account: a, everywhere: true})
		if err != nil {
			earlier()
			return nil, err
		}
		unsubscribe = func() { leave(); earlier() }
	}
	return unsubscribe, nil
}

// localLeaders passes forwarded requests to the controller and the shards. It implements forward.Local.
type localLeaders struct {
	front       *Front
	view        *assignment.View
	accounts    *directory.Directory
	loadAccount func(name string)
}

// Serve implements forward.Local.
func (l *localLeaders) Serve(account string, system bool, request call.Forwarded, relay func(call.Result)) {
	f := l.front
	a := f.system.Load()
	table := f.systemEndpoints
	if !system {
		a = l.enabled(account)
		table = f.endpoints
	}
	e, args := table.Find(strings.TrimPrefix(request.Subject, meta.APIPrefix))
	if a == nil || e == nil || (e.By.Role != endpoint.MetaLeader && e.By.Role != endpoint.StreamLeader) {
		relay(call.Result{Outcome: call.NotLeader})
		return
	}
	c := call.NewRelayed(f.env, &e.Kind, a, request, args, relay)
	if !c.Admit() {
		return
	}
	if e.By.Role == endpoint.MetaLeader {
		f.controller.Take(c, &e.By.Meta)
	} else if st := led(a, args[0]); st != nil {
		b := st.Shard().NewBatch()
		b.AddCall(st, c, e.By.Leader)
		b.Post()
	} else if request.Absent || l.view.Stream(account, []byte(args[0])) != nil {
		f.controller.Take(c, &e.By.Meta) // the controller knows why the stream is not served
	} else {
		relay(call.Result{Outcome: call.NotLeader}) // this server may not have heard of the stream yet
	}
}

// Describe implements forward.Local.
func (l *localLeaders) Describe(account string, names []string, done func([]*api.StreamInfo)) {
	var streams []*host.Stream
	if a := l.enabled(account); a != nil {
		for _, name := range names {
			if st := led(a, name); st != nil {
				streams = append(streams, st)
			}
		}
	}
	host.Gather(streams, (*leader.Stream).ListEntry, done)
}

// enabled returns an account if it has JetStream on this server.
func (l *localLeaders) enabled(name string) *directory.Account {
	if a := l.accounts.Account(name); a != nil && a.Enabled() {
		return a
	}
	if l.loadAccount != nil {
		l.loadAccount(name)
	}
	return nil
}

// led returns a stream that this server leads, or nil.
func led(a *directory.Account, name string) *host.Stream {
	if s := a.Stream([]byte(name)); s != nil && host.Of(s).Leads() {
		return host.Of(s)
	}
	return nil
}

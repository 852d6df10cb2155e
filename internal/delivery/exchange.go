package delivery

import (
	"math/rand/v2"
	"sync/atomic"

	"peregrine/account"
	"peregrine/internal/base/base62"
	"peregrine/internal/delivery/internal/latency"
	"peregrine/sublist"
)

// Exchange connects one account with others. It exists as long as the account does.
type Exchange struct {
	hub     *Hub
	Account *Account

	// Set by Connect.
	links   atomic.Pointer[account.Links]
	sources atomic.Pointer[[]streamSource]
	// services are the service imports in the account's interest. Owned by the caller
	// of Connect.
	services []*serviceImport

	// See registerImports. The caller of Connect owns registered.
	importers  atomic.Pointer[sublist.List[Subscription]] // nil until another account imports a stream
	registered *shadow

	ownSubs, ownUnsubs atomic.Uint64 // subscriptions of the server itself that came and went since the start

	followers followers
	ledger    Ledger // nil: there are no links to other servers

	replies replyTable // requests that the account's services have not answered
	waiting waitIndex  // requests from this account that wait for an answer, by reply subject

	returns  returnTable                // requests of other clusters
	measured returnTable                // requests that another server measures
	halves   latency.Halves[ClientInfo] // measurements of requests that another server has answered
}

func newExchange(hub *Hub, acc *Account) *Exchange {
	x := &Exchange{hub: hub, Account: acc}
	x.returns.hub, x.returns.life = hub, returnTime
	x.measured.hub, x.measured.life = hub, measuredTime
	x.replies.init(x)
	if hub.newLedger != nil {
		x.ledger = hub.newLedger(acc)
	}
	return x
}

// ExchangeOf returns the exchange of an account.
func ExchangeOf(acc *Account) *Exchange { return acc.Local.(*Exchange) }

// InterestStats counts the account's subscriptions without the server's own ones. While
// those change, the counters may be from slightly different moments.
func InterestStats(a *Account) sublist.Stats {
	x, st := ExchangeOf(a), a.Interest.Stats()
	gone, made := x.ownUnsubs.Load(), x.ownSubs.Load()
	st.Subscriptions = max(st.Subscriptions-int(made-gone), 0)
	st.Inserts -= min(made, st.Inserts)
	st.Removes -= min(gone, st.Removes)
	return st
}

// Requests returns how many requests the account's services have not answered, and how
// many requests from the account wait for an answer.
func (x *Exchange) Requests() (owed, waiting int) {
	return int(x.replies.count.Load()), int(x.waiting.count.Load())
}

// Links returns the current imports and mappings.
func (x *Exchange) Links() *account.Links { return x.links.Load() }

// streams returns the current stream imports.
func (x *Exchange) streams() []streamSource {
	if s := x.sources.Load(); s != nil {
		return *s
	}
	return nil
}

// Connect replaces the account's imports and mappings by links. of returns the exchange
// of an account by its name. Imports that did not change are left alone, and an import
// that only leads to another subject or account changes in one step, so no message is
// missed. Connect returns true if RenewShadows has to be called for the clients of the
// account. Not safe for concurrent use.
func (x *Exchange) Connect(links *account.Links, of func(name string) *Exchange) (streamsChanged bool) {
	x.links.Store(links)
	x.hub.connects.Add(1)
	x.Account.Mappings.Store(links.Mappings)
	x.connectServices(links, of)

	sources := make([]streamSource, 0, len(links.Streams))
	for _, im := range links.Streams {
		source := streamSource{im: im, from: of(im.Account)}
		for _, known := range x.streams() {
			if known.from == source.from && known.im.Same(im) {
				source.im = known.im
			}
		}
		sources = append(sources, source)
	}
	streamsChanged = !sameSources(sources, x.streams())
	if streamsChanged {
		x.sources.Store(&sources)
		x.followers.renew(x)
		x.registerImports()
	}
	return streamsChanged
}

func sameSources(a, b []streamSource) bool {
	if len(a) != len(b) {
		return false
	}
	for i := range a {
		if a[i] != b[i] {
			return false
		}
	}
	return true
}

// connectServices replaces the service imports.
func (x *Exchange) connectServices(links *account.Links, of func(name string) *Exchange) {
	old := x.services
	x.services = make([]*serviceImport, 0, len(links.Services))
	for _, im := range links.Services {
		target := &serviceTarget{im: im, to: of(im.Account)}
		if s := takeService(&old, im); s != nil {
			s.target.Store(target)
			x.services = append(x.services, s)
			continue
		}
		s := &serviceImport{from: x}
		s.target.Store(target)
		s.sub.Via, s.sub.Subject = s, im.Local
		if im.Given {
			x.ownSubs.Add(1)
		}
		if err := x.Account.Interest.Insert(im.Local, "", 0, 1, &s.sub); err != nil {
			// account.Book has refused such subjects before.
			x.hub.log.Errorf("Service import %q of account %q: %v", im.Local, x.Account.Name, err)
			continue
		}
		x.services = append(x.services, s)
	}
	for _, s := range old {
		x.Account.Interest.Remove(s.sub.Subject, "", &s.sub)
		if s.target.Load().im.Given {
			x.ownUnsubs.Add(1)
		}
	}
}

// takeService removes from the list the service import that im replaces, and returns
// it; nil if there is none.
func takeService(list *[]*serviceImport, im *account.ServiceImport) *serviceImport {
	for i, s := range *list {
		if known := s.target.Load().im; known.Account == im.Account && known.Local == im.Local && known.Given == im.Given {
			*list = append((*list)[:i:i], (*list)[i+1:]...)
			return s
		}
	}
	return nil
}

func newReplyPrefix() string {
	return string(append(base62.Append([]byte("_R_."), 6, rand.Uint64()), '.'))
}

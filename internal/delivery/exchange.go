package delivery

import (
	"math/rand/v2"
	"slices"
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
	sources atomic.Pointer[streamSources]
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
	x.sources.Store(&noSources)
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
func (x *Exchange) streams() []streamSource { return x.sources.Load().all }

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

	type key struct {
		from    *Exchange
		subject string
	}
	known := make(map[key]*account.StreamImport, len(x.streams()))
	for _, source := range x.streams() {
		known[key{source.from, source.im.Subject}] = source.im
	}
	sources := make([]streamSource, 0, len(links.Streams))
	for _, im := range links.Streams {
		source := streamSource{im: im, from: of(im.Account)}
		if old := known[key{source.from, im.Subject}]; old != nil && old.Same(im) {
			source.im = old
		}
		sources = append(sources, source)
	}
	streamsChanged = !slices.Equal(sources, x.streams())
	if streamsChanged {
		x.sources.Store(indexSources(sources))
		x.followers.renew(x)
		x.registerImports()
	}
	return streamsChanged
}

// connectServices replaces the service imports.
func (x *Exchange) connectServices(links *account.Links, of func(name string) *Exchange) {
	type key struct {
		account, local string
		given          bool
	}
	keyOf := func(im *account.ServiceImport) key { return key{im.Account, im.Local, im.Given} }
	old := make(map[key]*serviceImport, len(x.services))
	for _, s := range x.services {
		old[keyOf(s.target.Load().im)] = s
	}
	x.services = make([]*serviceImport, 0, len(links.Services))
	for _, im := range links.Services {
		target := &serviceTarget{im: im, to: of(im.Account)}
		if s := old[keyOf(im)]; s != nil {
			delete(old, keyOf(im))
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

func newReplyPrefix() string {
	return string(append(base62.Append([]byte("_R_."), 6, rand.Uint64()), '.'))
}

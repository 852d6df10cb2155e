package server

import (
	"sync"
	"sync/atomic"

	"peregrine/account"
	"peregrine/cluster"
	"peregrine/internal/base/invariant"
	"peregrine/internal/delivery"
)

// linking connects the accounts with each other.
//
// Invariant: it applies one change at a time, and holds mu until all sessions follow that change.
type linking struct {
	// Fixed by New.
	host     linkingHost
	log      Logger
	hub      *delivery.Hub
	links    *cluster.Links
	accounts *liveAccounts

	mu   sync.Mutex // guards the rest
	book *account.Book
	// single names the accounts that were defined one by one and are in no
	// configuration.
	single map[string]bool

	served  atomic.Bool // servers with JetStream have been behind routes or gateways; it needs no lock
	foreign atomic.Bool // nats-servers with JetStream have been in the cluster; it needs no lock
}

// linkingHost is what linking needs of the server.
type linkingHost interface {
	options() *Options
	onLoops(func(*worker))
}

// plan returns the book of a configuration without applying it. The error lists all
// problems.
func plan(o *Options) (*account.Book, error) {
	book := account.NewBook(o.Activate)
	all := o.Directory.Definitions()
	for i, def := range all {
		all[i] = o.whole(def, false)
	}
	if err := account.Fold(book.Set(all...)); err != nil {
		return nil, err
	}
	return book, nil
}

// linkAll applies the book of the present configuration, together with the accounts
// that were defined one by one. All of these accounts exist.
func (k *linking) linkAll(book *account.Book) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.book != nil {
		given := k.host.options().Directory.Accounts()
		book.Keep(k.book, func(name string) bool { return k.single[name] && given[name] == nil })
	}
	k.book = book
	k.reachJetStream()
	k.link()
}

// defineAccounts defines accounts that are in no directory, or redefines them, and
// connects them. It returns the parts that do not take effect. It must not be called
// on a loop.
func (k *linking) defineAccounts(defs ...*account.Definition) []*account.Problem {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.single == nil {
		k.single = make(map[string]bool)
	}
	full := make([]*account.Definition, len(defs))
	for i, def := range defs {
		k.single[def.Name] = true
		k.accounts.define(def)
		full[i] = k.withForeignAPI(k.host.options().whole(def, k.served.Load()))
	}
	problems := k.book.Set(full...)
	k.link()
	return problems
}

// link applies the changes of the book. It returns when all sessions follow them. The
// caller holds the lock.
func (k *linking) link() {
	if k.mu.TryLock() {
		defer k.mu.Unlock()
		k.log.Errorf("%v", invariant.Failf("server: accounts are linked without the lock"))
	}
	of := func(name string) *delivery.Exchange { return delivery.ExchangeOf(k.accounts.find(name)) }
	changed := map[*liveAccount]bool{}
	for _, name := range k.book.Touched() {
		a := k.accounts.find(name)
		if delivery.ExchangeOf(a).Connect(k.book.Links(name), of) {
			changed[a] = true
		}
	}
	if len(changed) == 0 || !k.hub.Running() {
		return
	}
	for a := range changed {
		k.links.StreamsChanged(a)
	}
	k.host.onLoops(func(w *worker) {
		w.each(func(c *session) {
			if changed[c.Account] {
				c.RenewShadows()
			}
		})
	})
}

package server

import (
	"sync"
	"sync/atomic"

	"peregrine/account"
	"peregrine/internal/delivery"
)

// linking connects the accounts with each other, one change at a time.
type linking struct {
	mu   sync.Mutex // guards the rest
	book *account.Book
	// single names the accounts that were defined one by one and are in no
	// configuration.
	single map[string]bool

	served  atomic.Bool // servers with JetStream have been behind routes or gateways; it needs no lock
	foreign atomic.Bool // nats-servers with JetStream have been in the cluster; it needs no lock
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
func (s *Server) linkAll(book *account.Book) {
	k := &s.linking
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.book != nil {
		given := s.directory().Accounts()
		book.Keep(k.book, func(name string) bool { return k.single[name] && given[name] == nil })
	}
	k.book = book
	s.reachJetStream()
	s.link()
}

// defineAccounts defines accounts that are in no directory, or redefines them, and
// connects them. It returns the parts that do not take effect. It must not be called
// on a loop.
func (s *Server) defineAccounts(defs ...*account.Definition) []*account.Problem {
	k := &s.linking
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.single == nil {
		k.single = make(map[string]bool)
	}
	full := make([]*account.Definition, len(defs))
	for i, def := range defs {
		k.single[def.Name] = true
		s.accounts.define(def)
		full[i] = s.withForeignAPI(s.options().whole(def, k.served.Load()))
	}
	problems := k.book.Set(full...)
	s.link()
	return problems
}

// link applies the changes of the book. It returns when all sessions follow them. The
// caller holds the lock.
func (s *Server) link() {
	k := &s.linking
	of := func(name string) *delivery.Exchange { return delivery.ExchangeOf(s.accounts.find(name)) }
	changed := map[*liveAccount]bool{}
	for _, name := range k.book.Touched() {
		a := s.accounts.find(name)
		if delivery.ExchangeOf(a).Connect(k.book.Links(name), of) {
			changed[a] = true
		}
	}
	if len(changed) == 0 || !s.hub.Running() {
		return
	}
	for a := range changed {
		s.links.StreamsChanged(a)
	}
	s.onLoops(func(w *worker) {
		w.each(func(c *session) {
			if changed[c.Account] {
				c.RenewShadows()
			}
		})
	})
}

// onLoops runs f on every loop. It returns when all loops have run it or the server
// stops. It must not be called on a loop.
func (s *Server) onLoops(f func(w *worker)) {
	done := make(chan struct{}, len(s.workers))
	posted := 0
	for _, w := range s.workers {
		if w.Loop.Post(func() { f(w); done <- struct{}{} }) {
			posted++
		}
	}
	for range posted {
		select {
		case <-done:
		case <-s.quit:
			return
		}
	}
}

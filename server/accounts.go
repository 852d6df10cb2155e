package server

import (
	"cmp"
	"maps"
	"slices"
	"sync"
	"time"

	"peregrine/account"
	"peregrine/internal/delivery"
)

// liveAccount is an account of this server.
type liveAccount = delivery.Account

// liveAccounts holds the existing accounts by name. An account survives changes of its
// definition and keeps its interest over a reload.
type liveAccounts struct {
	hub *delivery.Hub

	learned func(*liveAccount) // is called for new accounts; nil: nobody needs that
	mu      sync.RWMutex       // guards the rest
	byName  map[string]*liveAccount
	// retired are accounts that a reload has taken away. They return as they were: JetStream
	// knows them.
	retired map[string]*liveAccount
}

func newLiveAccounts(hub *delivery.Hub, d *account.Directory) *liveAccounts {
	l := &liveAccounts{hub: hub, byName: make(map[string]*liveAccount), retired: make(map[string]*liveAccount)}
	for _, def := range d.Accounts() {
		l.byName[def.Name] = hub.NewAccount(def)
	}
	return l
}

func (l *liveAccounts) setLearned(f func(*liveAccount)) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.learned = f
}

// find returns an account, or nil. "" is the global account.
func (l *liveAccounts) find(name string) *liveAccount {
	name = cmp.Or(name, account.Global)
	l.mu.RLock()
	defer l.mu.RUnlock()
	return l.byName[name]
}

// named returns an account by exactly this name, or nil.
func (l *liveAccounts) named(name string) *liveAccount {
	if name == "" {
		return nil
	}
	return l.find(name)
}

// define changes the definition of an account, or creates the account.
func (l *liveAccounts) define(def *account.Definition) *liveAccount {
	l.mu.Lock()
	defer l.mu.Unlock()
	a := l.byName[def.Name]
	if a == nil {
		if a = l.retired[def.Name]; a == nil {
			a = l.hub.NewAccount(def)
		}
		delete(l.retired, def.Name)
		l.byName[def.Name] = a
		if l.learned != nil {
			l.learned(a) // only posts work to loops
		}
	}
	a.Definition.Store(def)
	a.Updated.Store(time.Now().UnixNano())
	return a
}

// follow applies the accounts of d. It forgets the accounts that are neither in d nor
// kept by keep; the caller closes their sessions.
func (l *liveAccounts) follow(d *account.Directory, keep func(name string) bool) {
	for _, def := range d.Accounts() {
		l.define(def)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	for name, a := range l.byName {
		if d.Accounts()[name] == nil && !keep(name) {
			l.retired[name] = a
			delete(l.byName, name)
		}
	}
}

// all returns the accounts in no particular order.
func (l *liveAccounts) all() []*liveAccount {
	l.mu.RLock()
	defer l.mu.RUnlock()
	return slices.AppendSeq(make([]*liveAccount, 0, len(l.byName)), maps.Values(l.byName))
}

// withRetired returns all accounts that may have subscriptions.
func (l *liveAccounts) withRetired() []*liveAccount {
	l.mu.RLock()
	defer l.mu.RUnlock()
	return slices.AppendSeq(slices.Collect(maps.Values(l.byName)), maps.Values(l.retired))
}

// moveTo moves the session, which must have no subscriptions, to account a. If a is
// full, moveTo returns false and changes nothing.
func (c *session) moveTo(a *liveAccount) bool {
	if a == c.Account {
		return true
	}
	if !a.Join(false) {
		return false
	}
	c.w.PublishTally(&c.Origin)
	c.Account.Leave(false)
	c.w.srv.api.connsChanged(c.Account)
	c.Account = a
	c.Conn.SetAccount(&a.Memory)
	if p := c.pipe(); p != nil {
		p.account.Store(&a.Memory)
	}
	c.w.srv.api.connsChanged(a)
	return true
}

// system reports whether a is the system account.
func (s *Server) system(a *liveAccount) bool {
	name := s.directory().System()
	return name != "" && a.Name == name
}

// directory returns the present users and accounts.
func (s *Server) directory() *account.Directory { return s.options().Directory }

// systemAccount returns the system account, nil if there is none.
func (s *Server) systemAccount() *liveAccount {
	name := s.directory().System()
	if name == "" {
		return nil
	}
	return s.accounts.find(name)
}

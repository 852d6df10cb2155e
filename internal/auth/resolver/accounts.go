package resolver

import (
	"cmp"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/jwt/v2"
	"github.com/nats-io/nkeys"

	"peregrine/account"
	"peregrine/account/claimstore"
	"peregrine/account/operator"
	"peregrine/internal/base/logging"
	"peregrine/internal/delivery"
	"peregrine/internal/system"
)

// Accounts holds the accounts that are defined by tokens (JWTs). It is nil on a server without
// operators; the methods that allow that say so.
//
//	token ─ fetched, pushed ─▶ operator.Account ─ commit ─▶ Host.Define ─▶ Host.Changed
//
// Goroutines that need an account fetch and check its token themselves. The accounts
// change under one lock, so sessions see the changes of one account in order.
type Accounts struct {
	host Host
	hub  *delivery.Hub
	sys  *system.Account
	log  logging.DebugLog
	quit <-chan struct{}

	tokens   atomic.Pointer[source] // replaced by a reload
	fetching chan struct{}          // bounds the accounts that are being fetched
	// synchronized is closed when logins may use the tokens, see Synchronize.
	synchronized chan struct{}

	// now holds the valid accounts, *operator.Account by name. Loops read it,
	// since they must not wait for mu. Expired accounts are not in it.
	now sync.Map

	mu       sync.Mutex // guards the rest
	accounts map[string]*entry
	fetches  map[string]*accountFetch
}

// entry is an account that has had at least one valid token.
type entry struct {
	current *operator.Account
	updated time.Time
	expired bool // the token has expired, or the account was deleted
	removed bool // the account was deleted
	// distrusted is set with expired if a reload has withdrawn the trust in the token.
	distrusted bool
	expiry     *time.Timer
	// activations fires when the first activation token of the account's
	// imports expires.
	activations *time.Timer
}

// accountFetch is a fetch in progress.
type accountFetch struct {
	done chan struct{} // closed when the fetch has ended
	err  error
}

// ErrNotLoaded means that an account has to be fetched. It says nothing about the account itself.
var ErrNotLoaded = errors.New("resolver: account not loaded")

// FetchesMax bounds the accounts that are fetched at the same time, because
// clients can name any number of accounts.
const FetchesMax = 64

// source returns the source in use.
func (c *Accounts) source() source { return *c.tokens.Load() }

// replaceSource replaces the source. Neither the old nor the new one may
// have a folder.
func (c *Accounts) replaceSource(o Options) {
	_, memory := c.source().(*memorySource)
	if memory && o.Kind == Memory {
		return
	}
	r, err := newSource(c, o)
	if err != nil { // resolvers without a folder have nothing to open
		c.log.Errorf("The old account resolver stays in use: %v", err)
		return
	}
	(*c.tokens.Swap(&r)).close()
}

// trust returns the operators and signing keys that are trusted now.
func (c *Accounts) trust() *operator.Trust { return c.host.Mode().Trust }

// Activates implements account.Activate. c may be nil.
func (c *Accounts) Activates(exporter string, ex *account.Export, importer string, im *account.Import) bool {
	from, to := c.Current(exporter), c.Current(importer)
	if from == nil || to == nil {
		return false
	}
	_, ok := from.Activates(ex, to, im, time.Now())
	return ok
}

// Loaded returns an account without fetching it, or ErrNotLoaded. It must not be called on a loop.
func (c *Accounts) Loaded(name string) (*operator.Account, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	a := c.accounts[name]
	switch {
	case a == nil:
		return nil, ErrNotLoaded
	case !a.expired:
		return a.current, nil
	case time.Since(a.updated) < time.Second:
		c.log.Debugf("Requested account update for [%s] ignored, too soon", name)
		return nil, operator.ErrExpired
	}
	return nil, ErrNotLoaded
}

// Lookup returns an account and fetches it if necessary. It may wait.
func (c *Accounts) Lookup(name string) (*operator.Account, error) {
	a, err := c.Loaded(name)
	if !errors.Is(err, ErrNotLoaded) {
		return a, err
	}
	if err := c.fetchOnce(name); err != nil {
		if c.Known(name) {
			return nil, operator.ErrExpired
		}
		return nil, err
	}
	if a, err = c.Loaded(name); errors.Is(err, ErrNotLoaded) {
		return nil, operator.ErrExpired
	}
	return a, err
}

// Known reports whether the account has had a valid token. c may be nil. Known must not be called on a loop.
func (c *Accounts) Known(name string) bool {
	if c == nil {
		return false
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.accounts[name] != nil
}

// fetchOnce fetches an account. Goroutines that want the same account at the
// same time share one fetch.
func (c *Accounts) fetchOnce(name string) error {
	c.mu.Lock()
	f := c.fetches[name]
	if f != nil {
		c.mu.Unlock()
		<-f.done
		return f.err
	}
	f = &accountFetch{done: make(chan struct{})}
	c.fetches[name] = f
	c.mu.Unlock()
	defer func() {
		c.mu.Lock()
		delete(c.fetches, name)
		c.mu.Unlock()
		close(f.done)
	}()
	token, err := c.fetch(name)
	if err == nil {
		err = c.take(name, token)
	}
	f.err = err
	return err
}

// fetch asks the resolver for the token of an account.
func (c *Accounts) fetch(name string) (string, error) {
	if !nkeys.IsValidAccountID(name) {
		return "", errors.New("will only fetch valid account keys")
	}
	c.fetching <- struct{}{}
	defer func() { <-c.fetching }()
	begun := time.Now()
	token, err := c.source().fetch(name)
	if d := time.Since(begun); d > time.Second {
		c.log.Warnf("Account [%s] fetch took %v", name, d)
	} else {
		c.log.Debugf("Account [%s] fetch took %v", name, d)
	}
	if err != nil {
		c.log.Warnf("Account fetch failed: %v", err)
	}
	return token, err
}

// take makes token the current token of account name. It returns an error if
// the token is invalid, belongs to another account, or is out of date.
func (c *Accounts) take(name, token string) error {
	a, err := c.trust().Account(token, time.Now())
	if err != nil {
		return err
	}
	if a.Name != name {
		return operator.ErrValidation
	}
	return c.commit(append([]*operator.Account{a}, c.exporters(a)...))
}

// checkOrder returns an error if a token is older than the one that the server uses or has used until its expiry,
// or is not newer than the deletion of its account (I4).
func (c *Accounts) checkOrder(claims *jwt.AccountClaims) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.checkOrderLocked(claims)
}

func (c *Accounts) checkOrderLocked(claims *jwt.AccountClaims) error {
	if r, ok := c.source().(*folderSource); ok {
		if request, issued := r.folder.Tombstone(claims.Subject); request != "" && claims.IssuedAt <= issued {
			return claimstore.ErrDeleted
		}
	}
	k := c.accounts[claims.Subject]
	if k != nil && !k.removed && claims.IssuedAt < k.current.Claims.IssuedAt && c.trust().Trusts(k.current.Claims.Issuer) {
		return claimstore.ErrOlder
	}
	return nil
}

// isRemoved reports whether the account was deleted, and has had no token since.
func (c *Accounts) isRemoved(name string) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	k := c.accounts[name]
	return k != nil && k.removed
}

// push makes token the current token of an account that is loaded. For any
// other account it does nothing, and known is false.
func (c *Accounts) push(name, token string) (known bool, err error) {
	c.mu.Lock()
	a := c.accounts[name]
	same := a != nil && a.current.Token == token && !a.expired
	c.mu.Unlock()
	switch {
	case a == nil:
		return false, nil
	case same:
		c.log.Debugf("Requested account update for [%s], same claims detected", name)
		return true, nil
	}
	return true, c.take(name, token)
}

// exportersMax bounds the accounts that are fetched because one account imports
// from them, directly or through others.
const exportersMax = 1024

// exporters fetches the accounts that a imports from, the accounts that those
// import from, and so on. It leaves out accounts that are already loaded.
func (c *Accounts) exporters(a *operator.Account) (found []*operator.Account) {
	seen := map[string]bool{a.Name: true}
	for todo := []*operator.Account{a}; len(todo) > 0; todo = todo[1:] {
		for _, im := range todo[0].Claims.Imports {
			if im == nil || seen[im.Account] || len(seen) > exportersMax || c.Known(im.Account) {
				continue
			}
			seen[im.Account] = true
			other, err := c.fetchValid(im.Account)
			if err != nil {
				c.log.Errorf("Can't locate account [%s] for import of [%v] %s (err=%v)", im.Account, im.Subject, im.Type, err)
				continue
			}
			found, todo = append(found, other), append(todo, other)
		}
	}
	return found
}

// fetchValid fetches an account and checks its token, without putting the account
// in use.
func (c *Accounts) fetchValid(name string) (*operator.Account, error) {
	token, err := c.fetch(name)
	if err != nil {
		return nil, err
	}
	a, err := c.trust().Account(token, time.Now())
	if err == nil && a.Name != name {
		err = operator.ErrValidation
	}
	return a, err
}

// commit puts accounts in use. It defines new accounts, redefines those whose
// token has changed, and informs the sessions of the latter. It leaves out tokens that
// are out of date; if the first one is, it changes nothing and returns an error.
func (c *Accounts) commit(all []*operator.Account) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	type change struct{ from, to *operator.Account }
	var changes []change
	definitions := make([]*account.Definition, 0, len(all))
	for i, a := range all {
		err := operator.ErrValidation
		if a = c.trust().Review(a); a != nil { // a reload may have come since the check
			err = c.checkOrderLocked(a.Claims)
		}
		if err != nil {
			if i == 0 {
				return err
			}
			continue
		}
		k := c.accounts[a.Name]
		var old *operator.Account
		switch {
		case k == nil:
			k = new(entry)
			c.accounts[a.Name] = k
		case k.current.Token == a.Token && !k.expired:
			continue
		default:
			old = k.current
		}
		c.log.Debugf("Updating account claims: %s/%s", a.Name, a.Claims.Name)
		c.use(k, a)
		definitions = append(definitions, a.Definition)
		changes = append(changes, change{old, a})
	}
	c.define(definitions...)
	for _, ch := range changes {
		if ch.from != nil {
			c.host.Changed(ch.from, ch.to)
		}
	}
	return nil
}

// use makes a the current state of its account. The caller holds the lock, and tells the Host.
func (c *Accounts) use(k *entry, a *operator.Account) {
	k.current, k.updated = a, time.Now()
	k.expired, k.removed, k.distrusted = false, false, false
	c.now.Store(a.Name, a)
	c.armExpiry(k)
	c.armActivations(k)
}

// review applies the present trust to a loaded account. It reports whether the account has regained the trust.
func (c *Accounts) review(name string) (regained bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	k := c.accounts[name]
	old := k.current
	switch a := c.trust().Review(old); {
	case k.removed:
	case k.distrusted:
		return a != nil
	case a == nil:
		c.log.Warnf("Account %s is closed, because its JWT is not trusted any more; sign it with a trusted key", c.label(name))
		k.expired, k.distrusted = true, true
		c.now.Delete(name)
		stop(&k.activations)
		closed := *old.Definition // it keeps its streams
		closed.Exports, closed.Imports = nil, nil
		c.define(&closed)
		c.host.Expired(name)
	case a != old && !k.expired:
		c.use(k, a)
		c.define(a.Definition)
		c.host.Changed(old, a)
	}
	return false
}

// define defines accounts on the server and logs the parts that do not take
// effect. The caller holds the lock.
func (c *Accounts) define(definitions ...*account.Definition) {
	if len(definitions) == 0 {
		return
	}
	for _, p := range c.host.Define(definitions) {
		if !p.NotAllowed() {
			c.log.Debugf("Error in claims: %v", p)
			continue
		}
		kind := "stream"
		if p.Import.Service {
			kind = "service"
		}
		c.log.Errorf("Error adding %s import %q from account %s to account %s: %v",
			kind, p.Import.Subject, c.label(p.Import.Account), c.label(p.Account), p.Err)
	}
}

// label returns the log's text for an account: its key and the name in its claims.
// The caller holds the lock.
func (c *Accounts) label(name string) string {
	if k := c.accounts[name]; k != nil && k.current.Claims != nil && k.current.Claims.Name != "" {
		return name + "/" + k.current.Claims.Name
	}
	return name
}

// armExpiry starts the timer for the expiry of an account's token. The caller
// holds the lock.
func (c *Accounts) armExpiry(k *entry) {
	stop(&k.expiry)
	if end := k.current.Expires(); !end.IsZero() {
		a := k.current
		k.expiry = time.AfterFunc(time.Until(end), func() { c.expire(a) })
	}
}

func stop(t **time.Timer) {
	if *t != nil {
		(*t).Stop()
		*t = nil
	}
}

// expire ends an account, unless it has got another token than a since.
func (c *Accounts) expire(a *operator.Account) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if k := c.accounts[a.Name]; k != nil && k.current == a && !k.expired {
		k.expired = true
		c.now.Delete(a.Name)
		c.host.Expired(a.Name)
	}
}

// remove ends an account that was deleted.
func (c *Accounts) remove(name string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	k := c.accounts[name]
	if k == nil || k.removed {
		return
	}
	c.log.Debugf("Disable account %s due to remove", name)
	k.expired, k.removed, k.updated = true, true, time.Now()
	c.now.Delete(name)
	stop(&k.expiry)
	stop(&k.activations)
	none := account.NewDefinition(name)
	none.Limits = account.Limits{}
	c.define(none)
	c.host.Expired(name)
}

// armActivations starts the timer for the expiry of the account's first
// activation token. The caller holds the lock.
func (c *Accounts) armActivations(k *entry) {
	stop(&k.activations)
	end := k.current.ActivationsEnd(time.Now())
	if end.IsZero() {
		return
	}
	a := k.current
	k.activations = time.AfterFunc(time.Until(end), func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		if now := c.accounts[a.Name]; now != nil && now.current == a {
			c.define(a.Definition)
			c.armActivations(now)
		}
	})
}

// Current returns the present state of an account, or nil if it is not loaded
// or its token has expired. Any goroutine may call it, loops too. c may be nil.
func (c *Accounts) Current(name string) *operator.Account {
	if c == nil {
		return nil
	}
	a, ok := c.now.Load(name)
	if !ok {
		return nil
	}
	return a.(*operator.Account)
}

// Tag returns the name in the account's claims, or the account's own name if
// they have none. Any goroutine may call it, loops too. c may be nil.
func (c *Accounts) Tag(name string) string {
	if a := c.Current(name); a != nil {
		return cmp.Or(a.Claims.Name, name)
	}
	return name
}

// Status describes an account for monitors.
type Status struct {
	Account  *operator.Account // of the last valid token; nil: there never was one
	Expired  bool              // the token has expired, or the account was deleted
	Complete bool              // all accounts that it imports from are loaded
}

// Status returns the status of an account. c may be nil. Status must not be called on a loop.
func (c *Accounts) Status(name string) Status {
	st := Status{Complete: true}
	if c == nil {
		return st
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	k := c.accounts[name]
	if k == nil {
		return st
	}
	if st.Expired = k.expired; k.current.Token == "" {
		return st
	}
	st.Account = k.current
	for _, im := range k.current.Claims.Imports {
		st.Complete = st.Complete && c.accounts[im.Account] != nil
	}
	return st
}

// names returns the names of all loaded accounts.
func (c *Accounts) names() []string {
	c.mu.Lock()
	defer c.mu.Unlock()
	all := make([]string, 0, len(c.accounts))
	for name := range c.accounts {
		all = append(all, name)
	}
	slices.Sort(all)
	return all
}

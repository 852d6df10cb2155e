package resolver

import (
	"errors"
	"fmt"
	"time"

	"peregrine/account"
	"peregrine/account/claimstore"
	"peregrine/account/operator"
	"peregrine/internal/base/logging"
	"peregrine/internal/delivery"
	"peregrine/internal/system"
)

// Host is the server whose accounts are resolved. Any goroutine except a loop may call its methods.
type Host interface {
	// Mode returns the present options. Loops call it too.
	Mode() *Mode
	// SystemAccount returns the name of the system account, or "" if there is none.
	SystemAccount() string
	// OtherServers returns the number of servers that may answer a look-up.
	OtherServers() int
	// GatewayCluster returns the name of the server's cluster if it has gateways, and otherwise "".
	GatewayCluster() string
	// Queues returns the queues for messages about tokens. They exist when the hub runs.
	Queues() Queues

	// Define creates or redefines accounts, and returns the parts that do not take effect.
	// Define, Changed and Expired run under the lock of Accounts. They and the loops that they
	// wait for may call only Current, Tag and Activates.
	Define(definitions []*account.Definition) []*account.Problem
	// Changed applies a new token to the sessions of its account. It does not wait for them.
	Changed(from, to *operator.Account)
	// Expired closes the sessions of an account that has expired or was deleted.
	Expired(name string)
	// AwaitSessions returns when all sessions have followed the earlier calls of Changed.
	AwaitSessions()
}

// Queues are three different queues, because the handlers of one wait for those of the others.
type Queues struct {
	Updates *delivery.HandlerQueue // tokens that operators push
	Lookups *delivery.HandlerQueue // requests of other servers for tokens
	Answers *delivery.HandlerQueue // answers to requests of this server
}

// Config connects Accounts with the rest of a server.
type Config struct {
	Host   Host
	Hub    *delivery.Hub
	System *system.Account
	Log    logging.DebugLog
	Quit   <-chan struct{} // closed when the server stops
}

// New returns Accounts that know no account and have no source yet. Open must follow.
func New(c Config) *Accounts {
	return &Accounts{
		host: c.Host, hub: c.Hub, sys: c.System, log: c.Log, quit: c.Quit,
		fetching: make(chan struct{}, FetchesMax), synchronized: make(chan struct{}),
		accounts: make(map[string]*entry), fetches: make(map[string]*accountFetch),
	}
}

// Open opens the source of tokens and finds the system account, as far as that is
// possible before the server runs.
func (c *Accounts) Open() error {
	mode := c.host.Mode()
	if err := mode.Trust.CheckOperators(nil, time.Now()); err != nil {
		return err
	}
	from, err := newSource(c, mode.Resolver)
	if err != nil {
		return err
	}
	c.tokens.Store(&from)
	if err := c.preload(mode); err != nil {
		return err
	}
	if mode.Resolver.Kind == URL {
		if _, err := from.fetch(""); err != nil {
			return err
		}
	}
	sys := c.host.SystemAccount()
	if sys == "" {
		return nil
	}
	if err := c.fetchOnce(sys); err != nil {
		if mode.Resolver.Kind == Memory || sys == account.System {
			return mode.unresolved(sys, err)
		}
		c.bootstrap(sys)
	}
	return nil
}

func (c *Accounts) preload(mode *Mode) error {
	for name, token := range mode.Preload {
		if mode.Resolver.Kind == URL {
			return errPreload
		}
		if _, err := mode.Trust.DecodeAccount(token); err != nil && !errors.Is(err, operator.ErrUntrusted) { // Warnings names those
			return fmt.Errorf("preload account error for %q: %w", name, err)
		}
		if err := c.source().store(name, token); err != nil {
			c.log.Warnf("Preloaded account [%s] not stored: %v", name, err)
		}
	}
	return nil
}

// Start begins to accept tokens from other servers and operators.
func (c *Accounts) Start() error {
	mode := c.host.Mode()
	for _, line := range mode.Banner {
		c.log.Noticef("%s", line)
	}
	if len(mode.Tokens) > 0 && c.host.SystemAccount() == "" {
		c.log.Warnf("Trusted Operators should utilize a System Account")
	}
	if mode.Resolver.Kind == Memory || mode.Resolver.Kind == URL {
		if err := c.listenForUpdates(); err != nil {
			return err
		}
	}
	if err := c.source().start(); err != nil {
		return startError(err)
	}
	if c.bootstrapping() {
		c.log.Noticef("Using bootstrapping system account")
		c.hub.Go(c.endBootstrap)
	}
	return nil
}

var errNoOperator = errors.New("no operator key found")

// startError adds the reason why a resolver does not start.
func startError(err error) error {
	return fmt.Errorf("Could not start resolver: %w", err) //nolint:staticcheck // the text is the reference's
}

// OpenIdle is Open for a resolver on a server without operators, which never uses it. OpenIdle
// only checks that a web server answers. o may be nil.
func OpenIdle(o *Options, quit <-chan struct{}) error {
	if o == nil || o.Kind != URL {
		return nil
	}
	u := newURLSource(*o, quit)
	defer u.close()
	_, err := u.fetch("")
	return err
}

// StartIdle is Start for a resolver on a server without operators. It refuses one that has a
// folder. o may be nil.
func StartIdle(o *Options) error {
	if o != nil && o.keepsFolder() {
		return startError(errNoOperator)
	}
	return nil
}

// Reload checks whether the tokens of accounts in use have changed without a push, and whether they are still trusted. c may be nil.
func (c *Accounts) Reload() {
	if c == nil {
		return
	}
	c.reloadTokens() // first, because an operator that drops a key signs its accounts with another one
	for _, name := range c.names() {
		if c.review(name) {
			_ = c.fetchOnce(name) // the next login tries again
		}
	}
}

func (c *Accounts) reloadTokens() {
	mode := c.host.Mode()
	if !mode.Resolver.keepsFolder() {
		c.replaceSource(mode.Resolver)
	}
	m, ok := c.source().(*memorySource)
	if !ok {
		c.source().reload()
		return
	}
	m.replace(mode.Preload)
	for _, name := range c.names() {
		token, ok := mode.Preload[name]
		if !ok {
			c.remove(name)
			continue
		}
		switch _, err := c.push(name, token); {
		case errors.Is(err, claimstore.ErrOlder):
			c.log.Noticef("Reloaded: keeping newer claims for account %q; preload in config is stale", name)
		case err != nil:
			c.log.Errorf("Error updating account %q: %v", name, err)
		}
	}
}

// Close stops the timers and closes the source. c may be nil.
func (c *Accounts) Close() {
	if c == nil {
		return
	}
	c.mu.Lock()
	for _, k := range c.accounts {
		stop(&k.expiry)
		stop(&k.activations)
	}
	c.mu.Unlock()
	c.source().close()
}

// bootstrap creates a system account without a token. Only users that its own key has
// signed may use it, until an operator pushes the token.
func (c *Accounts) bootstrap(name string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	a := c.trust().Bootstrap(name)
	c.accounts[name] = &entry{current: a}
	c.now.Store(name, a)
	c.define(a.Definition)
}

func (c *Accounts) bootstrapping() bool {
	a, err := c.Loaded(c.host.SystemAccount())
	return err == nil && a.Token == ""
}

// endBootstrap looks for the token of the system account once a second.
func (c *Accounts) endBootstrap() {
	name := c.host.SystemAccount()
	tick := time.NewTicker(time.Second)
	defer tick.Stop()
	for c.bootstrapping() {
		select {
		case <-c.quit:
			return
		case <-tick.C:
		}
		if token, err := c.source().fetch(name); err == nil && c.take(name, token) == nil {
			c.log.Noticef("System account fetched and updated")
			return
		}
	}
}

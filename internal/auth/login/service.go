package login

import (
	"slices"
	"sync/atomic"
	"time"

	"github.com/nats-io/nkeys"

	"peregrine/account"
	"peregrine/internal/auth/oidc"
	"peregrine/internal/auth/resolver"
	"peregrine/internal/base/logging"
	"peregrine/internal/base/machine"
)

// Authenticator decides the identity of a client in the place of the server's own
// rules.
type Authenticator interface {
	// Authenticate decides about c and calls done once, with an identity or with
	// an error. It may call done before it returns or later, and from any
	// goroutine. Authenticate is called on an event loop and must not wait: slow
	// work belongs to a goroutine. The server reads nothing from the client
	// until done is called. Authenticate must not change c, and may keep it
	// until it calls done.
	//
	// If the error is an *account.Denial, it selects the reason for closing the
	// connection; any other error closes it for bad credentials. An answer after
	// more than two minutes is ignored.
	Authenticate(c *account.Client, done func(*account.Identity, error))
}

// Settings are the options of a server that bear on logins. A reload replaces them.
type Settings struct {
	Directory      *account.Directory // of the whole server; a listener may use a variant of it
	Authenticator  Authenticator      // nil: the server's own rules decide
	Operator       *resolver.Mode     // nil: no operator mode
	Callout        *CalloutOptions    // nil: none, or operator mode
	TrustedProxies []string           // public keys
	Issuers        []*oidc.Issuer     // of OpenID Connect tokens
	Algorithms     account.Algorithms // that logins may use; 0: all
	CalloutTimeout time.Duration
	Debug          bool

	// The answers of an auth callout service may depend on these two.
	Tags                 []string
	VerifiesCertificates bool
}

// External reports whether something else than a directory decides about logins.
func (o Settings) External() bool { return o.Authenticator != nil || o.Operator != nil }

// UsableProxies returns the trusted proxies whose algorithms are allowed.
func (o Settings) UsableProxies() []string {
	if o.Algorithms == 0 {
		return o.TrustedProxies
	}
	forbidden := func(key string) bool { return !o.Algorithms.Allows(account.AlgorithmOf(key)) }
	return slices.DeleteFunc(slices.Clone(o.TrustedProxies), forbidden)
}

// Required reports whether the clients of a listener with the directory d have to log in.
func (o Settings) Required(d *account.Directory) bool {
	return o.External() || d.Required() || len(o.Issuers) > 0
}

// Anonymous reports whether a client is certain to become account.Anybody: it gives no credentials,
// and its listener needs none. The caller may then skip Begin, which allocates memory.
func (o Settings) Anonymous(d *account.Directory, k *account.Credentials) bool {
	return !o.Required(d) && o.Callout == nil && k.User == "" && k.Pass == "" && k.Token == "" && k.Nkey == "" && k.JWT == "" &&
		k.ProxySig == ""
}

// Host is the server that clients log in to. Any goroutine may call its methods, and none of them waits.
type Host interface {
	// Settings returns the present settings.
	Settings() Settings
	// HasAccount reports whether an account exists on the server.
	HasAccount(name string) bool
	// Describe returns the names of the server for auth callout services.
	Describe() ServerNames
	// Ask publishes a question to an auth callout service. It calls answer for each answer until
	// cancel is called, or nobody if no service listens. Neither function waits.
	Ask(q CalloutRequest, answer func(body []byte), nobody func()) (cancel func(), err error)
}

// ServerNames identify a server.
type ServerNames struct{ Name, Host, ID, Version, Cluster string }

// Config connects a Service with the rest of a server.
type Config struct {
	Host     Host
	Accounts *resolver.Accounts // nil: no operator mode
	Key      nkeys.KeyPair      // of the server's id; it signs questions to auth callout services
	Alias    func(id string)    // is called once for each other id under which the server asks such services; may be nil
	Workers  func() int         // returns the number of goroutines that may compute hashes, and as many for signatures
	Log      logging.DebugLog
	Quit     <-chan struct{} // closed when the server stops
}

// Service decides about all logins of a server. Any goroutine may use it.
type Service struct {
	host     Host
	accounts *resolver.Accounts
	log      logging.DebugLog
	quit     <-chan struct{}
	keys     serverKeys

	failures *failures
	proofs   proofs
	hashes   turns // checks of password hashes
	lookups  turns // fetches of accounts from the resolver
	callouts turns // questions to auth callout services
	// linkPasswords compares the passwords of routes and gateways.
	linkPasswords account.Passwords
	// permissions shares the permissions of users that are not in the configuration.
	permissions account.Shared
	notPinned   atomic.Int64

	verifier      oidc.Verifier
	refusedTokens atomic.Int64
}

// New returns a Service. It has goroutines only while logins wait.
func New(c Config) (*Service, error) {
	keys, err := newServerKeys(c.Key, c.Alias)
	if err != nil {
		return nil, err
	}
	f := newFailures()
	return &Service{
		host: c.Host, accounts: c.Accounts, log: c.Log, quit: c.Quit, keys: keys,
		failures: f, linkPasswords: account.NewPasswords(),
		proofs:   proofs{workers: c.Workers, yieldThread: machine.YieldThread},
		hashes:   turns{failures: f, max: c.Workers()},
		lookups:  turns{failures: f, max: resolver.FetchesMax},
		callouts: turns{failures: f, max: calloutsMax},
	}, nil
}

// XKey returns the server's public curve key. It is "" in FIPS 140 mode.
func (s *Service) XKey() string { return s.keys.x25519.public }

// NotPinned returns the number of logins of users whose account is not pinned.
func (s *Service) NotPinned() int64 { return s.notPinned.Load() }

// OccupyHashWorkers returns when all workers for password hashes wait for release. Tests use it to
// keep logins waiting. waiting returns the number of logins that have queued since.
func (s *Service) OccupyHashWorkers(release <-chan struct{}) (waiting func() int) {
	q := &s.hashes
	busy := make(chan struct{})
	for range q.max {
		q.add(&check{
			all: new(failure), named: new(failure), gone: new(atomic.Bool), there: func() bool { return true },
			run: func() { busy <- struct{}{}; <-release },
		})
		<-busy
	}
	return func() int {
		q.mu.Lock()
		defer q.mu.Unlock()
		return len(q.fresh)
	}
}

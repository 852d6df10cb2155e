package link

import (
	"context"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"peregrine/cluster/internal/detector"
	"peregrine/cluster/internal/dial"
	"peregrine/cluster/internal/relay"
	"peregrine/internal/delivery"
	"peregrine/loop"
)

// Config connects a Registry with a server.
type Config struct {
	Hub *delivery.Hub
	Log delivery.Log
	// Account returns the account with that name, nil if the server does not know it.
	Account func(name string) *delivery.Account
	// Fetch asks the resolver for an account that no client has used yet. It may wait, and it may be nil.
	Fetch func(name string)
	// Accounts returns all accounts.
	Accounts func() []*delivery.Account
	// System returns the name of the system account. It may be nil.
	System func() string
	// CheckPassword compares the password of a route or gateway with the configured one, which may be a hash. It
	// does not wait. It calls done once, on any goroutine, unless the connection ends first.
	CheckPassword func(c *loop.Conn, peer netip.AddrPort, configured, given string, done func(ok bool))
	// AwaitRetained calls done, on any goroutine, when the retained messages that the account's MQTT clients have published so
	// far are stored. It may be nil.
	AwaitRetained func(account string, done func())
	// Rerouted is called when a route has replaced one that may have lost messages. It must not block, and may be nil.
	Rerouted func(carries func(account string) bool)
	// RouteRestored is like Rerouted, but is called as soon as the new route is ready.
	RouteRestored func(carries func(account string) bool)
	// MaxControlLine bounds the lines of other servers, see codec.LinkParser.
	MaxControlLine int32
	// WriteDeadline is how long output may wait for a link.
	WriteDeadline time.Duration
}

// Registry has all links of a server, of all kinds.
type Registry struct {
	Config   Config                  // complete before the first link
	rechecks func() []*recheckQueues // by loop; the loops do not exist yet at Set
	pulls    func() []forwardedPulls // by loop
	Dialer   *dial.Dialer
	Detector *detector.Detector
	router   func() *relay.Router

	byInquiryKey  sync.Map     // of *Link, see OfferInquiries
	bySource      sync.Map     // of *Link, see AnnounceSource
	unanswered    sync.Map     // from *Link to survey.PeerNetwork, see checks.setFault
	gatewayLostAt atomic.Int64 // loop time; 0: never

	mu       sync.Mutex // guards the next three
	all      map[*Link]struct{}
	past     Traffic // of links that have ended
	watchers []MemberWatcher

	fencing   sync.Mutex // guards lastFence, and keeps the fences of each link in their order
	lastFence uint64

	routes   atomic.Pointer[Cluster]      // nil: none
	lanes    atomic.Pointer[Lanes]        // nil: none
	gateways atomic.Pointer[Supercluster] // nil: none
	bundles  atomic.Pointer[[]*Bundle]    // those that have started; written under mu

	shareClusterInterest atomic.Bool         // routes add their remote interest to the interest tables; leaf nodes and gateways need that
	stale, slow          [types]atomic.Int64 // links that did not answer, or did not take their output in time
}

// NewRegistry returns a registry without a link. Set completes the registry.
func NewRegistry() *Registry {
	s := &Registry{all: make(map[*Link]struct{}), Dialer: dial.New()}
	s.Detector = s.newDetector()
	return s
}

// Set connects the registry with its server. It must be called before the first link opens.
func (s *Registry) Set(c Config) {
	s.Config = c
	s.router = sync.OnceValue(s.newRouter)
	s.pulls = sync.OnceValue(func() []forwardedPulls { return make([]forwardedPulls, len(c.Hub.Dispatchers())) })
	s.rechecks = sync.OnceValue(func() (all []*recheckQueues) {
		for _, d := range c.Hub.Dispatchers() {
			all = append(all, &recheckQueues{registry: s, loop: d.Loop})
		}
		return all
	})
}

// SystemAccount returns the name of the system account, or "".
func (s *Registry) SystemAccount() string {
	if s.Config.System == nil {
		return ""
	}
	return s.Config.System()
}

// FetchAccount makes Config.Account know the account that a link is to carry, if the resolver has it. It may wait.
func (s *Registry) FetchAccount(name string) {
	if name != "" && s.Config.Fetch != nil && s.Config.Account(name) == nil {
		s.Config.Fetch(name)
	}
}

// NewInterestTable makes the interest table of a new account, for delivery.HubConfig.
func (s *Registry) NewInterestTable(acc *delivery.Account) delivery.Ledger {
	table := newInterestTable(s, acc)
	s.mu.Lock()
	defer s.mu.Unlock()
	for l := range s.all {
		if l.OnAccountSync == nil && l.dialect.Carries(l, acc.Name) {
			table.add(l)
		}
	}
	return table
}

// AccountAdded is called when the server knows a new account, or an old one again.
func (s *Registry) AccountAdded(acc *delivery.Account) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for l := range s.all {
		l.Dispatcher.Loop.Post(func() { l.accountAdded(acc) })
	}
}

// StreamsChanged is called when an account has other stream imports.
func (s *Registry) StreamsChanged(acc *delivery.Account) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for l := range s.all {
		l.dialect.StreamsChanged(l, acc)
	}
}

// add makes a link known to accounts that are created later.
func (s *Registry) add(l *Link) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.all[l] = struct{}{}
}

// remove removes a link from the registry and from the audience of each interest table.
func (s *Registry) remove(l *Link) {
	s.mu.Lock()
	_, known := s.all[l]
	if known {
		s.past.add(l)
		delete(s.all, l)
	}
	s.mu.Unlock()
	if known {
		for _, acc := range s.Config.Accounts() {
			TableOf(acc).remove(l)
		}
	}
}

// Slow returns how often links of a type did not take their output in time.
func (s *Registry) Slow(t Type) int64 { return s.slow[t].Load() }

// Stale returns how many links of a type were closed because the other server did not answer.
func (s *Registry) Stale(t Type) int64 { return s.stale[t].Load() }

// Limits returns the limits of a link. The backlog slows down clients that publish to it, but closes no
// link.
func (s *Registry) Limits(deadline time.Duration, retry bool) *loop.Limits {
	return &loop.Limits{
		StallSoft: linkStallSoft, StallHard: linkStallHard, WriteDeadline: deadline, RetryWrites: retry, NeverStalled: true,
	}
}

// The backlog of a link, in bytes, from which its publishers are slowed down, see loop.Limits.
const (
	linkStallSoft = 8 << 20
	linkStallHard = 64 << 20
)

// SetResolver replaces the function that finds the IP addresses of a host name. It must be called before the first attempt to connect.
func (s *Registry) SetResolver(lookupHost func(ctx context.Context, host string) ([]string, error)) {
	s.Dialer.LookupHost = lookupHost
}

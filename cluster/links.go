package cluster

import (
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"peregrine/account"
	"peregrine/delivery"
	"peregrine/loop"
)

// Config connects Links with a server.
type Config struct {
	Hub *delivery.Hub
	Log delivery.Log
	// Account returns the account with that name, nil if the server does not know it.
	Account func(name string) *delivery.Account
	// Accounts returns all accounts.
	Accounts func() []*delivery.Account
	// CheckPassword compares the password of a route or gateway with the configured one, which may be a hash. It
	// does not wait. It calls done once, on any goroutine, unless the connection ends first.
	CheckPassword func(c *loop.Conn, peer netip.AddrPort, configured, given string, done func(ok bool))
	// MaxControlLine bounds the lines of other servers, see codec.LinkParser.
	MaxControlLine int32
	// WriteDeadline is how long output may wait for a link.
	WriteDeadline time.Duration
}

// Links are the connections of a server to others. There is one Links for all dialects.
type Links struct {
	c      Config               // complete before the first link
	notes  func() []*noteQueues // by loop; the loops do not exist yet at Set
	dialer *dialer

	mu   sync.Mutex // guards the next two
	all  map[*Link]struct{}
	past Traffic // of links that have ended

	routes    atomic.Pointer[Routes]    // nil: none
	leafNodes atomic.Pointer[LeafNodes] // nil: none
	gateways  atomic.Pointer[Gateways]  // nil: none

	passOn      atomic.Bool         // routes tell the ledgers about interest behind them; leaf nodes and gateways need that
	stale, slow [types]atomic.Int64 // links that did not answer, or did not take their output in time
}

// New returns Links without a connection. Set completes it.
func New() *Links { return &Links{all: make(map[*Link]struct{}), dialer: newDialer()} }

// Set gives Links its server. It must be called before the first link opens.
func (s *Links) Set(c Config) {
	s.c = c
	s.notes = sync.OnceValue(func() (all []*noteQueues) {
		for _, d := range c.Hub.Dispatchers() {
			all = append(all, &noteQueues{links: s, loop: d.Loop})
		}
		return all
	})
}

// NewLedger makes the ledger of a new account, for delivery.HubConfig.
func (s *Links) NewLedger(acc *delivery.Account) delivery.Ledger {
	g := newLedger(s, acc)
	s.mu.Lock()
	defer s.mu.Unlock()
	for l := range s.all {
		if l.around == nil && l.dialect.Carries(l, acc.Name) {
			g.add(l)
		}
	}
	return g
}

// Learned is called when the server knows a new account, or an old one again.
func (s *Links) Learned(acc *delivery.Account) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for l := range s.all {
		l.Dispatcher.Loop.Post(func() { l.meet(acc) })
	}
}

// add makes a link known to accounts that are created later.
func (s *Links) add(l *Link) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.all[l] = struct{}{}
}

// remove makes all ledgers forget a link.
func (s *Links) remove(l *Link) {
	s.mu.Lock()
	_, known := s.all[l]
	if known {
		s.past.add(l)
		delete(s.all, l)
	}
	s.mu.Unlock()
	if known {
		for _, acc := range s.c.Accounts() {
			ledgerOf(acc).remove(l)
		}
	}
}

// Type is a type of links.
type Type = account.LinkKind

// All types.
const (
	TypeRoute    = account.Routes
	TypeGateway  = account.Gateways
	TypeLeafNode = account.LeafNodes
	types        = account.LinkKinds
)

// Slow returns how often links of a type did not take their output in time.
func (s *Links) Slow(t Type) int64 { return s.slow[t].Load() }

// Stale returns how many links of a type were closed because the other server did not answer.
func (s *Links) Stale(t Type) int64 { return s.stale[t].Load() }

// limits returns the limits of a link. The backlog slows down clients that publish to it, but closes no
// link.
func (s *Links) limits(deadline time.Duration, retry bool) *loop.Limits {
	return &loop.Limits{
		StallSoft: linkStallSoft, StallHard: linkStallHard, WriteDeadline: deadline, RetryWrites: retry, NeverStalled: true,
	}
}

// The backlog of a link, in bytes, from which its publishers are slowed down, see loop.Limits.
const (
	linkStallSoft = 8 << 20
	linkStallHard = 64 << 20
)

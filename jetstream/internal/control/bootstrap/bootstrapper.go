package bootstrap

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"peregrine/internal/seams/peers"
	"peregrine/raft"
)

// A Statement is what a server says about its cluster.
type Statement struct {
	Name          string           `json:"name"`
	Cluster       peers.ClusterID  `json:"cluster,omitempty"`
	InitialVoters []peers.ServerID `json:"founders,omitempty"`
	Standing      peers.Standing   `json:"standing,omitempty"` // of the server itself; set only with a cluster

	// An earlier release sets these only without a cluster.
	Site     string `json:"site,omitempty"`     // the name in the server's cluster block
	Expected int    `json:"expected,omitempty"` // the servers with JetStream in that site
	Leaf     bool   `json:"leaf,omitempty"`     // it extends a hub's domain, or waits for a hub's answer

	// The rest is set only without a cluster.
	Ready    bool            `json:"ready,omitempty"`    // the server could start an attempt
	Attempt  peers.ClusterID `json:"attempt,omitempty"`  // its own open attempt
	Promised peers.ClusterID `json:"promised,omitempty"` // the attempt of its promise
}

// Valid reports whether a peer may make the statement.
func (s *Statement) Valid() bool {
	return s.Name != "" && (s.Cluster == 0 || validVoters(s.InitialVoters))
}

// Options connect a Bootstrapper with its server. The functions run on the owner of the Bootstrapper.
type Options struct {
	Identity Identity
	Name     string
	Random   func() uint64
	Site     string // the name in the server's cluster block
	// CountServers, Gateways and Leaf are those of peers.Cluster.
	CountServers func() peers.ServerCount
	Gateways     func() []peers.Gateway
	Leaf         func() bool
	// Store runs File.Update elsewhere, and then done on the owner.
	Store func(change func(*Identity), done func(Identity, error))
	// Changed reports that all peers need Bootstrapper.Statement again.
	Changed func()
	// Joined reports that the server has a cluster now. It is not called for the cluster in Identity.
	Joined func(Identity)
	Logf   func(format string, args ...any)
}

// A Bootstrapper finds the cluster of a server. One goroutine owns it.
type Bootstrapper struct {
	options Options
	id      Identity
	heard   map[peers.ServerID]Statement // of connected peers
	now     time.Duration

	startedAt time.Duration
	standing  peers.Standing
	waiting   string // what a server without a cluster waits for, or ""

	expected   int // the servers with JetStream in this site
	leaf       bool
	ready      bool
	completeAt time.Duration // the last time at which the server began to hear all others
	complete   bool
	attempt    peers.ClusterID
	attemptAt  time.Duration
	loggedAt   time.Duration

	change  func(*Identity) // must be stored before anything else happens
	storing bool
	retryAt time.Duration
}

const (
	stragglerTimeout = 2 * time.Second // for servers that are still connecting
	attemptTime      = time.Second     // for all promises; a majority of them may take three times as long
	// gatewayTimeout lets other clusters dial this one, and their servers appear behind a server without JetStream.
	gatewayTimeout = 4 * time.Second
	logInterval    = 10 * time.Second
)

// New returns the bootstrapper of a server.
func New(o Options, now time.Duration) *Bootstrapper {
	return &Bootstrapper{options: o, id: o.Identity, leaf: o.Leaf != nil && o.Leaf(), heard: map[peers.ServerID]Statement{},
		standing: peers.StandingStarting, now: now, startedAt: now, loggedAt: now + stragglerTimeout - logInterval}
}

// Statement returns what the server says to its peers.
func (b *Bootstrapper) Statement() Statement {
	if b.id.Cluster != 0 {
		return Statement{Name: b.options.Name, Cluster: b.id.Cluster, InitialVoters: b.id.InitialVoters, Standing: b.standing,
			Site: b.options.Site, Expected: b.expected, Leaf: b.leaf}
	}
	return Statement{Name: b.options.Name, Site: b.options.Site, Expected: b.expected, Leaf: b.leaf, Ready: b.ready, Attempt: b.attempt,
		Promised: b.id.Promise.Attempt}
}

// Hear takes a valid statement of a peer. Statements of one peer must come in order. Step must follow.
func (b *Bootstrapper) Hear(from peers.ServerID, s Statement) { b.heard[from] = s }

// Closed reports that the connection to a peer has ended.
func (b *Bootstrapper) Closed(peer peers.ServerID) { delete(b.heard, peer) }

// Step does what is due. Until the server has a cluster, Step must run several times a second. now is the time of a
// monotonic clock.
func (b *Bootstrapper) Step(now time.Duration) {
	b.now = now
	if b.id.Cluster != 0 {
		return
	}
	if b.change == nil {
		before := b.Statement()
		b.decide(slices.Sorted(maps.Keys(b.heard)))
		if before.Ready != b.ready || before.Attempt != b.attempt || before.Expected != b.expected || before.Leaf != b.leaf {
			b.options.Changed()
		}
	}
	if b.change != nil && !b.storing && now >= b.retryAt {
		b.storing = true
		b.options.Store(b.change, b.stored)
	}
}

// stored ends a write. A failed write may be durable, so the same change is repeated until it succeeds.
func (b *Bootstrapper) stored(id Identity, err error) {
	b.storing = false
	if err != nil {
		b.waiting = fmt.Sprintf("cannot join a cluster: %v", err)
		b.options.Logf("JetStream %s", b.waiting)
		b.retryAt = b.now + time.Second
		return
	}
	b.id = id
	b.change = nil
	b.options.Changed()
	if id.Cluster != 0 {
		b.options.Joined(id)
	}
	b.Step(b.now)
}

func (b *Bootstrapper) decide(others []peers.ServerID) {
	var member string // a server whose cluster may still have its state elsewhere
	for _, peer := range others {
		if s := b.heard[peer]; b.invites(s) {
			b.join(s.Cluster, s.InitialVoters)
			return
		} else if s.Cluster != 0 && !s.Leaf {
			member = s.Name
		}
	}
	others = slices.DeleteFunc(others, func(peer peers.ServerID) bool { return b.heard[peer].Cluster != 0 })
	all := b.count(others, member)
	if b.id.Promise.Attempt != 0 {
		b.reviewPromise(others)
		return
	}
	if all[b.options.Site] == nil || member != "" {
		b.attempt = 0
		return
	}
	for _, peer := range others {
		if s := b.heard[peer]; s.Attempt != 0 && (b.attempt == 0 || peer < b.id.Server) {
			b.attempt = 0
			b.change = func(id *Identity) { id.Promise = Promise{s.Attempt, peer, s.Name} }
			return
		}
	}
	lowerIsReady := func(peer peers.ServerID) bool { return peer < b.id.Server && b.heard[peer].Ready }
	switch {
	case b.attempt != 0:
		b.reviewAttempt(all)
	case b.ready && !slices.ContainsFunc(others, lowerIsReady):
		b.attempt = peers.ClusterID(b.options.Random() | 1)
		b.attemptAt = b.now
	}
}

// expect reads how many servers the own site has.
func (b *Bootstrapper) expect() peers.ServerCount {
	c := b.options.CountServers()
	b.expected = max(2, max(c.Configured+c.Unlisted, c.Routed)-c.WithoutJetStream)
	if c.Alone || (c.OnlyItself && b.options.Gateways != nil) {
		b.expected = 1
	}
	b.leaf = b.options.Leaf != nil && b.options.Leaf()
	return c
}

// count decides whether the server is ready, and returns the sites. member names a peer that has a cluster, or is empty.
func (b *Bootstrapper) count(others []peers.ServerID, member string) sites {
	c := b.expect()
	all, sure := b.survey(others)
	takesPart := all[b.options.Site] != nil
	uncounted := func(peer peers.ServerID) bool { return b.heard[peer].Expected == 0 }
	complete := takesPart && member == "" && c.Routed > 0 && all.complete() && !slices.ContainsFunc(others, uncounted)
	if complete && !b.complete {
		b.completeAt = b.now
	}
	b.complete = complete
	b.ready = complete && b.id.Promise.Attempt == 0 && (sure || b.now-b.completeAt >= gatewayTimeout)
	switch p := b.id.Promise; {
	case p.Attempt != 0:
		b.waiting = fmt.Sprintf("waits for server %q, which has begun to found the cluster", p.Name)
	case !takesPart:
		b.waiting = "waits for the hub whose domain it extends. With extension_hint: no_extend, it would not wait"
	case member != "":
		b.waiting = fmt.Sprintf("waits for a server that has the state of the cluster, because %q is a member without state. "+
			"Start all servers. If none of them has any state, they begin again", member)
	case !complete:
		b.waiting = "waits for other servers: " + all.attendance() + ". A new cluster needs all, because an absent server may have its " +
			"streams. Start them, or remove those that do not exist from the routes and gateways of all servers"
	default:
		b.waiting = ""
	}
	if b.waiting != "" && b.now-b.loggedAt >= logInterval {
		b.loggedAt = b.now
		b.options.Logf("JetStream %s", b.waiting)
	}
	return all
}

// reviewPromise ends a promise whose attempt cannot succeed any more.
func (b *Bootstrapper) reviewPromise(others []peers.ServerID) {
	p := b.id.Promise
	for _, peer := range others {
		if s := b.heard[peer]; (peer == p.Initiator && s.Attempt != p.Attempt) || (peer != p.Initiator && s.Name == p.Name) {
			b.change = func(id *Identity) { id.Promise = Promise{} }
		}
	}
}

func (b *Bootstrapper) reviewAttempt(all sites) {
	initialVoters, servers := []peers.ServerID{b.id.Server}, all.servers()
	for _, peer := range servers {
		if b.heard[peer].Promised == b.attempt {
			initialVoters = append(initialVoters, peer)
		}
	}
	promised := func(id peers.ServerID) bool { return slices.Contains(initialVoters, id) }
	switch age := b.now - b.attemptAt; {
	case all.quorum(promised) && (len(initialVoters) == len(servers) || age >= attemptTime):
		b.join(b.attempt, initialVoters[:min(len(initialVoters), raft.VotersMax)])
	case age >= 3*attemptTime:
		b.attempt = 0
	}
}

func (b *Bootstrapper) join(cluster peers.ClusterID, initialVoters []peers.ServerID) {
	b.change = func(id *Identity) {
		id.Cluster = cluster
		id.InitialVoters = initialVoters
		id.Promise = Promise{}
		id.Outside = false
	}
}

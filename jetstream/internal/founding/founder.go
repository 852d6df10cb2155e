package founding

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"peregrine/internal/parts/peers"
	"peregrine/raft"
)

// A Statement is what a server says about its cluster.
type Statement struct {
	Name     string           `json:"name"`
	Cluster  peers.ClusterID  `json:"cluster,omitempty"`
	Founders []peers.ServerID `json:"founders,omitempty"`
	Standing peers.Standing   `json:"standing,omitempty"` // of the server itself; set only with a cluster

	// An earlier release sets these only without a cluster.
	Site     string `json:"site,omitempty"`     // the name in the server's cluster block
	Expected int    `json:"expected,omitempty"` // the servers with JetStream in that site
	Leaf     bool   `json:"leaf,omitempty"`     // see peers.Cluster.Leaf

	// The rest is set only without a cluster.
	Ready    bool            `json:"ready,omitempty"`    // the server could start an attempt
	Attempt  peers.ClusterID `json:"attempt,omitempty"`  // its own open attempt
	Promised peers.ClusterID `json:"promised,omitempty"` // the attempt of its promise
}

// Valid reports whether a peer may make the statement.
func (s *Statement) Valid() bool {
	return s.Name != "" && (s.Cluster == 0 || validFounders(s.Founders))
}

// Options connect a Founder with its server. The functions run on the owner of the Founder.
type Options struct {
	Identity Identity
	Name     string
	Random   func() uint64
	Site     string // see Statement
	// Census, Gateways and Leaf are those of peers.Cluster.
	Census   func() peers.Census
	Gateways func() []peers.Gateway
	Leaf     func() bool
	// Store runs File.Update elsewhere, and then done on the owner.
	Store func(change func(*Identity), done func(Identity, error))
	// Changed reports that all peers need Founder.Statement again.
	Changed func()
	// Joined reports that the server has a cluster now. It is not called for the cluster in Identity.
	Joined func(Identity)
	Logf   func(format string, args ...any)
}

// A Founder finds the cluster of a server. One goroutine owns it.
type Founder struct {
	options Options
	id      Identity
	heard   map[peers.ServerID]Statement // of connected peers
	now     time.Duration

	startedAt time.Duration
	standing  peers.Standing
	waiting   string // see Waiting

	expected   int // see Statement
	leaf       bool
	ready      bool
	majority   bool // the server hears a majority since majorityAt
	majorityAt time.Duration
	attempt    peers.ClusterID
	attemptAt  time.Duration
	loggedAt   time.Duration

	change  func(*Identity) // must be stored before anything else happens
	storing bool
	retryAt time.Duration
}

const (
	patience    = 2 * time.Second // for servers beyond the majority, which would otherwise have to copy the meta state
	attemptTime = time.Second     // for all promises; a majority of them may take three times as long
	// gatewayPatience lets other clusters dial this one, and their servers appear behind a server without JetStream.
	gatewayPatience = 4 * time.Second
	logInterval     = 10 * time.Second
)

// NewFounder returns the founder of a server.
func NewFounder(o Options, now time.Duration) *Founder {
	return &Founder{options: o, id: o.Identity, leaf: o.Leaf != nil && o.Leaf(), heard: map[peers.ServerID]Statement{},
		standing: peers.StandingStarting, now: now, startedAt: now, loggedAt: now + patience - logInterval}
}

// Statement returns what the server says to its peers.
func (f *Founder) Statement() Statement {
	if f.id.Cluster != 0 {
		return Statement{Name: f.options.Name, Cluster: f.id.Cluster, Founders: f.id.Founders, Standing: f.standing,
			Site: f.options.Site, Expected: f.expected, Leaf: f.leaf}
	}
	return Statement{Name: f.options.Name, Site: f.options.Site, Expected: f.expected, Leaf: f.leaf, Ready: f.ready, Attempt: f.attempt, Promised: f.id.Promise.Attempt}
}

// Hear takes a valid statement of a peer. Statements of one peer must come in order. Step must follow.
func (f *Founder) Hear(from peers.ServerID, s Statement) { f.heard[from] = s }

// Closed reports that the connection to a peer has ended.
func (f *Founder) Closed(peer peers.ServerID) { delete(f.heard, peer) }

// Step does what is due. Until the server has a cluster, Step must run several times a second. now is the time of a
// monotonic clock.
func (f *Founder) Step(now time.Duration) {
	f.now = now
	if f.id.Cluster != 0 {
		return
	}
	if f.change == nil {
		before := f.Statement()
		f.decide(slices.Sorted(maps.Keys(f.heard)))
		if before.Ready != f.ready || before.Attempt != f.attempt || before.Expected != f.expected || before.Leaf != f.leaf {
			f.options.Changed()
		}
	}
	if f.change != nil && !f.storing && now >= f.retryAt {
		f.storing = true
		f.options.Store(f.change, f.stored)
	}
}

// stored ends a write. A failed write may be durable, so the same change is repeated until it succeeds.
func (f *Founder) stored(id Identity, err error) {
	if f.storing = false; err != nil {
		f.waiting = fmt.Sprintf("cannot join a cluster: %v", err)
		f.options.Logf("JetStream %s", f.waiting)
		f.retryAt = f.now + time.Second
		return
	}
	f.id, f.change = id, nil
	f.options.Changed()
	if id.Cluster != 0 {
		f.options.Joined(id)
	}
	f.Step(f.now)
}

func (f *Founder) decide(others []peers.ServerID) {
	var member string // a server whose cluster may still have its state elsewhere
	for _, peer := range others {
		if s := f.heard[peer]; f.invites(s) {
			f.join(s.Cluster, s.Founders)
			return
		} else if s.Cluster != 0 && !s.Leaf {
			member = s.Name
		}
	}
	others = slices.DeleteFunc(others, func(peer peers.ServerID) bool { return f.heard[peer].Cluster != 0 })
	all := f.count(others, member)
	if f.id.Promise.Attempt != 0 {
		f.reviewPromise(others)
		return
	}
	if all[f.options.Site] == nil || member != "" {
		f.attempt = 0
		return
	}
	for _, peer := range others {
		if s := f.heard[peer]; s.Attempt != 0 && (f.attempt == 0 || peer < f.id.Server) {
			f.attempt = 0
			f.change = func(id *Identity) { id.Promise = Promise{s.Attempt, peer, s.Name} }
			return
		}
	}
	lowerIsReady := func(peer peers.ServerID) bool { return peer < f.id.Server && f.heard[peer].Ready }
	switch {
	case f.attempt != 0:
		f.reviewAttempt(all)
	case f.ready && !slices.ContainsFunc(others, lowerIsReady):
		f.attempt, f.attemptAt = peers.ClusterID(f.options.Random()|1), f.now
	}
}

// expect reads how many servers the own site has.
func (f *Founder) expect() peers.Census {
	c := f.options.Census()
	if f.expected = max(2, max(c.Configured+c.Unlisted, c.Routed)-c.WithoutJetStream); c.Alone {
		f.expected = 1
	}
	f.leaf = f.options.Leaf != nil && f.options.Leaf()
	return c
}

// count decides whether the server is ready, and returns the sites. member names a peer that has a cluster, or is empty.
func (f *Founder) count(others []peers.ServerID, member string) sites {
	c := f.expect()
	all, sure := f.survey(others)
	founds := all[f.options.Site] != nil
	majority := founds && member == "" && c.Routed > 0 && all.quorum(func(peers.ServerID) bool { return true })
	if majority && !f.majority {
		f.majorityAt = f.now
	}
	wait := patience
	if !sure {
		wait = gatewayPatience
	} else if all.complete() {
		wait = 0
	}
	f.majority = majority
	f.ready = majority && f.id.Promise.Attempt == 0 && f.now-f.majorityAt >= wait && (all.complete() || !f.returning())
	switch p := f.id.Promise; {
	case p.Attempt != 0:
		f.waiting = fmt.Sprintf("waits for server %q, which has begun to found the cluster", p.Name)
	case !founds:
		f.waiting = "waits for the hub whose domain it extends. With extension_hint: no_extend, it would not wait"
	case member != "":
		f.waiting = fmt.Sprintf("waits for a server that has the state of the cluster, because %q is a member without state. "+
			"Start all servers. If none of them has any state, they begin again", member)
	case !majority:
		f.waiting = "waits for other servers: " + all.lack()
	default:
		f.waiting = ""
	}
	if f.waiting != "" && f.now-f.loggedAt >= logInterval {
		f.loggedAt = f.now
		f.options.Logf("JetStream %s", f.waiting)
	}
	return all
}

// reviewPromise ends a promise whose attempt cannot succeed any more.
func (f *Founder) reviewPromise(others []peers.ServerID) {
	p := f.id.Promise
	for _, peer := range others {
		if s := f.heard[peer]; peer == p.Founder && s.Attempt != p.Attempt || peer != p.Founder && s.Name == p.Name {
			f.change = func(id *Identity) { id.Promise = Promise{} }
		}
	}
}

func (f *Founder) reviewAttempt(all sites) {
	founders, servers := []peers.ServerID{f.id.Server}, all.servers()
	for _, peer := range servers {
		if f.heard[peer].Promised == f.attempt {
			founders = append(founders, peer)
		}
	}
	promised := func(id peers.ServerID) bool { return slices.Contains(founders, id) }
	switch age := f.now - f.attemptAt; {
	case all.quorum(promised) && (len(founders) == len(servers) || age >= attemptTime):
		f.join(f.attempt, founders[:min(len(founders), raft.VotersMax)])
	case age >= 3*attemptTime:
		f.attempt = 0
	}
}

func (f *Founder) join(cluster peers.ClusterID, founders []peers.ServerID) {
	f.change = func(id *Identity) {
		id.Cluster, id.Founders, id.Promise, id.Outside = cluster, founders, Promise{}, false
	}
}

package server

import (
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"peregrine/cluster"
	"peregrine/internal/seams/peers"
)

// The values of LeafNodeOptions.ExtensionHint.
const (
	willExtend = "will_extend"
	noExtend   = "no_extend"
)

// extension decides whether this server shares one JetStream with its hubs and leaf nodes. It implements peers.Extender.
//
// A server without routes and gateways starts as a single server, unless its directory belongs to a cluster. It restarts its
// JetStream as a member when a link is extended. That cannot be undone, so a server with streams needs the hint will_extend.
type extension struct {
	srv     *Server
	member  atomic.Bool   // a server without routes and gateways runs as a member
	hosts   atomic.Bool   // it has become one for a leaf node of its own
	cluster atomic.Uint64 // peers.ClusterID

	// switching is held while JetStream stops or starts in a running server.
	switching sync.Mutex
	hubWatch  sync.Once // starts watchHubs

	mu      sync.Mutex      // guards answers
	answers map[string]bool // by remote: the hub has accepted
}

// remotes returns the remotes that may extend the JetStream of their hubs.
func (e *extension) remotes() []string {
	o := e.srv.options()
	if l := o.LeafNode; o.JetStream != nil && l != nil && l.ExtensionHint != noExtend && len(l.PlainStreams) == 0 {
		return e.srv.links.Extensions(l.Remotes)
	}
	return nil
}

// hint returns the extension_hint.
func (o *Options) hint() string {
	if o.LeafNode == nil {
		return ""
	}
	return o.LeafNode.ExtensionHint
}

// replicating reports whether JetStream runs as a member of a cluster, or would after its start.
func (e *extension) replicating() bool { return e.srv.options().replicates() || e.member.Load() }

// mayRejoin reports whether a server without routes and gateways may open the directory of a member.
func (e *extension) mayRejoin() bool {
	l := e.srv.options().LeafNode
	return (l != nil && l.Port != 0) || len(e.remotes()) > 0
}

// leaf implements peers.Cluster.Leaf. A server that is a member only to wait for its hubs must found no cluster, even
// when they have declined.
func (e *extension) leaf() bool {
	return e.hopes() || (e.Cluster() == 0 && !e.hosts.Load() && !e.srv.options().replicates())
}

// hopes reports whether a hub has accepted, or has not answered yet.
func (e *extension) hopes() bool {
	remotes := e.remotes()
	e.mu.Lock()
	defer e.mu.Unlock()
	return slices.ContainsFunc(remotes, func(remote string) bool {
		accepted, answered := e.answers[remote]
		return accepted || !answered
	})
}

// Cluster implements peers.Extender.
func (e *extension) Cluster() peers.ClusterID { return peers.ClusterID(e.cluster.Load()) }

// joined runs when this server knows its cluster.
func (e *extension) joined(id peers.ClusterID) {
	e.cluster.Store(uint64(id))
	if n := e.srv.leafNodes.Load(); n != nil {
		n.RenewSharing()
	}
}

// Offer implements peers.Extender. Without a hint, a single server offers only a domain with a name.
func (e *extension) Offer() *peers.Offer {
	e.switching.Lock()
	defer e.switching.Unlock()
	o := e.srv.options()
	switch {
	case len(e.remotes()) == 0:
		return nil
	case e.replicating():
	case o.hint() != willExtend && (o.domain() == "" || !e.withoutStreams()):
		return nil
	case e.usesMemory():
		e.srv.log.Warnf("JetStream is not extended: %v, and then restart this server", peers.ErrMemoryStreams)
		return nil
	}
	return &peers.Offer{Cluster: e.Cluster()}
}

// Accept implements peers.Extender.
func (e *extension) Accept(offer peers.Offer) error {
	<-e.srv.prepared
	e.switching.Lock()
	defer e.switching.Unlock()
	o := e.srv.options()
	switch own := e.Cluster(); {
	case len(o.LeafNode.PlainStreams) > 0:
		return errors.New("the hub has an empty domain in default_js_domain")
	case offer.Cluster != 0 && offer.Cluster != own && (own != 0 || !e.replicating()):
		return errors.New(
			"the leaf node belongs to another JetStream cluster, and clusters never merge. Give it a domain of its own, or an empty store_dir")
	case e.replicating():
	case o.hint() == noExtend:
		return errors.New("the hub is a single server with extension_hint: no_extend. Give each server a domain of its own")
	case o.hint() != willExtend && !e.withoutStreams():
		return errors.New(
			"the hub is a single server with streams. Set extension_hint: will_extend on the hub, or give each server a domain of its own")
	}
	hosted := e.hosts.Swap(true)
	err := e.become(true)
	if errors.Is(err, peers.ErrMemoryStreams) {
		e.hosts.Store(hosted)
	}
	return err
}

// Answered implements peers.Extender.
func (e *extension) Answered(remote string, accepted bool) {
	e.mu.Lock()
	if e.answers == nil {
		e.answers = map[string]bool{}
	}
	e.answers[remote] = accepted
	e.mu.Unlock()
	if e.srv.options().replicates() {
		return
	}
	go func() {
		<-e.srv.prepared
		e.switching.Lock()
		defer e.switching.Unlock()
		if accepted || (e.Cluster() == 0 && !e.hopes() && !e.hosts.Load()) {
			if err := e.become(accepted); err != nil {
				e.srv.log.Errorf("JetStream is not extended: %v", err)
			}
		}
	}()
}

// awaitHub makes a new leaf node with the hint will_extend wait for its hub, so that it creates no streams of its own.
func (e *extension) awaitHub() error {
	if e.srv.options().hint() != willExtend || e.replicating() || len(e.remotes()) == 0 || !e.withoutStreams() {
		return nil
	}
	return e.become(true)
}

// become restarts JetStream as a member or as a single server. After an error, it runs as before if it can. The
// caller holds switching, or starts the server.
func (e *extension) become(member bool) error {
	s := e.srv
	switch {
	case e.member.Load() == member || s.options().replicates():
		return nil
	case s.leaving.Load():
		return peers.ErrLeaving
	case s.jetStream.Load() == nil:
		return errors.New("JetStream is not running")
	case member && e.usesMemory():
		return peers.ErrMemoryStreams
	}
	s.log.Noticef("JetStream restarts as %s", map[bool]string{true: "a member of an extended domain", false: "a single server"}[member])
	restart := func(member bool) error {
		s.stopJetStream()
		s.jetStream.Store(nil)
		e.member.Store(member)
		return s.startJetStream()
	}
	err := restart(member)
	if err != nil {
		if again := restart(!member); again != nil {
			return fmt.Errorf("%w; %w", err, again)
		}
	}
	if n := s.leafNodes.Load(); n != nil && !e.member.Load() {
		n.RenewSharing()
	}
	return err
}

// withoutStreams reports whether JetStream runs, and has no stream. It must not be called on a loop.
func (e *extension) withoutStreams() bool {
	j := e.srv.jetStream.Load()
	return j != nil && j.js.Totals().Streams == 0 && len(j.js.Stored()) == 0 && len(j.js.Troubles("", "", "")) == 0
}

// usesMemory reports whether a restart of JetStream would delete messages. It must not be called on a loop.
func (e *extension) usesMemory() bool {
	j := e.srv.jetStream.Load()
	return j != nil && j.js.Totals().Memory > 0
}

// migrationInterval is the time between two checks of the remotes with jetstream_cluster_migrate.
const migrationInterval = 100 * time.Millisecond

// watchHubs keeps the leaders of an account away from this server while a link to a hub is down, if the remote asks for
// that. It returns when the server stops.
func (e *extension) watchHubs() {
	s := e.srv
	ticker := time.NewTicker(migrationInterval)
	defer ticker.Stop()
	var avoided []string
	var told *jetStream
	for {
		select {
		case <-s.quit:
			return
		case <-ticker.C:
		}
		accounts := s.leafNodes.Load().Stranded()
		j := s.jetStream.Load()
		if j != nil && j.cluster != nil && (j != told || !slices.Equal(accounts, avoided)) {
			avoided = accounts
			told = j
			j.cluster.Avoid(accounts)
		}
	}
}

// startWatchingHubs starts watchHubs when the first remote needs it.
func (e *extension) startWatchingHubs() {
	s := e.srv
	if l := s.options().LeafNode; l != nil && s.leafNodes.Load() != nil &&
		slices.ContainsFunc(l.Remotes, func(r *cluster.LeafRemote) bool { return r.Migrate }) {
		e.hubWatch.Do(func() { s.hub.Go(e.watchHubs) })
	}
}

package server

import (
	"cmp"
	"errors"
	"fmt"
	"time"

	"peregrine/internal/seams/peers"
	"peregrine/jetstream"
)

const defaultBalancingDelay = 30 * time.Second

// replicates reports whether the server runs JetStream together with the servers behind its routes and gateways.
func (o *Options) replicates() bool { return o.JetStream != nil && (o.routed() || o.Gateway.used()) }

func (o *Options) routed() bool { return o.Cluster != nil && o.Cluster.Port != 0 }

// memberCluster returns the cluster of a member for placement. A server without one is a cluster of its own.
func (o *Options) memberCluster() string { return cmp.Or(o.ClusterName, o.ServerName) }

// checkMember returns an error if JetStream cannot form a cluster over the routes. hasHubs says whether a hub could be its peer.
// The texts are the reference's.
func (o *Options) checkMember(hasHubs bool) error {
	const prefix = "Can't start JetStream: JetStream cluster requires "
	switch {
	case o.JetStream == nil || !o.routed():
	case o.Cluster.Name == "" && !o.Gateway.used():
		return errors.New(prefix + "cluster name")
	case len(o.Cluster.Routes) == 0 && !hasHubs:
		return errors.New(prefix + "configured routes or solicited leafnode for the system account")
	}
	return nil
}

// joinCluster prepares the connections to the JetStream of the other servers, if this server replicates.
func (j *jetStream) joinCluster() error {
	s := j.srv
	o := j.srv.options()
	j.closeLanes = func() {}
	if !s.extension.replicating() {
		return nil
	}
	if err := o.checkMember(len(s.extension.remotes()) > 0); err != nil {
		return err
	}
	j.cluster, j.closeLanes = s.links.Peers(s.group, peers.Site{
		Cluster: o.memberCluster(), Domain: o.domain(), Routes: o.routed(), Gateways: o.Gateway.used(), Joined: s.extension.joined,
	})
	j.cluster.Leaf = s.extension.leaf
	j.cluster.Restart = func() { go j.restart() }
	j.cluster.SystemAccount = o.Directory.System()
	j.cluster.Tags = func() []string { return s.options().Tags }
	if !o.NoLeaderBalancing {
		j.cluster.BalanceDelay = cmp.Or(max(o.LeaderBalancingDelay, 0), defaultBalancingDelay)
	}
	if s.tokens != nil {
		j.cluster.LoadAccount = j.loadAccount
	}
	return nil
}

// open opens JetStream as a member or as a single server.
func (j *jetStream) open(settings jetstream.Options) (err error) {
	s := j.srv
	if err := j.joinCluster(); err != nil {
		return err
	}
	if j.cluster != nil {
		settings.ClusterName = s.options().memberCluster()
	}
	if j.js, err = jetstream.Open(settings, j, s.log); err == nil {
		j.watchWrites()
		return nil
	}
	if errors.Is(err, peers.ErrMember) && j.cluster == nil && s.extension.mayRejoin() { // an earlier run has extended a domain
		s.extension.member.Store(true)
		return j.open(settings)
	}
	j.closeLanes()
	return fmt.Errorf("Can't start JetStream: %w", err) //nolint:staticcheck // the text is the reference's
}

// restart implements peers.Cluster.Restart. The closed JetStream stays in its place until the new one is open, so that
// health checks go on failing with its reason.
func (j *jetStream) restart() {
	s := j.srv
	<-s.prepared
	s.extension.switching.Lock()
	defer s.extension.switching.Unlock()
	if s.leaving.Load() || s.jetStream.Load() != j {
		return
	}
	s.stopJetStream()
	j.Room()
	if err := s.startJetStream(); err != nil {
		s.log.Errorf("JetStream has not restarted; remove the cause, and restart the server: %v", err)
	}
}

// lookupState is a value of jetStream.loading. An account that was found has none.
type lookupState struct {
	open   bool // the resolver has not answered yet
	failed bool // the last answer was an error
}

// loadAccount asks the resolver for an account, unless such a question is open.
func (j *jetStream) loadAccount(name string) {
	_, known := j.loading.LoadOrStore(name, lookupState{open: true})
	if known && !j.loading.CompareAndSwap(name, lookupState{failed: true}, lookupState{open: true, failed: true}) {
		return
	}
	go func() {
		if _, err := j.srv.tokens.Lookup(name); err != nil {
			j.srv.log.Warnf("JetStream account %q could not be resolved, its streams are not served: %v", name, err)
			j.loading.Store(name, lookupState{failed: true})
			return
		}
		j.loading.Delete(name)
	}()
}

// AccountUnknown reports whether the server lacks an account, and its resolver, if any, has failed to find it. Any goroutine may call it.
func (j *jetStream) AccountUnknown(name string) bool {
	value, _ := j.loading.Load(name)
	last, _ := value.(lookupState)
	return j.srv.accounts.find(name) == nil && (j.srv.tokens == nil || last.failed)
}

// drainPatience bounds the wait for the leaders to leave, in lame duck mode and at a stop.
const drainPatience = 2 * time.Second

// drainJetStream hands the leadership of all replicated streams to other servers.
func (s *Server) drainJetStream(stopping bool) {
	if j := s.jetStream.Load(); j != nil && j.cluster != nil && j.cluster.Drain != nil && !j.stopped.Load() {
		j.cluster.Drain(min(drainPatience, s.options().StopTimeout/2), stopping)
	}
}

// Cluster implements peers.Provider.
func (j *jetStream) Cluster() *peers.Cluster { return j.cluster }

package server

import (
	"cmp"
	"errors"
	"time"

	"peregrine/internal/peers"
)

const defaultBalancingDelay = 30 * time.Second

// replicates reports whether the server runs JetStream together with the other servers of its cluster.
func (o *Options) replicates() bool {
	return o.JetStream != nil && o.Cluster != nil && o.Cluster.Port != 0
}

// joinCluster prepares the connections to the JetStream of the other servers, if this server replicates.
func (j *jetStream) joinCluster() error {
	s, o := j.srv, j.srv.options()
	j.closeLanes = func() {}
	switch {
	case !o.replicates():
		return nil
	case o.Cluster.Name == "":
		return errors.New("Can't start JetStream: JetStream cluster requires cluster name") //nolint:staticcheck // the text is the reference's
	case len(o.Cluster.Routes) == 0:
		return errors.New("Can't start JetStream: JetStream cluster requires configured routes or solicited leafnode for the system account") //nolint:staticcheck // the same
	}
	j.cluster, j.closeLanes = s.links.Peers(s.group)
	j.cluster.Tags = func() []string { return s.options().Tags }
	if !o.NoLeaderBalancing {
		j.cluster.BalanceDelay = cmp.Or(max(o.LeaderBalancingDelay, 0), defaultBalancingDelay)
	}
	if s.tokens != nil {
		j.cluster.LoadAccount = j.loadAccount
	}
	return nil
}

// loadAccount asks the resolver for an account, unless such a question is open.
func (j *jetStream) loadAccount(name string) {
	if _, open := j.loading.LoadOrStore(name, true); open {
		return
	}
	go func() {
		defer j.loading.Delete(name)
		if _, err := j.srv.tokens.Lookup(name); err != nil {
			j.srv.log.Warnf("JetStream account %q could not be resolved, its streams are not served: %v", name, err)
		}
	}()
}

// drainPatience bounds the wait of a server in lame duck mode for its leaders to leave.
const drainPatience = 2 * time.Second

// drainJetStream hands the leadership of all replicated streams to other servers.
func (s *Server) drainJetStream() {
	if j := s.jetStream.Load(); j != nil && j.cluster != nil && j.cluster.Drain != nil {
		j.cluster.Drain(drainPatience)
	}
}

// Cluster implements peers.Provider.
func (j *jetStream) Cluster() *peers.Cluster { return j.cluster }

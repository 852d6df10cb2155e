package server

import (
	"errors"

	"peregrine/internal/peers"
	"peregrine/internal/preview"
)

// replicates reports whether the server runs JetStream together with the other servers of its cluster.
func (o *Options) replicates() bool {
	return preview.Replication.Load() && o.JetStream != nil && o.Cluster != nil && o.Cluster.Port != 0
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
	return nil
}

// Cluster implements peers.Provider.
func (j *jetStream) Cluster() *peers.Cluster { return j.cluster }

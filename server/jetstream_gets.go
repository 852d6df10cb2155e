package server

// Own implements peers.OwnClient.
func (c *streamClient) Own() bool { return c.Owner == nil }

// watchWrites shows the acknowledgements and direct gets of this server's clients to JetStream, if that replicates.
func (j *jetStream) watchWrites() {
	if j.cluster == nil {
		j.srv.hub.WatchWrites(nil)
		return
	}
	j.srv.hub.WatchWrites(j.cluster.Writes)
}

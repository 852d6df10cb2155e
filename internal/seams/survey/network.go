package survey

// PeerNetwork describes the connections to another server of the cluster, or a gateway or leaf link with a fault.
type PeerNetwork struct {
	Name      string
	Fault     string // for people; "": none
	Unhealthy bool   // the fault fails the health check of this server
	ToHub     bool   // the fault fails the check of the leaf remotes
	Gateway   bool   // the fault fails the check of the gateways
	Replaced  int64  // dead connections
}

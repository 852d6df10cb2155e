package gateway

import (
	"crypto/tls"
	"testing"
)

// A reload may restrict which servers of other clusters can connect.
func TestGatewaysReloadKnownHosts(t *testing.T) {
	g := &Gateways{mesh: NewMesh(new(Options), 1)}
	g.conns.Init()
	g.options.Store(&Options{})
	g.Reload(Options{Known: func(tls.ConnectionState) bool { return false }})
	if known := g.o().Known; known == nil || known(tls.ConnectionState{}) {
		t.Error("servers with any certificate can still connect")
	}
}

package cluster

import (
	"testing"

	"peregrine/conformance/harness"
)

// elsewhere lists the tests of links that need a simulated network, or belong to another folder.
var elsewhere = []string{
	"cluster/internal/dial/announce_test.go TestAnnounced",
	"cluster/internal/gateway/gateway_test.go TestNeighbourAddresses",
	"cluster/internal/gateway/gateway_test.go TestNeighbourAttempts",
	"cluster/internal/gateway/gateway_test.go TestOneAttemptAtATime",
	"cluster/internal/leaf/leaf_test.go TestAddresses",
	"cluster/internal/route/mesh_test.go TestClustersJoin",
	"cluster/internal/route/mesh_test.go TestEarlyPong",
	"cluster/internal/route/mesh_test.go TestLostServerIsGivenUp",
	"cluster/internal/route/mesh_test.go TestManyAtOnce",
	"cluster/internal/route/mesh_test.go TestOldServerIsReplaced",
	"cluster/internal/route/mesh_test.go TestRemovedRoute",
	"cluster/internal/route/mesh_test.go TestWrongPassword",
	"cluster/internal/route/sim_test.go TestMeshConverges",
	"config/advertise_test.go TestAdvertisedAddresses",
	"config/advertise_test.go TestLeafNodeMistakes",
	"conformance/clients/events_test.go TestEvents",
	"conformance/clients/numbers_test.go TestConnectionByNumber",
	"conformance/clients/system_test.go TestOrders",
	"conformance/clients/system_test.go TestServerEvents",
	"conformance/clients/system_test.go TestSystemRequests",
	"conformance/clients/trace_test.go TestTraces",
	"conformance/config/reload_test.go TestReloads",
	"conformance/config/varz_test.go TestEffectiveValues",
	"conformance/gateways/links_test.go TestAccounts",
	"conformance/hosting/tracing_test.go TestTracing",
	"conformance/leafnodes/links_test.go TestCompression",
	"conformance/leafnodes/web_test.go TestWebSocket",
	"conformance/replicated/supercluster_test.go TestStreamsOfNATSServerBehindLinks",
	"conformance/scripts_test.go TestScripts",
	"conformance/secure/ocsp_test.go TestPeerCache",
	"conformance/websocket/cluster_test.go TestBrowsersInCluster",
}

// TestAllBehavioursAreCovered fails if a case about routes, gateways and leaf nodes disappears.
func TestAllBehavioursAreCovered(t *testing.T) {
	harness.Covered(t, `func Test`, map[string]int{
		"*_test.go":                66,
		"../gateways/*_test.go":    35,
		"../leafnodes/*_test.go":   98,
		"../secure/links*_test.go": 14,
	}, elsewhere)
}

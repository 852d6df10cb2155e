package hosting

import (
	"testing"

	"peregrine/conformance/harness"
)

// elsewhere lists the tests of behaviours that operators cannot see, or that need damage or several servers.
var elsewhere = []string{
	"config/jetstream_test.go TestMissingJetStream",
	"conformance/clients/trace_test.go TestTraces",
	"conformance/cluster/accounts_test.go TestTraces",
	"conformance/leafnodes/streams_test.go TestEqualNames",
	"conformance/leafnodes/streams_test.go TestHealthOfStreams",
	"conformance/leafnodes/traces_test.go TestHops",
	"conformance/leafnodes/traces_test.go TestTraceToOldServer",
	"conformance/replicated/pages_test.go TestPagesOfACluster",
	"jetstream/consumer/ack_test.go TestAheadOfStream",
	"jetstream/engine/damage_test.go TestCopiesDamaged",
	"jetstream/format_test.go TestForeignDirectory",
	"jetstream/offline_test.go TestAdvisoriesNeedListeners",
	"jetstream/offline_test.go TestLostConsumer",
	"jetstream/offline_test.go TestLostStream",
	"jetstream/offline_test.go TestOfflineStream",
	"jetstream/offline_test.go TestStoredSubjects",
	"jetstream/store/damage_test.go TestCorruptionEverywhere",
	"jetstream/store/damage_test.go TestLostStaysLost",
	"jetstream/trouble_test.go TestFullDisk",
	"monitor/monitor_test.go TestHealthz",
}

// TestAllBehavioursAreCovered fails if a case about accounts, monitoring, restarts and traces disappears.
func TestAllBehavioursAreCovered(t *testing.T) {
	harness.Covered(t, `(\t\t\{"|func Test)`, map[string]int{
		"accounts_test.go":   19,
		"monitoring_test.go": 19,
		"realms_test.go":     16,
		"restarts_test.go":   8,
		"tracing_test.go":    6,
	}, elsewhere)
}

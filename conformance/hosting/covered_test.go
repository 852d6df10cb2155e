package hosting

import (
	"os"
	"path/filepath"
	"regexp"
	"testing"

	"peregrine/conformance/harness"
)

// behaviours are what operators of streams rely on, by group, with the number of the last one.
// The names of examples begin with these numbers, comments of tests have them behind "covers".
var behaviours = map[string]int{
	"A":       17, // accounts and their limits
	"X":       23, // restarts, recovery, encryption, compression
	"Y":       15, // advisories, monitoring, information
	"Z":       13, // tokens, tiers, imports, domains
	"jsz":     11,
	"healthz": 5,
	"trace":   10, // of messages that may be stored
}

// elsewhere are the tests of behaviours of which operators see nothing, or that need damage.
var elsewhere = map[string]string{
	"X4":  "jetstream/offline_test.go TestLostConsumer",
	"X5":  "jetstream/consumer/ack_test.go TestAheadOfStream",
	"X6":  "jetstream/store/damage_test.go TestCorruptionEverywhere",
	"X7":  "jetstream/store/damage_test.go TestCorruptionEverywhere",
	"X8":  "jetstream/store/damage_test.go TestLostStaysLost",
	"X11": "jetstream/engine/damage_test.go TestCopiesDamaged", // there is no index: the state is kept twice
	"X13": "config/jetstream_test.go TestMissingJetStream",     // the module is refused
	"X14": "jetstream/format_test.go TestForeignDirectory",     // refused, too
	"X15": "jetstream/offline_test.go TestStoredSubjects",
	"X16": "jetstream/offline_test.go TestOfflineStream",
	"X18": "jetstream/offline_test.go TestLostStream",
	"X20": "jetstream/store/damage_test.go TestLostStaysLost",
	"X22": "jetstream/trouble_test.go TestFullDisk",
	"Y2":  "jetstream/offline_test.go TestAdvisoriesNeedListeners",
	"Z9":  "conformance/leafnodes/streams_test.go TestEqualNames",

	"jsz2":  "conformance/replicated/pages_test.go TestPagesOfACluster",
	"jsz7":  "conformance/replicated/pages_test.go TestPagesOfACluster",
	"jsz10": "conformance/replicated/pages_test.go TestPagesOfACluster",

	"healthz4": "conformance/leafnodes/streams_test.go TestHealthOfStreams",
	"healthz5": "monitor/monitor_test.go TestHealthz",

	"trace1": "conformance/cluster/accounts_test.go TestTraces",
	"trace2": "conformance/clients/trace_test.go TestTraces",
	"trace3": "conformance/leafnodes/traces_test.go TestHops",
	"trace4": "conformance/leafnodes/traces_test.go TestHops",
	"trace5": "conformance/leafnodes/traces_test.go TestTraceToOldServer",
	"trace6": "conformance/clients/trace_test.go TestTraces",
}

// TestAllBehavioursAreCovered finds a test for each behaviour.
func TestAllBehavioursAreCovered(t *testing.T) {
	shown := map[string]bool{}
	files, err := filepath.Glob("*_test.go")
	if err != nil {
		t.Fatal(err)
	}
	title, number := regexp.MustCompile(`(?m)^(\t\t\{"([A-Za-z]+\d+ )+|// \w+ covers .*)`), regexp.MustCompile(`[A-Za-z]+\d+`)
	for _, file := range files {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		for _, found := range title.FindAllString(string(text), -1) {
			for _, n := range number.FindAllString(found, -1) {
				shown[n] = true
			}
		}
	}
	harness.Covered(t, behaviours, shown, elsewhere)
}

package cluster

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"testing"

	"peregrine/conformance/harness"
)

// behaviours are what users rely on when servers are connected, by group, with the number of the last one. "1.7" is the seventh line of the first
// section of the list about links. R, G, L and X are scenarios with servers of both kinds. N is what nats-server 2.15.3 has changed, M is monitoring. Comments
// of tests have the numbers behind "covers".
var behaviours = map[string]int{
	"1.":  27, // routes: the mesh
	"2.":  21, // routes: interest and messages
	"3.":  39, // gateways
	"4.":  30, // leaf nodes: connections
	"5.":  25, // leaf nodes: interest, queue groups, loops
	"6.":  10, // leaf nodes: permissions
	"7.":  14, // TLS and compression
	"8.":  13, // reloads, lame duck mode
	"9.":  13, // imports and exports, latency
	"10.": 10, // traces

	"R": 52, "G": 26, "L": 30, "X": 10,

	"N8.": 11,
	"M1.": 5, "M2.": 14, "M3.": 5, "M4.": 8, "M5.": 4, "M8.": 11, "M9.": 9, "M10.": 16,
}

// elsewhere are tests that show more than their names say, or belong to another folder.
var elsewhere = map[string]string{
	"3.35": "conformance/gateways/links_test.go TestAccounts", // answers cross although nobody has subscribed to their subjects

	"4.2": "cluster/internal/leaf/leaf_test.go TestAddresses",

	"7.14": "conformance/leafnodes/web_test.go TestWebSocket",

	"8.9": "conformance/config/reload_test.go TestReloads",

	"9.5": "conformance/scripts_test.go TestScripts",

	"10.5": "conformance/clients/trace_test.go TestTraces", "10.7": "conformance/clients/trace_test.go TestTraces",
	"10.8": "conformance/clients/trace_test.go TestTraces",

	"R46": "conformance/replicated/supercluster_test.go TestStreamsOfNATSServerBehindLinks",
	"R47": "conformance/replicated/supercluster_test.go TestStreamsOfNATSServerBehindLinks",
	"G24": "conformance/replicated/supercluster_test.go TestStreamsOfNATSServerBehindLinks",

	"G16": "conformance/scripts_test.go TestScripts",

	"L3": "conformance/leafnodes/links_test.go TestCompression", "L4": "conformance/leafnodes/links_test.go TestCompression",
	"L22": "conformance/leafnodes/web_test.go TestWebSocket",

	"X9": "conformance/websocket/cluster_test.go TestBrowsersInCluster",

	"M1.2": "conformance/clients/numbers_test.go TestConnectionByNumber", "M1.3": "conformance/clients/numbers_test.go TestConnectionByNumber",
	"M1.5": "conformance/config/varz_test.go TestEffectiveValues", "M2.9": "conformance/config/varz_test.go TestEffectiveValues",
	"M2.12": "conformance/secure/ocsp_test.go TestPeerCache", "M2.13": "conformance/config/varz_test.go TestEffectiveValues",
	"M8.3": "conformance/clients/system_test.go TestServerEvents", "M8.8": "conformance/clients/events_test.go TestEvents",
	"M8.9": "conformance/clients/system_test.go TestSystemRequests", "M8.10": "conformance/clients/system_test.go TestSystemRequests",
	"M8.11": "conformance/clients/system_test.go TestOrders",
	"M9.1":  "conformance/clients/trace_test.go TestTraces", "M9.2": "conformance/clients/trace_test.go TestTraces",
	"M9.3": "conformance/clients/trace_test.go TestTraces", "M9.5": "conformance/clients/trace_test.go TestTraces",
	"M9.6": "conformance/clients/trace_test.go TestTraces", "M9.7": "conformance/clients/trace_test.go TestTraces",
	"M9.8": "conformance/clients/trace_test.go TestTraces", "M9.9": "conformance/clients/trace_test.go TestTraces",
	"M10.2": "conformance/clients/trace_test.go TestTraces",
	"M10.7": "conformance/hosting/tracing_test.go TestTracing", "M10.8": "conformance/hosting/tracing_test.go TestTracing",
	"M10.9": "conformance/hosting/tracing_test.go TestTracing", "M10.10": "conformance/hosting/tracing_test.go TestTracing",
	"M10.11": "conformance/clients/trace_test.go TestTraces", "M10.15": "conformance/clients/trace_test.go TestTraces",
	"M10.16": "conformance/clients/trace_test.go TestTraces",
}

// untested are behaviours without a test, and why.
var untested = map[string]string{
	"M2.14": "each page is made for one request",
	"M8.4":  "it depends on time, and ten nats-servers send about 250 messages themselves",
}

// TestAllBehavioursAreCovered finds a test for each behaviour.
func TestAllBehavioursAreCovered(t *testing.T) {
	shown := map[string]bool{}
	for n := range untested {
		shown[n] = true
	}
	for n := 24; n < 30; n++ { // the list has no such scenarios
		shown[fmt.Sprint("R", n)] = true
	}
	title, number := regexp.MustCompile(`(?m)^// Test\w+ covers .*$`), regexp.MustCompile(`\b[A-Z]?\d+(\.\d+)?\b`)
	for _, pattern := range []string{"*", "../gateways/*", "../leafnodes/*", "../secure/links*", "../../cluster/internal/*/*", "../../config/advertise"} {
		files, err := filepath.Glob(pattern + "_test.go")
		if err != nil || len(files) == 0 {
			t.Fatalf("%s: no files, %v", pattern, err)
		}
		for _, file := range files {
			text, err := os.ReadFile(file)
			if err != nil {
				t.Fatal(err)
			}
			for _, line := range title.FindAllString(string(text), -1) {
				for _, n := range number.FindAllString(line, -1) {
					shown[n] = true
				}
			}
		}
	}
	harness.Covered(t, behaviours, shown, elsewhere)
}

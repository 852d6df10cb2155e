package jetstream

import (
	"os"
	"path/filepath"
	"regexp"
	"testing"

	"peregrine/conformance/harness"
)

// behaviours are what users of streams and consumers rely on, by group, with the number of the last
// one. Scripts begin the titles of their cases with these numbers, and comments of tests have them
// behind "covers".
var behaviours = map[string]int{
	"R215-": 6,  // news of nats-server 2.15.2
	"R4-":   17, // news of nats-server 2.15.3 about streams
	"R5-":   9,  // the same about consumers
	"B":     24, // creating streams and changing them
	"C":     21, // publishing, duplicates, expectations
	"D":     22, // limits, full streams, retention
	"E":     17, // limits of subjects, rollups, purges, deletes
	"F":     17, // times to live, delete markers
	"G":     10, // counters
	"H":     22, // schedules
	"I":     23, // atomic batches
	"J":     14, // fast ingest
	"K":     16, // reading messages by the API and directly
	"L":     27, // creating consumers and changing them
	"M":     11, // push delivery, heartbeats, flow control
	"N":     22, // pull requests and statuses
	"O":     21, // acknowledgements, repetitions, backoff
	"P":     11, // filters and the number of messages left
	"Q":     13, // priority groups and pins
	"R":     7,  // pause and reset
	"S":     14, // mirrors
	"T":     17, // sources
	"U":     7,  // transforms and republishing
	"V":     12, // backups
	"W":     8,  // key-value and object stores
	"AA":    10, // strictness, levels, many requests
}

// elsewhere are the tests of behaviours that no script shows: some need simulated time, others a
// stock client, damage, or the configuration of the server.
var elsewhere = map[string]string{
	"R215-3": "conformance/hosting/accounts_test.go TestAccounts",

	"R4-2":  "jetstream/offline_test.go TestLostStream",
	"R4-3":  "jetstream/origin/world_test.go TestNothingIsLost",
	"R4-5":  "jetstream/store/file_test.go TestFileModel",
	"R4-8":  "jetstream/offline_test.go TestOfflineStream",
	"R4-11": "jetstream/reads_test.go TestStartReadsLittle",
	"R4-14": "server/borders_test.go TestAnswersDoNotCommandJetStream",
	"R4-16": "jetstream/origin/link_test.go TestFlowControl",

	"R5-2": "jetstream/consumer/push_test.go TestRateLimit",
	"R5-8": "conformance/replicated/pages_test.go TestPagesOfACluster",
	"R5-9": "jetstream/consumer/many_test.go TestManyRedeliveries",

	"C17": "jetstream/jetstream_test.go TestPublishersWait",
	"I20": "conformance/hosting/realms_test.go TestRealms",
	"M8":  "jetstream/consumer/push_test.go TestRateLimit",
	"N11": "jetstream/consumer/pull_test.go TestPullHeartbeats",
	"T3":  "jetstream/origin/link_test.go TestParseHeader",
	"T16": "conformance/leafnodes/streams_test.go TestBrokenLink",
	"W1":  "conformance/jetstream/clients/buckets_test.go TestBuckets",
	"W2":  "conformance/jetstream/clients/buckets_test.go TestBucketAsLock",
	"W3":  "conformance/jetstream/clients/buckets_test.go TestBucketHistoryLowered",
	"W4":  "conformance/jetstream/clients/buckets_test.go TestBuckets",
	"W5":  "conformance/jetstream/clients/buckets_test.go TestBucketWatchers",
	"W6":  "conformance/jetstream/clients/buckets_test.go TestBucketSourced",
	"W7":  "conformance/jetstream/clients/buckets_test.go TestBucketWatchers",
	"W8":  "conformance/jetstream/clients/objects_test.go TestObjectListing",
}

// TestAllBehavioursAreCovered finds a test for each behaviour.
func TestAllBehavioursAreCovered(t *testing.T) {
	shown := map[string]bool{}
	files, err := filepath.Glob("testdata/*/*.txt")
	if err != nil {
		t.Fatal(err)
	}
	tests, err := filepath.Glob("*_test.go")
	if err != nil {
		t.Fatal(err)
	}
	const numbers = `((?:[A-Z]+\d+(?:-\d+)?[ :,]+)+)`
	title, number := regexp.MustCompile(`(?m)^(?:== |// \w+ covers )`+numbers), regexp.MustCompile(`[A-Z]+\d+(-\d+)?`)
	for _, file := range append(append(files, tests...), "testdata/restarts.txt") {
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

package jetstream

import (
	"testing"

	"peregrine/conformance/harness"
)

// elsewhere lists the tests of behaviours that no script shows. They need simulated time, a stock client,
// damage, or the configuration of the server.
var elsewhere = []string{
	"conformance/hosting/accounts_test.go TestAccounts",
	"conformance/hosting/realms_test.go TestRealms",
	"conformance/jetstream/backup_test.go TestOldArchives",
	"conformance/jetstream/clients/buckets_test.go TestBucketAsLock",
	"conformance/jetstream/clients/buckets_test.go TestBucketHistoryLowered",
	"conformance/jetstream/clients/buckets_test.go TestBucketSourced",
	"conformance/jetstream/clients/buckets_test.go TestBucketWatchers",
	"conformance/jetstream/clients/buckets_test.go TestBuckets",
	"conformance/jetstream/clients/objects_test.go TestObjectListing",
	"conformance/jetstream/together_test.go TestEqualCreates",
	"conformance/leafnodes/streams_test.go TestBrokenLink",
	"conformance/replicated/pages_test.go TestPagesOfACluster",
	"jetstream/consumer/many_test.go TestManyRedeliveries",
	"jetstream/consumer/pull_test.go TestPullHeartbeats",
	"jetstream/consumer/push_test.go TestRateLimit",
	"jetstream/jetstream_test.go TestPublishersWait",
	"jetstream/offline_test.go TestLostStream",
	"jetstream/offline_test.go TestOfflineStream",
	"jetstream/origin/link_test.go TestFlowControl",
	"jetstream/origin/link_test.go TestParseHeader",
	"jetstream/origin/world_test.go TestNothingIsLost",
	"jetstream/reads_test.go TestStartReadsLittle",
	"jetstream/store/file_test.go TestFileModel",
	"server/borders_test.go TestAnswersDoNotCommandJetStream",
}

// TestAllBehavioursAreCovered fails if a case about streams and consumers disappears.
func TestAllBehavioursAreCovered(t *testing.T) {
	harness.Covered(t, `== `, map[string]int{
		"testdata/behaviour/*.txt": 257,
		"testdata/consumers/*.txt": 117,
		"testdata/restarts.txt":    8,
	}, elsewhere)
}

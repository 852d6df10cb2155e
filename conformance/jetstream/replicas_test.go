package jetstream

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"peregrine/conformance/harness"
)

// TestThreeReplicas takes the steps of testdata/behaviour on a cluster, where each stream has three replicas. The answers
// must be those of a single nats-server. Cases with a server or account limits of their own take no part, because a
// cluster has other settings and counts each replica. Without SOAK=1, only files whose cases do not depend on short times
// take part.
func TestThreeReplicas(t *testing.T) {
	files, err := filepath.Glob("testdata/behaviour/*.txt")
	if err != nil || len(files) == 0 {
		t.Fatalf("no files: %v", err)
	}
	var list []*behaviour
	for _, file := range files {
		if os.Getenv("SOAK") == "" && !slices.Contains([]string{"atomic.txt", "counters.txt", "fast.txt", "reading.txt", "transforms.txt"}, filepath.Base(file)) {
			continue
		}
		for _, b := range readBehaviours(t, file) {
			differs := slices.ContainsFunc(otherInACluster, func(title string) bool { return strings.HasPrefix(b.title, title) })
			if b.replicated = true; b.config == "" && b.account == "" && !differs {
				list = append(list, b)
			}
		}
	}
	accounts := accountsOf(list)
	cluster := harness.StartCluster(t, harness.ClusterOptions{Size: 3, Config: accounts, JetStream: "max_memory_store: 1GB, max_file_store: 10GB"})
	compareAll(t, list, map[harness.Seat]*harness.Server{
		harness.Reference: own(t, harness.Reference, sharedServer+accounts).server,
		harness.Peregrine: cluster.Servers[0],
	})
}

// otherInACluster are the beginnings of the titles of cases whose answers differ in a cluster.
var otherInACluster = []string{
	"A3 the system account", "A4 accounts can not", "A17 max_concurrent_io", // they start a single server
	"A13 there are no replicas", "AA3 AA4 requests", // step-down and replicas exist
	"A10 the usage", "E6 a filtered purge", "V1 a stream comes back", // usage counts each replica
	"B5 streams of events", "B19 what an update", "I21 batches and", // more rules apply to replicated streams
	"R4-15 messages are not republished to", "Y15 a message that is only", // the log line and the hop depend on the leader
	"Y1 what is heard",                     // the leader is announced
	"V8 copying begins", "F6 copied times", // the answer comes from another moment
}

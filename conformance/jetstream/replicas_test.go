package jetstream

import (
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"peregrine/conformance/harness"
)

// TestThreeReplicas takes the steps of testdata/behaviour on a cluster, where each stream has three replicas. The answers
// must be those of a single nats-server. Cases with a server or account limits of their own take no part, because a
// cluster has other settings and counts each replica.
func TestThreeReplicas(t *testing.T) {
	files, err := filepath.Glob("testdata/behaviour/*.txt")
	if err != nil || len(files) == 0 {
		t.Fatalf("no files: %v", err)
	}
	var list []*behaviour
	for _, file := range files {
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

// otherInACluster are the beginnings of the titles of cases whose answers rightly differ in a cluster.
var otherInACluster = []string{}

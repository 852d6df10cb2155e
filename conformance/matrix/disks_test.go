package matrix

import (
	"io"
	"net/http"
	"regexp"
	"testing"
	"time"

	"peregrine/conformance/harness"
)

// newSyncingCluster balances its leaders. Its servers have no processor for asynchronous writes, so each commit calls fsync.
func newSyncingCluster(t *testing.T) *floorCluster {
	return newFloorClusterWith(t, func(int) []string {
		return []string{"env", "GOMAXPROCS=2", harness.Binary(t, harness.Peregrine), "--loops", "2"}
	})
}

func TestFloorLeaderWithASlowDiskGivesWay(t *testing.T) {
	c := newSyncingCluster(t)
	c.SlowDisk(0, harness.Patience)
	began := time.Now()
	harness.Poll(t, "another leader", func() bool {
		harness.Must(c.t, c.admin.Publish("S", nil))
		info, err := c.stream.Info(t.Context())
		return err == nil && info.Cluster.Leader != "" && info.Cluster.Leader != c.Name(0)
	})
	t.Logf("the leader has changed after %v", time.Since(began))
	c.cluster.Servers[0].Await("JetStream has a slow disk")
}

func TestFloorStalledDiskIsNamed(t *testing.T) {
	const stall = 15 * time.Second
	c := newSyncingCluster(t)
	stalled := c.cluster.Servers[2]
	await := func(path, pattern string) {
		harness.Poll(t, path+" matches "+pattern, func() bool {
			harness.Must(c.t, c.admin.Publish("S", nil))
			response, err := http.Get("http://" + stalled.Monitor + path)
			harness.Must(c.t, err)
			defer response.Body.Close()
			body, err := io.ReadAll(response.Body)
			harness.Must(c.t, err)
			return regexp.MustCompile(pattern).Match(body)
		})
	}
	c.delaySyncs(2, stall, stall+5*time.Second)
	await("/metrics", `\nperegrine_log_disk_wait_seconds\S* ([5-9]|\d\d)\.\d+\n`)
	await("/healthz", "the disk of this server")
	stalled.Await("the disk of this server")
	await("/metrics", `\nperegrine_log_disk_wait_seconds\S* 0\n`)
	c.cluster.AwaitHealth(2)
}

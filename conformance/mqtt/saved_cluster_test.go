package mqtt

import (
	"archive/zip"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"peregrine/conformance/harness"
)

func savedClusterOptions() harness.ClusterOptions {
	config := fmt.Sprintf(mqttBlock, `, ack_wait: "1h", authorization { timeout: 120 }, stream_replicas: 3`)
	return harness.ClusterOptions{Size: 3, Seat: harness.Peregrine, Config: config}
}

// TestSaveCluster makes the directories of three servers that have crashed, with sessions, retained messages and a will.
// With the flag -save, PEREGRINE_BIN names the release to save.
func TestSaveCluster(t *testing.T) {
	t.Parallel()
	c := &cluster{harness.StartCluster(t, savedClusterOptions()), t}
	on := func(i int) *stage { return c.server(i).plain(t, 5) }
	for i := range c.Size {
		heard(t, c.server(i), c.server(0))
	}
	reader := on(0).insist(login{id: "reader", keep: true, props: forever}).sub("data/#", 2)
	sender := on(1).insist(login{id: "sender"})
	sender.pub("data/a", 1, "sent")
	reader.expect("PUBLISH data/a q1: sent")
	reader.disconnect()
	sender.pub("data/b", 2, "queued")
	sender.retain("state", 1, "kept")
	on(2).online(device("crashed", false))
	nc := on(2).nats()
	harness.Poll(t, "the will has its record", func() bool { return hasWillRecord(t, nc, "crashed") })
	c.Kill(c.All()...)
	for i := range c.Size {
		if err := os.Remove(c.Dir(i) + ".conf"); err != nil {
			t.Fatal(err)
		}
	}
	saveDirectory(t, filepath.Dir(c.Dir(0)))
	checkSavedCluster(c)
}

// TestSavedCluster opens the directories that TestSaveCluster has made with 0.3.0 and 0.4.0.
func TestSavedCluster(t *testing.T) {
	t.Parallel()
	for _, release := range []string{"5b5ef353", "032b0dbf"} {
		t.Run(release, func(t *testing.T) {
			c := &cluster{harness.NewCluster(t, savedClusterOptions()), t}
			saved := harness.Value(zip.OpenReader("testdata/" + release + "-cluster.zip"))
			defer saved.Close()
			harness.Must(t, os.CopyFS(filepath.Dir(c.Dir(0)), saved))
			checkSavedCluster(c)
		})
	}
}

func checkSavedCluster(c *cluster) {
	c.Start(c.All()...)
	c.AwaitHealth(c.All()...)
	for i := range c.Size {
		heard(c.t, c.server(i), c.server(0))
	}
	x := c.server(1).plain(c.t, 5)
	x.awaitOffline("crashed")
	if got := x.newest("state"); got != "kept" {
		c.t.Errorf("the retained message is %q", got)
	}
	reader := x.insist(login{id: "reader", keep: true, props: forever})
	for _, want := range []string{"sent", "queued"} {
		if got := reader.read(); got.payload != want {
			c.t.Fatalf("the session gets %q, want the message %q", got.text, want)
		}
	}
	c.server(2).plain(c.t, 5).insist(login{id: "sender"}).pub("data/c", 1, "new")
	reader.expect("PUBLISH data/c q1: new")
}

package moving

import (
	"archive/zip"
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"peregrine/conformance/harness"
)

// A single server with a saved directory of format 1 joins a cluster that has streams of its own. It is killed at each step.
func TestSingleServerJoinsACluster(t *testing.T) {
	t.Parallel()
	archive, err := zip.OpenReader("../../jetstream/testdata/formats/v1b-clear.zip")
	harness.Must(t, err)
	defer archive.Close()
	// The directory's account gets the user of the first account.
	const config = `accounts { A { jetstream: enabled, users: [{user: APP, password: x}] }, log { jetstream: enabled, users: [{user: ` +
		`log, password: x}] } }`
	cluster := harness.NewCluster(t, harness.ClusterOptions{Seat: harness.Peregrine, Size: 3, Config: config})
	harness.Must(t, os.CopyFS(filepath.Join(cluster.Dir(0), "jetstream"), archive))
	single := &site{t: t, dir: cluster.Dir(0),
		config: harness.File(t, "single", fmt.Sprintf("jetstream { store_dir: %q }\n%s", cluster.Dir(0), config))}
	alone := single.start(harness.Peregrine)
	c := connect(t, alone, accounts[0])
	harness.Poll(t, "the mirror", func() bool { return c.state("MIRROR")["last_seq"] == c.state("LIMITS")["last_seq"] })
	want := report(t, alone)
	alone.Stop()

	cluster.Unlisted = []int{0}
	cluster.Start(1, 2)
	cluster.AwaitHealth(1, 2)
	c = connect(t, cluster.Servers[1], accounts[0])
	c.stream("WORK", "")
	c.api("STREAM.CREATE.OTHER", `{"name":"OTHER","subjects":["c.x"]}`)
	for _, step := range []string{"brings .* streams into its cluster", "has joined cluster|metadata leader", "new metadata leader",
		"has joined the cluster|stays on the disk"} {
		cluster.Launch(0).Await(step)
		cluster.Kill(0)
	}
	cluster.Start(0)
	cluster.AwaitHealth(cluster.All()...)
	awaitUnserved(t, cluster.Servers[0], map[string]string{"WORK": "another stream of this name", "COUNTS": `some of its subjects ["c.*"]`})
	cluster.Servers[0].Await(`'A > WORK' stays on the disk of this server.*as soon as that stream is deleted`)
	if n := number(c.state("WORK")["messages"]); n != 0 || slices.Contains(c.names("STREAM.NAMES", "streams"), "COUNTS") {
		t.Fatalf("a stream that clashes is served; WORK has %d messages", n)
	}

	c.api("STREAM.DELETE.WORK", "")
	c.remove("STREAM", "", "OTHER")
	awaitUnserved(t, cluster.Servers[0], nil)
	harness.Poll(t, "all streams", func() bool { return fmt.Sprint(c.names("STREAM.NAMES", "streams")) == want[accounts[0]] })
	same(t, want, report(t, cluster.Servers[1]))

	// The stream outlives the server that has brought it.
	settings := c.api("STREAM.INFO.INTEREST", "")["config"].(object)
	settings["num_replicas"] = 3
	text, err := json.Marshal(settings)
	harness.Must(t, err)
	c.api("STREAM.UPDATE.INTEREST", string(text))
	c.awaitReplicas("INTEREST", 3)
	cluster.Kill(0)
	maps.DeleteFunc(want, func(at, _ string) bool { return !strings.HasPrefix(at, "APP/INTEREST/") })
	want["APP/INTEREST/config/num_replicas"] = "3"
	same(t, want, reportPart(t, cluster.Servers[1], func(path string) bool { return strings.HasPrefix(path, "APP/INTEREST") }))
	single.refusedStart("belongs to a member of a JetStream cluster")
}

package replicated

import (
	"errors"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"peregrine/conformance/harness"
)

// Replicas write a flood of large messages only to their blocks. They have all of it after a kill, and after a stop the
// previous release has it, too.
func TestKillAfterAFloodOfLargeMessages(t *testing.T) {
	previous, hasPrevious := harness.PreviousBinary(t)
	t.Parallel()
	program, o := harness.Binary(t, harness.Peregrine), options(3)
	o.Command = func(int) []string { return []string{program} }
	cluster := harness.StartCluster(t, o)
	c := connect(t, cluster)
	c.create("")
	c.publish("key", "first")
	c.await("the folders of the stream", func() error {
		for _, i := range cluster.All() {
			if found, _ := filepath.Glob(filepath.Join(cluster.Dir(i), "jetstream", "streams", "*", "messages")); len(found) < 2 { // one has the meta state
				return errors.New("a folder is missing")
			}
		}
		return nil
	})
	c.flood(150, strings.Repeat("x", 300<<10))
	c.current()
	want := c.content()
	cluster.Kill(0, 1, 2)
	for _, i := range cluster.All() {
		if dump, _ := exec.Command(program, "store", "dump", cluster.Dir(i)).Output(); !strings.Contains(string(dump), "messages are in their blocks") {
			t.Errorf("the log of n%d has no short entry", i)
		}
	}
	restart := func() {
		cluster.Start(0, 1, 2)
		cluster.AwaitHealth(0, 1, 2)
		c = c.via(0, 1, 2)
		c.onEach(func() { c.equal(want, c.content()) })
	}
	restart()
	if !hasPrevious {
		t.Log("git does not have the previous release, so the way back is not tested")
		return
	}
	c.flood(50, strings.Repeat("y", 300<<10))
	c.current()
	want = c.content()
	cluster.StopInTurn()
	program = previous
	restart()
}

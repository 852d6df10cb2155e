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
			// one has the meta state
			if found, _ := filepath.Glob(filepath.Join(cluster.Dir(i), "jetstream", "streams", "*", "messages")); len(found) < 2 {
				return errors.New("a folder is missing")
			}
		}
		return nil
	})
	body := strings.Repeat("x", 300<<10)
	c.flood(12, body)
	cluster.Kill(0, 1, 2)
	short := 0
	for _, i := range cluster.All() {
		dump, _ := exec.Command(program, "store", "dump", cluster.Dir(i)).Output() // a kill may leave findings
		short += min(strings.Count(string(dump), "messages are in their blocks"), 1)
	}
	if short < 2 {
		t.Errorf("%d logs have a short entry, but a majority has confirmed the messages", short)
	}
	restart := func(figures extent) {
		cluster.Start(0, 1, 2)
		cluster.AwaitHealth(0, 1, 2)
		c = c.via(0, 1, 2)
		c.agree(figures)
	}
	restart(extent{messages: 13, first: 1, last: 13})
	if !hasPrevious {
		t.Log("WEAKENED: git does not have the previous release, so the way back is not tested")
		return
	}
	c.flood(12, body)
	cluster.StopInTurn()
	program = previous
	restart(extent{messages: 25, first: 1, last: 25})
}

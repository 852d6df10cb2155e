package sim

import (
	"bytes"
	"slices"
	"testing"
	"time"

	"peregrine/internal/testworld/sim/node"
)

const targetsInterval = time.Minute

// awaitInterval waits until the next round of the backup is over.
func (c *scene) awaitInterval() {
	c.Sleep(targetsInterval - time.Duration(c.Now())%targetsInterval + 5*time.Second)
}

// The new leader of JOBS has never seen the consumer. The leader of DLQ answers, but uploads nothing.
func TestLetterOfAFormerConsumerOnAnotherServerIsNeverLost(t *testing.T) {
	play(t, 0, 1, func(c *scene) {
		settings := node.Draw(c.Random("settings of a backup"), 3)
		roomy(&settings)
		place := node.NewPlace(c.Scheduler)
		place.Script(targetsInterval, time.Hour)
		for _, settings.Place = range []*node.Place{place, place, nil} {
			c.nodes = append(c.nodes, c.network.Start(settings, node.Plants{}))
		}
		c.Sleep(5 * time.Second)
		c.call("STREAM.CREATE.JOBS", `{"name":"JOBS","retention":"workqueue","num_replicas":3}`, nil)
		c.lead("JOBS", c.nodes[0])
		c.publish("JOBS", 1, 1)
		c.awaitInterval()
		c.call("STREAM.CREATE.DLQ", `{"name":"DLQ","subjects":["$DLQ.>"],"num_replicas":3}`, nil)
		c.lead("DLQ", c.nodes[2])
		c.awaitInterval()

		begun := c.Now()
		c.call("CONSUMER.CREATE.JOBS.W", `{"stream_name":"JOBS","config":{"durable_name":"W","ack_policy":"explicit",`+
			`"metadata":{"peregrine.dead_letters":"true"}}}`, nil)
		m, problem := c.try(node.Message{To: "$JS.API.CONSUMER.MSG.NEXT.JOBS.W"}, nil)
		c.require(problem == "", "%s", problem)
		c.try(node.Message{To: m.Reply, Payload: []byte("+TERM")}, nil)
		c.Sleep(time.Second)
		c.call("CONSUMER.DELETE.JOBS.W", "", nil)
		c.lead("JOBS", c.nodes[1])
		for n := 2; n <= 4; n++ {
			c.publish("JOBS", n, n)
			c.awaitInterval()
		}
		c.lead("DLQ", c.nodes[0])
		c.awaitInterval()

		restores := place.Restores(begun)
		for _, restore := range restores {
			c.require(bytes.Contains(restore.Content, numbered("JOBS", 1).Payload), "a restore at %v loses the job",
				time.Duration(restore.At-begun))
		}
		c.require(slices.ContainsFunc(restores, func(r node.Restore) bool { return r.Points["JOBS"].Last == 4 }), "no restore has all jobs")
	})
}

func TestOutageOfDeadLettersCausesNoWarningForOtherStreams(t *testing.T) {
	playBackup(t, 3, targetsInterval, time.Hour, func(c *scene, place *node.Place) {
		var created struct{ Cluster struct{ Leader string } }
		c.call("STREAM.CREATE.DLQ", `{"name":"DLQ","subjects":["$DLQ.>"]}`, &created)
		holder := c.nodes[slices.IndexFunc(c.nodes, func(n *node.Node) bool { return n.Name() == created.Cluster.Leader })]
		c.create("S", "file", 3)
		c.lead("S", holder)
		c.awaitInterval()
		c.publish("S", 1, 1)
		begun := c.Now()
		holder.Outage(node.PowerCut, time.Hour)
		for range 3 {
			c.awaitInterval()
		}
		restores := place.Restores(begun)
		last := restores[len(restores)-1]
		c.require(len(last.Risks) == 0, "%q", last.Risks)
		c.require(last.Points["S"].Last == 1, "the restore lacks the message")
	})
}

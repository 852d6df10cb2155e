package sim

import (
	"bytes"
	"cmp"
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

func newestRestore(repository *node.Repository) node.Restore {
	return slices.MaxFunc(repository.Restores(0), func(a, b node.Restore) int { return cmp.Compare(a.At, b.At) })
}

func (c *scene) failOneJob() {
	c.call("CONSUMER.CREATE.JOBS.W", `{"stream_name":"JOBS","config":{"durable_name":"W","ack_policy":"explicit",`+
		`"metadata":{"peregrine.dead_letters":"true"}}}`, nil)
	m, problem := c.try(node.Message{To: "$JS.API.CONSUMER.MSG.NEXT.JOBS.W"}, nil)
	c.require(problem == "", "%s", problem)
	c.try(node.Message{To: m.Reply, Payload: []byte("+TERM")}, nil)
	c.Sleep(time.Second)
}

// createUnreplicated returns the server of the new stream.
func (c *scene) createUnreplicated(name, settings string) *node.Node {
	var created struct{ Cluster struct{ Leader string } }
	c.call("STREAM.CREATE."+name, `{"name":"`+name+`",`+settings+`}`, &created)
	return c.nodes[slices.IndexFunc(c.nodes, func(n *node.Node) bool { return n.Name() == created.Cluster.Leader })]
}

// The new leader of JOBS has never seen the consumer. The leader of DLQ answers, but uploads nothing.
func TestDeadLetterOfAFormerConsumerOnAnotherServerIsNeverLost(t *testing.T) {
	play(t, 0, 1, func(c *scene) {
		settings := node.Draw(c.Random("settings of a backup"), 3)
		roomy(&settings)
		repository := node.NewRepository(c.Scheduler)
		repository.Script(targetsInterval, time.Hour)
		for _, settings.Repository = range []*node.Repository{repository, repository, nil} {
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
		c.failOneJob()
		c.call("CONSUMER.DELETE.JOBS.W", "", nil)
		c.lead("JOBS", c.nodes[1])
		for n := 2; n <= 4; n++ {
			c.publish("JOBS", n, n)
			c.awaitInterval()
		}
		c.lead("DLQ", c.nodes[0])
		c.awaitInterval()

		restores := repository.Restores(begun)
		for _, restore := range restores {
			c.require(bytes.Contains(restore.Content, numbered("JOBS", 1).Payload), "a restore at %v loses the job",
				time.Duration(restore.At-begun))
		}
		c.require(slices.ContainsFunc(restores, func(r node.Restore) bool { return r.Points["JOBS"].Last == 4 }), "no restore has all jobs")
	})
}

func TestOutageOfDeadLettersCausesNoWarningForOtherStreams(t *testing.T) {
	playBackup(t, 3, targetsInterval, time.Hour, func(c *scene, repository *node.Repository) {
		holder := c.createUnreplicated("DLQ", `"subjects":["$DLQ.>"]`)
		c.create("S", "file", 3)
		c.lead("S", holder)
		c.awaitInterval()
		c.publish("S", 1, 1)
		holder.Outage(node.PowerCut, time.Hour)
		for range 3 {
			c.awaitInterval()
		}
		last := newestRestore(repository)
		c.require(len(last.Risks) == 0, "%q", last.Risks)
		c.require(last.Points["S"].Last == 1, "the restore lacks the message")
	})
}

// One server has JOBS and leads DLQ, so its outage hides both the redriven job and the fact of the redrive.
func TestRestoreWarnsOfARedriveToAnUnavailableStream(t *testing.T) {
	playBackup(t, 3, targetsInterval, time.Hour, func(c *scene, repository *node.Repository) {
		holder := c.createUnreplicated("JOBS", `"retention":"workqueue"`)
		c.call("STREAM.CREATE.DLQ", `{"name":"DLQ","subjects":["$DLQ.>"],"num_replicas":3}`, nil)
		c.lead("DLQ", holder)
		c.publish("JOBS", 1, 1)
		c.failOneJob()
		c.awaitInterval()
		begun := c.Now()
		c.call("CONSUMER.REDRIVE.JOBS.W", "", nil)
		c.Sleep(5 * time.Second)
		holder.Outage(node.PowerCut, 4*targetsInterval)
		c.Sleep(7 * targetsInterval)

		for _, restore := range repository.Restores(begun) {
			c.require(bytes.Contains(restore.Content, numbered("JOBS", 1).Payload) || len(restore.Risks) > 0,
				"a restore at %v loses the job without a warning", time.Duration(restore.At-begun))
		}
		last := newestRestore(repository)
		c.require(len(last.Risks) == 0 && last.Points["DLQ"].Msgs == 0, "the last restore has the letter, or warns: %q", last.Risks)
	})
}

// The new leader of Q cannot know that Q has no dead letters, and has not seen the newest point of DLQ.
func TestLaterOutageOfDeadLettersDoesNotAffectOtherQueues(t *testing.T) {
	playBackup(t, 3, targetsInterval, time.Hour, func(c *scene, repository *node.Repository) {
		holder := c.createUnreplicated("DLQ", `"subjects":["$DLQ.>","DLQ"]`)
		others := slices.DeleteFunc(slices.Clone(c.nodes), func(n *node.Node) bool { return n == holder })
		c.via = others[0]
		c.call("STREAM.CREATE.Q", `{"name":"Q","retention":"workqueue","num_replicas":3}`, nil)
		c.lead("Q", others[0])
		c.awaitInterval()
		c.publish("DLQ", 1, 1)
		repository.Delay = 20 * time.Millisecond
		c.lead("Q", others[1])
		for n := 1; n <= 5; n++ {
			c.publish("Q", n, n)
			if n == 3 {
				holder.Outage(node.PowerCut, time.Hour)
			}
			c.awaitInterval()
			last := newestRestore(repository)
			c.require(int(last.Points["Q"].Last) == n && len(last.Risks) == 0, "the restore lacks job %d, or warns: %q", n, last.Risks)
		}
	})
}

// The raft terms of the second stream JOBS are lower than those of the first.
func TestRedrivesToARecreatedStream(t *testing.T) {
	playBackup(t, 3, targetsInterval, time.Hour, func(c *scene, repository *node.Repository) {
		c.call("STREAM.CREATE.DLQ", `{"name":"DLQ","subjects":["$DLQ.>"],"num_replicas":3}`, nil)
		c.awaitInterval() // only one server claims the repository
		for _, leaders := range [][]*node.Node{c.nodes, nil} {
			c.call("STREAM.CREATE.JOBS", `{"name":"JOBS","retention":"workqueue","num_replicas":3}`, nil)
			for _, n := range leaders {
				c.lead("JOBS", n)
			}
			c.publish("JOBS", 1, 1)
			c.failOneJob()
			c.awaitInterval()
			before := newestRestore(repository)
			c.require(before.Points["DLQ"].Msgs == 1 && len(before.Risks) == 0, "the restore lacks the letter, or warns: %q", before.Risks)
			c.call("CONSUMER.REDRIVE.JOBS.W", "", nil)
			c.awaitInterval()
			letters := newestRestore(repository).Points["DLQ"]
			recorded := len(letters.Targets) == 1 && letters.Targets[0].Time > before.At
			c.require(letters.Msgs == 0 && recorded, "the point of DLQ has %d letters, and the targets %#v", letters.Msgs, letters.Targets)
			c.call("STREAM.DELETE.JOBS", "", nil)
		}
	})
}

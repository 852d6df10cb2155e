package sim

import (
	"bytes"
	"testing"
	"time"

	"peregrine/internal/testworld/sim/node"
)

// playBackup is play for servers that back up to a place without random faults.
func playBackup(t *testing.T, servers int, every, keep time.Duration, script func(*scene, *node.Repository)) {
	play(t, 0, 1, func(c *scene) {
		settings := node.Draw(c.Random("settings of a backup"), servers)
		settings.Repository = node.NewRepository(c.Scheduler)
		settings.Repository.Script(every, keep)
		roomy(&settings)
		for range servers {
			c.nodes = append(c.nodes, c.network.Start(settings, node.Plants{}))
		}
		c.Sleep(5 * time.Second)
		script(c, settings.Repository)
	})
}

func (c *scene) awaitBackup(repository *node.Repository) {
	c.await(func() string { return repository.Behind(c.nodes) })
	repository.Check(true)
}

// The outage is longer than keep.
func TestPlaceIsDownForAnHourAndThenSlow(t *testing.T) {
	playBackup(t, 1, 10*time.Second, 10*time.Minute, func(c *scene, repository *node.Repository) {
		c.create("S", "file", 1)
		c.publish("S", 1, 10)
		c.awaitBackup(repository)
		repository.Outage(time.Hour)
		for n := 11; n <= 70; n++ {
			c.within(time.Second, "a publish during the outage", func() { c.publish("S", n, n) })
			c.require(repository.Behind(c.nodes) != "" || n == 70, "the backup goes on during the outage")
			c.Sleep(time.Minute)
		}
		c.awaitBackup(repository)

		repository.Delay = 12 * time.Second
		for n := 71; n <= 130; n++ {
			c.within(time.Second, "a publish beside a slow place", func() { c.publish("S", n, n) })
			c.Sleep(time.Second)
		}
		c.Sleep(5 * time.Minute)
		c.awaitBackup(repository)
	})
}

// The other servers notice the loss of the leader only after their round.
func TestNewLeaderBacksUpWithinTheInterval(t *testing.T) {
	const every = 20 * time.Second
	playBackup(t, 3, every, time.Hour, func(c *scene, repository *node.Repository) {
		c.create("S", "file", 3)
		members := c.rest("S")
		c.Sleep(2*every - time.Duration(c.Now())%every - time.Second)
		c.publish("S", 1, 1)
		c.Sleep(every - time.Duration(c.Now())%every - 10*time.Millisecond)
		members[0].Outage(node.PowerCut, time.Minute)
		c.Sleep(every / 2)
		difference := repository.Behind(members[1:])
		c.require(difference == "", "%s", difference)
	})
}

func TestIdleMemberNoticesAnEmptiedPlace(t *testing.T) {
	playBackup(t, 3, time.Second, time.Hour, func(c *scene, repository *node.Repository) {
		for i, name := range []string{"BUSY", "IDLE"} {
			c.create(name, "file", 3)
			c.lead(name, c.nodes[i])
			c.publish(name, 1, 5)
		}
		c.awaitBackup(repository)
		c.Sleep(5 * time.Second)
		requests, _ := repository.Bucket.Counts()
		c.Sleep(20 * time.Second)
		later, _ := repository.Bucket.Counts()
		c.require(later == requests, "an idle cluster makes %d requests", later-requests)
		repository.Empty()
		c.publish("BUSY", 6, 6)
		c.awaitBackup(repository)
	})
}

func TestMembersWithoutTheSamePlaceAreLoud(t *testing.T) {
	for _, text := range []string{"do not see the same repository", "leads streams, but backs up none"} {
		play(t, 0, 1, func(c *scene) {
			said := false
			c.Trace = traceFunc(func(line []byte) { said = said || bytes.Contains(line, []byte(text)) })
			settings := node.Draw(c.Random("settings of a backup"), 3)
			for i := range 3 {
				settings.Repository = nil
				if i > 0 || text[0] == 'd' {
					settings.Repository = node.NewRepository(c.Scheduler)
					settings.Repository.Script(time.Second, time.Hour)
				}
				c.nodes = append(c.nodes, c.network.Start(settings, node.Plants{}))
			}
			c.Sleep(5 * time.Second)
			c.create("S", "file", 3)
			c.lead("S", c.nodes[0])
			c.Sleep(30 * time.Second)
			c.require(said, "no server says that the members %s", text)
		})
	}
}

// traceFunc gets the lines of a trace.
type traceFunc func(line []byte)

func (w traceFunc) Write(line []byte) (int, error) {
	w(line)
	return len(line), nil
}

// Each job fails again after each redrive. The streams have different leaders, which change.
func TestCirclingDeadLettersInAClusterAreNeverLost(t *testing.T) {
	playBackup(t, 3, time.Second, time.Hour, func(c *scene, repository *node.Repository) {
		c.call("STREAM.CREATE.DLQ", `{"name":"DLQ","subjects":["$DLQ.>"],"num_replicas":3}`, nil)
		c.call("STREAM.CREATE.JOBS", `{"name":"JOBS","retention":"workqueue","num_replicas":3}`, nil)
		c.call("CONSUMER.CREATE.JOBS.W", `{"stream_name":"JOBS","config":{"durable_name":"W","ack_policy":"explicit",`+
			`"metadata":{"peregrine.dead_letters":"true"}}}`, nil)
		c.lead("JOBS", c.nodes[0])
		c.lead("DLQ", c.nodes[1])
		c.Sleep(3 * time.Second)
		begun, r := c.Now(), c.Random("jobs")
		for n := 1; n <= 60; n++ {
			c.publish("JOBS", n, n)
			for range 1 + r.IntN(4) {
				if m, problem := c.try(node.Message{To: "$JS.API.CONSUMER.MSG.NEXT.JOBS.W", Payload: []byte(`{"no_wait":true}`)}, nil); problem == "" {
					c.try(node.Message{To: m.Reply, Payload: []byte("+TERM")}, nil)
				}
				c.Sleep(r.Duration(time.Millisecond, 100*time.Millisecond))
			}
			c.try(node.Message{To: "$JS.API.CONSUMER.REDRIVE.JOBS.W"}, nil)
			if n%10 == 0 {
				c.try(node.Message{To: "$JS.API.STREAM.LEADER.STEPDOWN." + []string{"JOBS", "DLQ"}[n/10%2]}, nil)
			}
		}
		c.Sleep(5 * time.Second)
		complete := false
		for _, restore := range repository.Restores(begun) {
			jobs := restore.Points["JOBS"]
			c.require(len(restore.Risks) == 0, "%q", restore.Risks)
			for n := range int(jobs.Last) {
				c.require(bytes.Contains(restore.Content, numbered("JOBS", n+1).Payload), "a restore at %v loses job %d of %d",
					time.Duration(restore.At-begun), n+1, jobs.Last)
			}
			complete = complete || jobs.Last == 60
		}
		c.require(complete, "no restore has all jobs")
	})
}

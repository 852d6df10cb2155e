package sim

import (
	"testing"
	"time"

	"peregrine/internal/testworld/sim/node"
)

func TestDeadLetterWaitsUntilItsFailureIsSafe(t *testing.T) { play(t, 3, 3, failWhileDisksWait) }

// failWhileDisksWait terminates a message that no replica can record as failed yet. After a crash the message would be delivered again,
// so its dead letter must not leave. Random runs hardly show this, because the dead letter would have to be stored before the failure is.
func failWhileDisksWait(c *scene) {
	c.call("STREAM.CREATE.DLQ", `{"name":"DLQ","subjects":["$DLQ.>"],"num_replicas":3}`, nil)
	c.call("STREAM.CREATE.JOBS", `{"name":"JOBS","num_replicas":3}`, nil)
	c.call("CONSUMER.CREATE.JOBS.W", `{"stream_name":"JOBS","config":{"durable_name":"W","ack_policy":"explicit",`+
		`"metadata":{"peregrine.dead_letters":"true"}}}`, nil)
	c.settle("DLQ")
	_, members := c.settle("JOBS")
	worker := c.ear(members[0], "$DLQ.>")
	c.publish("JOBS", 1, 1)
	job := c.call("CONSUMER.MSG.NEXT.JOBS.W", `{"no_wait":true}`, nil)
	for _, n := range members {
		n.DelayDisk(300 * time.Millisecond)
	}
	worker.Publish(node.Message{To: job.Reply, Payload: []byte("+TERM")})
	_, err := worker.Next(250 * time.Millisecond)
	c.require(err != nil, "the letter has left before its failure is on a disk")
	worker.hears(5*time.Second, string(job.Payload))
}

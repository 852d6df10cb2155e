package sim

import (
	"bytes"
	"fmt"
	"strings"
	"testing"
	"time"

	"peregrine/internal/testworld/sim/node"
	"peregrine/jetstream/api"
)

// publishMore stores the messages with some numbers, whatever their sequences are.
func (c *scene) publishMore(stream string, first, last int) {
	for number := first; number <= last; number++ {
		c.await(func() (problem string) {
			_, problem = c.try(numbered(stream, number), nil)
			return problem
		})
	}
}

// expectCopies checks that the stream T has the messages of S with the numbers from 1 to last, each once and in order.
func (c *scene) expectCopies(last int) {
	c.copied("T", last)
	c.Sleep(15 * time.Second)
	c.copied("T", last)
	for number := 1; number <= last; number++ {
		var got api.MsgGetResponse
		c.call("STREAM.MSG.GET.T", fmt.Sprintf(`{"seq":%d}`, number), &got)
		c.require(bytes.Equal(got.Message.Data, numbered("S", number).Payload), "message %d is %s", number, got.Message.Data)
	}
}

func (c *scene) endAll(how node.Ending) {
	for _, n := range c.nodes {
		n.End(how)
	}
	c.Sleep(node.RecoveryTime)
}

// The origin has fewer or more messages than before when the source asks again.
func TestSourceFollowsAnOriginInMemoryThroughRestarts(t *testing.T) {
	for _, origin := range []string{`"num_replicas":3`, `"num_replicas":1`, `"num_replicas":3,"retention":"workqueue"`} {
		play(t, 3, 1, func(c *scene) {
			c.call("STREAM.CREATE.S", `{"name":"S","storage":"memory",`+origin+`}`, nil)
			c.call("STREAM.CREATE.T", `{"name":"T","num_replicas":3,"sources":[{"name":"S"}]}`, nil)
			stored := 0
			for _, more := range []int{10, 4, 12} {
				c.publishMore("S", stored+1, stored+more)
				stored += more
				c.expectCopies(stored)
				c.endAll(node.Kill)
			}
		}, roomy)
	}
}

// The origin has one replica, whose server returns on a backup. The source copies only the messages that are new.
func TestSourceFollowsAnOriginThatComesFromABackup(t *testing.T) {
	play(t, 3, 2, func(c *scene) {
		c.create("S", "file", 1)
		c.call("STREAM.CREATE.T", `{"name":"T","num_replicas":3,"sources":[{"name":"S"}]}`, nil)
		c.publish("S", 1, 5)
		home := c.rest("S")[0]
		backup := home.Backup()
		c.publish("S", 6, 10)
		c.expectCopies(10)
		home.Restore(backup)
		c.Sleep(2 * node.RecoveryTime)
		c.publishMore("S", 11, 18)
		c.expectCopies(18)
	}, roomy, searchable)
}

func TestMirrorReportsAnOriginThatUsesItsSequencesAgain(t *testing.T) {
	play(t, 3, 1, func(c *scene) {
		c.create("S", "memory", 3)
		c.call("STREAM.CREATE.T", `{"name":"T","num_replicas":3,"mirror":{"name":"S"}}`, nil)
		c.publish("S", 1, 10)
		c.expectCopies(10)
		c.endAll(node.Stop)
		c.publishMore("S", 11, 30)
		c.await(func() string {
			var info api.StreamInfo
			answer := c.call("STREAM.INFO.T", "", &info)
			if e := info.Mirror.Error; e == nil || !strings.Contains(e.Description, "has gone back") {
				return string(answer.Payload)
			}
			return ""
		})
		c.expectCopies(10)
		c.require(c.logged("copies nothing") == 1, "%d lines in the log", c.logged("copies nothing"))
	}, roomy)
}

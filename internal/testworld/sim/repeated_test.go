package sim

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"peregrine/internal/testworld/sim/node"
	"peregrine/internal/testworld/sim/virtual"
)

// The meta leader changes while a client sends each request once, without waiting for the answers.
func TestChangesOfStreamsOutliveTheMetaLeader(t *testing.T) {
	const streams = 20
	faults := []func(c *scene, leader *node.Node){
		func(_ *scene, leader *node.Node) { leader.Outage(node.Kill, 8*time.Second) },
		func(_ *scene, leader *node.Node) { leader.Pause(8 * time.Second) },
		func(c *scene, leader *node.Node) { c.away(8*time.Second, leader) },
		func(_ *scene, leader *node.Node) {
			leader.DialSystem().Publish(node.Message{To: "$JS.API.META.LEADER.STEPDOWN"})
		},
	}
	for kind, fault := range faults {
		play(t, 3, 2, func(c *scene) {
			r := c.Random(fmt.Sprint("script ", kind))
			for _, step := range []struct{ verb, event, body string }{
				{"CREATE", "CREATED", `{"name":"S%d","num_replicas":3}`}, {"UPDATE", "UPDATED", `{"name":"S%d","num_replicas":3,"max_msgs":5}`},
				{"DELETE", "DELETED", ""},
			} {
				c.awaitHealthy(c.nodes...)
				leader := c.nodes[slices.IndexFunc(c.nodes, (*node.Node).LeadsMeta)]
				conn := virtual.Pick(r, c.others(leader)...).Dial(false)
				conn.Subscribe("_INBOX.changes.*")
				conn.Subscribe("$JS.EVENT.ADVISORY.STREAM." + step.event + ".*")
				c.Sleep(time.Second)
				c.Spawn("fault", func() {
					c.Sleep(r.Duration(time.Millisecond, streams*time.Millisecond))
					fault(c, leader)
				})
				for i := range streams {
					m := node.Message{To: fmt.Sprint("$JS.API.STREAM.", step.verb, ".S", i), Reply: fmt.Sprint("_INBOX.changes.", i)}
					if step.body != "" {
						m.Payload = fmt.Appendf(nil, step.body, i)
					}
					conn.Publish(m)
					c.Sleep(time.Millisecond)
				}
				seen := map[string]int{}
				for m, err := conn.Next(10 * time.Second); err == nil; m, err = conn.Next(10 * time.Second) {
					c.require(!strings.Contains(string(m.Payload), `"error"`), "%s: %s", step.verb, m.Payload)
					seen[m.To]++
				}
				conn.Close()
				for i := range streams {
					answers, advisories := seen[fmt.Sprint("_INBOX.changes.", i)], seen[fmt.Sprint("$JS.EVENT.ADVISORY.STREAM.", step.event, ".S", i)]
					// A server that fails between an advisory and its message to the others may lose or repeat that advisory.
					c.require(answers == 1 && (advisories == 1 || (kind < 3 && advisories <= 2)), "%s of S%d has %d answers and %d advisories",
						step.verb, i, answers, advisories)
				}
				total := -streams // a leader that is cut off cannot know in time that its advisories are held back
				for _, n := range seen {
					total += n
				}
				const inFlight = 3 // a kill also loses the advisories that have not crossed their route yet
				c.require((total >= streams-inFlight && total <= streams+1) || kind == 2, "%s has caused %d advisories", step.verb, total)
			}
		})
	}
}

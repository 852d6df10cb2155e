package sim

import (
	"bytes"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"peregrine/internal/testworld/sim/node"
	"peregrine/internal/testworld/sim/virtual"
	"peregrine/jetstream/api"
)

const bulkBytes, bulkMessages = 8 << 10, 250

func bulky(number int) []byte { return bytes.Repeat(fmt.Appendf(nil, "%08d", number), bulkBytes/8) }

func (c *scene) publishBulk(first, last int) {
	for number := first; number <= last; number++ {
		m := numbered("S", number)
		m.Payload = bulky(number)
		c.await(func() (problem string) {
			_, problem = c.try(m, nil)
			return problem
		})
	}
}

func hasPartial(n *node.Node) bool {
	return slices.ContainsFunc(n.Files(), func(name string) bool { return strings.HasSuffix(name, ".partial") })
}

var caughtUp = regexp.MustCompile(`S' has caught up with a snapshot of ([0-9.]+) (B|KB|MB)`)

// lastSnapshot returns the size of the last snapshot of the stream S in bytes.
func (c *scene) lastSnapshot() (size float64) {
	for _, line := range c.log {
		if m := caughtUp.FindStringSubmatch(line); m != nil {
			size, _ = strconv.ParseFloat(m[1], 64)
			size *= map[string]float64{"B": 1, "KB": 1 << 10, "MB": 1 << 20}[m[2]]
		}
	}
	return size
}

// A server that has been away, or has lost its disk, is interrupted while it copies a stream.
func TestCatchUpGoesOnWhereItWas(t *testing.T) {
	for _, test := range []struct {
		name      string
		wiped     bool
		anew      bool // the partial state is of no use
		interrupt func(c *scene, late, leader *node.Node)
	}{
		{"stop", true, false, func(_ *scene, late, _ *node.Node) { late.End(node.Stop) }},
		{"power cut", false, false, func(c *scene, late, _ *node.Node) {
			late.EndAt(node.Trigger{Nth: 3, Name: ".partial", Changes: true}, node.PowerCut) // while it is saved again
			c.require(c.Wait(virtual.Patience, func() bool { return !late.Armed() }), "the progress is saved only once")
		}},
		{"connection", false, false, func(c *scene, late, _ *node.Node) { c.network.BreakLinks(late) }},
		{"other leader and removals", true, false, func(c *scene, late, leader *node.Node) {
			late.Outage(node.Kill, 20*time.Second)
			c.try(node.Message{To: "$JS.API.STREAM.LEADER.STEPDOWN.S"}, nil)
			c.Sleep(node.RecoveryTime)
			c.call("STREAM.MSG.DELETE.S", `{"seq":12}`, nil)
			c.call("STREAM.PURGE.S", `{"seq":3}`, nil)
		}},
		{"damage", true, true, func(c *scene, late, _ *node.Node) {
			late.End(node.Kill)
			c.require(late.RemoveBlockWith(bulky(1)), "files %v", late.Files())
		}},
	} {
		t.Run(test.name, func(t *testing.T) {
			play(t, 3, 1, func(c *scene) {
				c.create("S", "file", 3)
				c.publishBulk(1, 10)
				members := c.rest("S")
				leader, late := members[0], members[2]
				late.Outage(node.Kill, 20*time.Second)
				c.via = leader
				c.publishBulk(11, bulkMessages)
				whole := float64((bulkMessages - 10) * bulkBytes)
				if test.wiped {
					late.Wipe()
					whole = bulkMessages * bulkBytes
				}
				c.require(c.Wait(virtual.Patience, func() bool { return hasPartial(late) }), "the progress is not saved")
				c.require(c.lastSnapshot() == 0, "the snapshot is complete already")
				test.interrupt(c, late, leader)
				c.publishBulk(bulkMessages+1, bulkMessages+1)
				c.lead("S", late)
				c.require(c.lastSnapshot() > whole == test.anew, "the last snapshot has %v of %v bytes", c.lastSnapshot(), whole)

				late.End(node.PowerCut)
				c.Sleep(node.RecoveryTime)
				c.lead("S", late)
				for number := 13; number <= bulkMessages+1; number++ {
					var got api.MsgGetResponse
					c.call("STREAM.MSG.GET.S", fmt.Sprintf(`{"seq":%d}`, number), &got)
					c.require(bytes.Equal(got.Message.Data, bulky(number)), "message %d differs", number)
				}
				c.require(!hasPartial(late) && folders(late, "quarantine/") == 0 && c.logged("has repaired") == 0, "files %v", late.Files())
			}, searchable, func(s *node.Settings) { s.Segment, s.Uncommitted, s.Cache = 64<<10, 4<<20, 32<<10 })
		})
	}
}

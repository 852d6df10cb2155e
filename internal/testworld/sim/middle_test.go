package sim

import (
	"bytes"
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	"peregrine/internal/testworld/sim/node"
	"peregrine/jetstream/api"
)

// The leader loses power during a flood of messages of 16 KiB. Each acknowledged message keeps its sequence.
func TestPowerCutInAFloodOfMiddleSize(t *testing.T) {
	const count = 200
	payload := func(reply string) []byte { return []byte(reply + strings.Repeat(".", fillerBytes)) }
	for _, replicas := range []int{1, 3} {
		play(t, 3, 2, func(c *scene) {
			c.create("S", "file", replicas)
			_, members := c.settle("S")
			leader := members[0]
			leader.Leave(1 << 30) // direct writes need more free space than the usual disk has
			c.Sleep(5 * time.Second)
			e := c.ear(leader, "answers.*")
			for i := range count {
				reply := fmt.Sprint("answers.", i)
				e.Publish(node.Message{To: "S", Reply: reply, Payload: payload(reply)})
			}
			var acks []node.Message
			for range c.Random("script").Between(count/2, count) {
				m, err := e.Next(5 * time.Second)
				c.require(err == nil, "only %d acknowledgements", len(acks))
				acks = append(acks, m)
			}
			leader.End(node.PowerCut)
			c.Sleep(node.RecoveryTime)
			for _, m := range acks {
				var ack struct{ Seq int }
				c.require(json.Unmarshal(m.Payload, &ack) == nil && ack.Seq > 0, "%s", m.Payload)
				var got api.MsgGetResponse
				c.call("STREAM.MSG.GET.S", fmt.Sprintf(`{"seq":%d}`, ack.Seq), &got)
				c.require(bytes.Equal(got.Message.Data, payload(m.To)), "message %d differs", ack.Seq)
			}
			leader.FreeDisk()
		}, func(s *node.Settings) {
			s.Cipher, s.SyncInterval, s.Block, s.Chunk, s.Direct, s.Memory = 0, 0, 0, 0, 0, 64<<20
			s.Segment, s.LogSegments, s.BufferedMsgs, s.LaneBytes, s.Window, s.Uncommitted = 1<<20, 64, 100_000, 8<<20, 4<<20, 4<<20
		})
	}
}

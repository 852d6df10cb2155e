package leader_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"peregrine/jetstream/api"
	"peregrine/jetstream/engine"
	"peregrine/jetstream/internal/shard/host"
	"peregrine/jetstream/internal/shard/shardtest"
)

func hiddenConsumers(st *host.Stream) (n int) {
	st.Asset().Consumers(func(*engine.ConsumerAsset) { n++ })
	return n
}

func TestIDsOfRemovedMessagesOutlastRestarts(t *testing.T) {
	f := func(name string, change func(*api.StreamConfig), lines ...string) {
		t.Run(name, func(t *testing.T) {
			s := shardtest.New(t)
			st := s.Create(s.NewStream("S", change))
			send := func(n int, want string) {
				t.Helper()
				s.Publish(st, "r", "", append(lines, fmt.Sprint("Nats-Msg-Id: ", n))...)
				s.Want(fmt.Sprint("r: ", want, " ", n))
			}
			for last := 2; last <= 6; last += 2 {
				send(last-1, "ack")
				send(last, "ack")
				s.Pass(2 * time.Second)
				st = s.Recover(s.Restart()[0])
				for n := range last {
					send(n+1, "duplicate")
				}
			}
			s.Pass(3 * time.Minute)
			if n := hiddenConsumers(st); n > 0 {
				t.Errorf("%d hidden consumers outlast the duplicate window", n)
			}
		})
	}
	f("max_msgs", func(c *api.StreamConfig) { c.MaxMsgs = 1 })
	f("max_bytes", func(c *api.StreamConfig) { c.MaxBytes = 100 })
	f("key", func(c *api.StreamConfig) { c.MaxMsgsPerSubject = 1 })
	f("rollup", func(c *api.StreamConfig) { c.AllowRollup = true }, "Nats-Rollup: all")
	f("no interest", func(c *api.StreamConfig) { c.Retention = api.RetentionInterest })
	f("TTL", func(c *api.StreamConfig) { c.AllowMsgTTL = true }, "Nats-TTL: 1s")
}

func TestSavedIDsAreDividedIntoParts(t *testing.T) {
	const idBytes, messages = 32 << 10, 7 << 20 / (32 << 10)
	s := shardtest.New(t)
	st := s.Create(s.NewStream("S", func(c *api.StreamConfig) { c.MaxMsgs = 1 }))
	send := func(n int, reply string) {
		s.Publish(st, reply, "", fmt.Sprint("Nats-Msg-Id: ", n, strings.Repeat("x", idBytes)))
		s.Run()
	}
	for n := 1; n <= messages; n++ {
		send(n, "")
	}
	st = s.Recover(s.Restart()[0])
	send(1, "r")
	s.Want("r: duplicate 1")
	if n := hiddenConsumers(st); n != 4 {
		t.Errorf("the ids are in %d parts", n)
	}
}

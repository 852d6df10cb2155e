package replicated

import (
	"bytes"
	"encoding/json"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"peregrine/conformance/harness"
)

const damagedMessages = 60

// fillNoise stores messages of 20 kB that cannot be compressed. Each one begins with its sequence.
func fillNoise(c *client) (bodies [][]byte) {
	random := rand.NewChaCha8([32]byte{})
	for seq := range damagedMessages {
		body := fmt.Appendf(nil, "message %06d %s", seq+1, make([]byte, 20_000))
		_, _ = random.Read(body[15:]) // it never fails
		m := c.entry("a", "")
		m.Data = body
		c.expect(0, m)
		bodies = append(bodies, body)
	}
	c.current()
	return bodies
}

// flipBlock inverts one bit in the largest block of a server that is not running. at returns its place.
func flipBlock(c *client, server int, at func(content []byte) int) {
	c.Helper()
	blocks := files(c.cluster.Dir(server))
	maps.DeleteFunc(blocks, func(path string, _ int64) bool {
		return filepath.Ext(path) != ".blk" || strings.Contains(path, "quarantine")
	})
	path := slices.MaxFunc(slices.Collect(maps.Keys(blocks)), func(a, b string) int { return int(blocks[a] - blocks[b]) })
	content, err := os.ReadFile(path)
	c.must(err)
	content[at(content)] ^= 4
	c.must(os.WriteFile(path, content, 0o600))
}

func inMessage(seq int) func([]byte) int {
	return func(content []byte) int { return bytes.Index(content, fmt.Appendf(nil, "message %06d ", seq)) + 100 }
}

// readAll reads the stream with a new consumer of the stock client.
func readAll(c *client, n int) (bodies [][]byte) {
	c.Helper()
	var consumer jetstream.Consumer
	c.await("a consumer", func() (err error) {
		consumer, err = c.js().OrderedConsumer(c.Context(), c.name, jetstream.OrderedConsumerConfig{})
		return err
	})
	c.await("all messages", func() error {
		batch, err := consumer.Fetch(n-len(bodies), jetstream.FetchMaxWait(attempt))
		if err != nil {
			return err
		}
		for m := range batch.Messages() {
			bodies = append(bodies, m.Data())
		}
		return c.differs(fmt.Sprint(n), len(bodies))
	})
	return bodies
}

func (c *client) equalBodies(want, got [][]byte) {
	c.Helper()
	if !slices.EqualFunc(want, got, bytes.Equal) {
		c.Fatalf("%s: the consumer has got other messages than were published", c.name)
	}
}

type damageAdvisory struct {
	Server   string
	Messages int
	Lost     []int
}

func nextDamage(c *client, sub *nats.Subscription) (a damageAdvisory) {
	c.Helper()
	c.must(json.Unmarshal(c.receive(sub).Data, &a))
	return a
}

// Bits flip on every replica in different places. Each replica fetches its damaged messages from the others, clients get
// all messages, and the operator is told. Afterwards the files are sound.
func TestRepairFromPeers(t *testing.T) {
	t.Parallel()
	for name, config := range map[string][2]string{"plain": {},
		"encrypted and compressed": {", key: a-key-for-this-test", `"compression":"s2"`}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			o := options(3)
			o.JetStream += config[0]
			cluster := harness.StartCluster(t, o)
			c := connect(t, cluster)
			c.create(config[1])
			want := fillNoise(c)
			cluster.StopInTurn()
			for _, i := range cluster.All() {
				if config[0] == "" {
					flipBlock(c, i, inMessage(10+i)) // neighbours, so the damaged chunks overlap
					continue
				}
				flipBlock(c, i, func(content []byte) int { // a chunk begins at a multiple of 4 KiB, and ends with zeros
					at := len(content) * (1 + 2*i) / 7 &^ 4095
					return at + 70
				})
			}
			cluster.Start(cluster.All()...)
			cluster.AwaitHealth(cluster.All()...)
			c = c.via(0)
			advisories, repaired := c.listen("$JS.EVENT.ADVISORY.STREAM.REPAIR.§", ""), map[string]bool{}
			for i, s := range cluster.Servers { // the first leader may have been repaired before the subscription
				if s.Log.Count("has repaired") > 0 {
					repaired[fmt.Sprint("n", i)] = true
				}
			}
			c.onEach(func() { c.equalBodies(want, readAll(c, len(want))) })
			for _, s := range cluster.Servers {
				c.await("a repair", func() error { return c.differs("true", s.Log.Count(`has repaired \d+ damaged messages`) > 0) })
			}
			for len(repaired) < 3 {
				a := nextDamage(c, advisories)
				c.equal("true", a.Messages > 0)
				repaired[a.Server] = true
			}
			c.holds(extent{messages: len(want), first: 1, last: len(want)})

			cluster.StopInTurn()
			cluster.Start(cluster.All()...)
			c = c.via(0)
			c.onEach(func() { c.equalBodies(want, readAll(c, len(want))) })
			for _, s := range cluster.Servers {
				c.equal("0", s.Log.Count("damage"))
			}
		})
	}
}

// A message that is damaged on all replicas is removed from all of them, and never in silence. The others stay.
func TestMessageLostEverywhere(t *testing.T) {
	t.Parallel()
	cluster := harness.StartCluster(t, options(3))
	c := connect(t, cluster)
	c.create(`"deny_delete":true`)
	want := fillNoise(c)
	cluster.StopInTurn()
	for _, i := range cluster.All() {
		flipBlock(c, i, inMessage(20))
	}
	cluster.Start(cluster.All()...)
	cluster.AwaitHealth(cluster.All()...)
	c = c.via(0)
	advisories := c.listen("$JS.EVENT.ADVISORY.STREAM.MESSAGES_LOST.§", "")
	want = slices.Delete(want, 19, 20)
	c.onEach(func() { c.equalBodies(want, readAll(c, len(want))) })
	c.equal("[20]", nextDamage(c, advisories).Lost)
	c.holds(extent{messages: len(want), first: 1, last: damagedMessages})
	logged := 0
	for _, s := range cluster.Servers {
		logged += s.Log.Count("has lost 1 messages between the sequences 20 and 20")
	}
	c.equal("true", logged > 0)
}

// With max_age, a leader reads the oldest message when it starts, and each other message when it expires.
func TestExpiryOfDamagedMessages(t *testing.T) {
	t.Parallel()
	const config = `"max_age":%d,"duplicate_window":100000000` // with 100 ms, no leader reads old message ids
	for name, test := range map[string]struct {
		damaged [3]int // the sequence on each server
		first   int    // the first sequence after the repair
	}{
		"oldest on two replicas": {[3]int{2, 2, 40}, 2},
		"oldest on all replicas": {[3]int{2, 2, 2}, 3},
		"later on each replica":  {[3]int{20, 30, 40}, 2},
		"later on all replicas":  {[3]int{20, 20, 20}, 2},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			cluster := harness.StartCluster(t, options(3))
			c := connect(t, cluster)
			c.create(fmt.Sprintf(config, time.Hour))
			fillNoise(c)
			c.api("STREAM.PURGE.§", `{"seq":2}`) // the time of a block's first message is known without a read
			c.current()
			cluster.StopInTurn()
			for i, seq := range test.damaged {
				flipBlock(c, i, inMessage(seq))
			}
			cluster.Start(cluster.All()...)
			c = c.via(0)
			c.onEach(func() {
				c.holds(extent{messages: damagedMessages + 1 - test.first, first: test.first, last: damagedMessages})
			})

			c.update(fmt.Sprintf(config, time.Second))
			c.onEach(func() { c.holds(extent{messages: 0, first: damagedMessages + 1, last: damagedMessages}) })
			for _, s := range cluster.Servers { // a reload discards repairs, so expiry might never pass several damaged blocks
				c.equal("0", s.Log.Count("reloads after a failed read"))
			}
		})
	}
}

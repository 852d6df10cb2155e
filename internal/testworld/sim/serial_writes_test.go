package sim

import (
	"fmt"
	"math"
	"slices"
	"testing"
	"time"

	"peregrine/internal/testworld/sim/node"
	"peregrine/jetstream/store"
)

// These tests count the writes in a row that an operation waits for, on cloud volumes. A write takes so long that the network and the
// CPU add less than a tenth of it.
const writeTime = 80 * time.Millisecond

// onVolumes gives a server about its default sizes, and a slow disk.
func onVolumes(s *node.Settings) {
	*s = node.Settings{Servers: s.Servers, Loops: s.Loops, Shards: s.Shards, Workers: 4, Cipher: store.NoCipher, WriteTime: writeTime,
		Roomy: true, Segment: 4 << 20, LogSegments: 32, Memory: 64 << 20, MemoryLimit: 1 << 30, BufferedMsgs: 100_000,
		LaneBytes: 8 << 20, Window: 8 << 20, Uncommitted: 4 << 20, RaftInbox: 64 << 20}
}

// playOnVolumes runs a script on one server and on three. The stream S exists, with the consumer D, and requests go to its leader.
func playOnVolumes(t *testing.T, script func(*scene)) {
	for _, servers := range []int{1, 3} {
		t.Run(fmt.Sprint(servers), func(t *testing.T) {
			play(t, servers, 2, func(c *scene) {
				c.Sleep(10 * time.Second)
				c.create("S", "file", servers)
				if servers > 1 {
					_, members := c.settle("S")
					c.via = members[0]
				} else {
					c.via = c.nodes[0]
				}
				c.publish("S", 1, 20)
				c.Sleep(20 * time.Second) // the server creates the folder of the stream
				c.publish("S", 21, 22)
				script(c)
			}, onVolumes)
		})
	}
}

// A caller is a client that sends one request at a time.
type caller struct {
	*scene
	conn  *node.Conn
	inbox string
}

func (c *scene) newCaller(n *node.Node) *caller {
	c.inboxes++
	k := &caller{c, n.Dial(false), fmt.Sprint("_INBOX.caller", c.inboxes)}
	k.conn.Subscribe(k.inbox)
	return k
}

func (k *caller) next() node.Message {
	m, err := k.conn.Next(time.Minute)
	k.require(err == nil, "%s: %v", k.inbox, err)
	return m
}

func (k *caller) request(subject string, payload []byte) node.Message {
	k.conn.Publish(node.Message{To: subject, Reply: k.inbox, Payload: payload})
	return k.next()
}

func (k *caller) store(size int) {
	ack := k.request("S", make([]byte, size))
	k.require(slices.Contains(ack.Payload, 'q') && len(ack.Payload) < 40, "no acknowledgement: %s", ack.Payload)
}

// timings has the durations of operations, in writes.
type timings []float64

func (w *timings) measure(c *scene, operation func()) {
	begun := c.Now()
	operation()
	*w = append(*w, float64(c.Now()-begun)/float64(writeTime))
}

// expect fails the scene if a quantile exceeds a limit.
func (w timings) expect(c *scene, operation string, quantile, limit float64) {
	slices.Sort(w)
	got := w[int(quantile*float64(len(w)-1))]
	c.require(got <= limit, "%s waits for %.2f writes at p%.0f, want at most %.2f", operation, got, 100*quantile, limit)
}

// together runs n tasks, and waits for their end.
func (c *scene) together(n int, task func(i int)) {
	running := n
	for i := range n {
		c.Spawn(fmt.Sprint("caller ", i), func() {
			task(i)
			running--
		})
	}
	c.require(c.Wait(time.Hour, func() bool { return running == 0 }), "%d callers have not ended", running)
}

// publishTogether lets synchronous publishers begin during one write. They take the servers in turn.
func (c *scene) publishTogether(publishers int, servers ...*node.Node) (w timings) {
	r := c.Random("starts")
	c.together(publishers, func(i int) {
		k := c.newCaller(servers[i%len(servers)])
		c.Sleep(writeTime + time.Duration(r.Int64N(int64(writeTime))))
		for range 30 {
			w.measure(c, func() { k.store(512) })
		}
	})
	return w
}

func TestSerialWritesOfSynchronousPublishers(t *testing.T) {
	playOnVolumes(t, func(c *scene) {
		for _, publishers := range []int{2, 10, 100} {
			c.publishTogether(publishers, c.via).expect(c, fmt.Sprint(publishers, " publishers"), 0.5, 1.1)
		}
		c.publishTogether(10, c.nodes...).expect(c, "10 publishers on all servers", 0.5, 1.1)
	})
}

// The publisher follows others that have made the server gather, and it mixes its publishes with other requests.
func TestSerialWritesOfALonePublisher(t *testing.T) {
	playOnVolumes(t, func(c *scene) {
		c.publishTogether(10, c.via)
		c.Sleep(4 * writeTime)
		k := c.newCaller(c.via)
		var w timings
		for i := range 40 {
			w.measure(c, func() { k.store(1 << (i % 12)) })
			if i%10 == 9 {
				w.measure(c, func() { c.call("STREAM.MSG.DELETE.S", fmt.Sprintf(`{"seq":%d,"no_erase":true}`, i), nil) })
			}
		}
		w.expect(c, "a lone client", 1, 1.15)
	})
}

// Without any wait, such a publish takes half of the write under way and its own.
func TestSerialWritesOfRandomArrivals(t *testing.T) {
	playOnVolumes(t, func(c *scene) {
		r := c.Random("arrivals")
		var w timings
		starts := make([]time.Duration, 600)
		for i := 1; i < len(starts); i++ {
			starts[i] = starts[i-1] + time.Duration(math.Round(r.ExpFloat64()*100))*writeTime/400
		}
		c.together(len(starts), func(i int) {
			c.Sleep(starts[i])
			k := c.newCaller(c.via)
			w.measure(c, func() { k.store(128) })
			k.conn.Close()
		})
		w.expect(c, "a random arrival", 0.5, 1.65)
		w.expect(c, "a random arrival", 0.9, 2.05)
	})
}

func TestSerialWritesOfALargeMessage(t *testing.T) {
	playOnVolumes(t, func(c *scene) {
		k := c.newCaller(c.via)
		for _, size := range []int{256 << 10, 512 << 10} {
			var w timings
			for range 15 {
				w.measure(c, func() { k.store(size) })
				c.Sleep(2 * writeTime)
			}
			w.expect(c, fmt.Sprint("a message of ", size), 0.75, 1.15)
		}
	})
}

func TestSerialWritesAfterABurst(t *testing.T) {
	playOnVolumes(t, func(c *scene) {
		k := c.newCaller(c.via)
		const burst = 1500
		for range burst {
			k.conn.Publish(node.Message{To: "S", Reply: k.inbox, Payload: make([]byte, 4000)})
		}
		for range burst {
			k.next()
		}
		var w timings
		for i := range 40 { // a light load, so that the log does not rest
			w.measure(c, func() { k.store(512) })
			if i == 11 {
				w = nil
			}
			c.Sleep(writeTime)
		}
		w.expect(c, "a publish after a burst", 0.75, 1.1)
	})
}

// A replicated delivery waits for its own record, so that the next leader knows its count.
func TestSerialWritesOfAConfirmedAcknowledgement(t *testing.T) {
	playOnVolumes(t, func(c *scene) {
		k := c.newCaller(c.via)
		var jobs, infos timings
		next := func() node.Message { return k.request("$JS.API.CONSUMER.MSG.NEXT.S.D", []byte("1")) }
		for range 15 {
			jobs.measure(c, func() { k.request(next().Reply, []byte("+ACK")) })
		}
		jobs.expect(c, "a job", 0.9, map[int]float64{1: 1.1, 3: 2.2}[len(c.nodes)])
		for range 5 {
			next()
			infos.measure(c, func() { c.call("CONSUMER.INFO.S.D", "", nil) })
		}
		infos.expect(c, "the info after a delivery", 1, 1.1)
	})
}

// A delivery that nobody waits for still reaches the disk soon.
func TestLazyRecordsSurviveAPowerCut(t *testing.T) {
	playOnVolumes(t, func(c *scene) {
		k := c.newCaller(c.via)
		m := k.request("$JS.API.CONSUMER.MSG.NEXT.S.D", []byte("1"))
		k.conn.Publish(node.Message{To: m.Reply})
		c.Sleep(2*writeTime + writeTime/4)
		for _, n := range c.nodes {
			n.Outage(node.PowerCut, time.Second)
		}
		c.Sleep(node.RecoveryTime)
		var info struct {
			AckFloor struct {
				Seq int `json:"stream_seq"`
			} `json:"ack_floor"`
		}
		c.call("CONSUMER.INFO.S.D", "", &info)
		c.require(info.AckFloor.Seq == 1, "the ack floor is %d", info.AckFloor.Seq)
	})
}

func TestSerialWritesOfAWatcher(t *testing.T) {
	playOnVolumes(t, func(c *scene) {
		follower := c.nodes[(slices.Index(c.nodes, c.via)+1)%len(c.nodes)]
		k, subscriber, reader := c.newCaller(c.via), c.newCaller(c.via), c.newCaller(follower)
		c.Sleep(4 * writeTime)
		var watches, gets timings
		for i := range 10 {
			name := fmt.Sprint("W", i)
			watches.measure(c, func() {
				k.request("$JS.API.CONSUMER.CREATE.S."+name, fmt.Appendf(nil, `{"stream_name":"S","config":{"name":%q,"deliver_subject":%q,`+
					`"deliver_policy":"last","ack_policy":"none","mem_storage":true,"num_replicas":1}}`, name, subscriber.inbox))
				c.require(subscriber.next().Reply != "", "no delivery")
				k.request("$JS.API.CONSUMER.DELETE.S."+name, nil)
			})
			gets.measure(c, func() { reader.request("$JS.API.DIRECT.GET.S", []byte(`{"seq":1}`)) })
		}
		watches.expect(c, "a watch", 1, 0.3)
		gets.expect(c, "a get beside watchers", 1, 0.1)
	})
}

package replicated

import (
	"encoding/json"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"peregrine/conformance/harness"
)

// partners are the accounts of TestStreamsAndConsumers. Clients without a login are in OWN.
const partners = `
max_payload: 34MB
no_auth_user: own
accounts {
  $SYS { users: [{user: admin, password: admin}] }
  OWN { jetstream: enabled, users: [{user: own, password: own}], exports: [
    {service: "$JS.API.>", response: stream}, {service: "$JS.ACK.>"}, {service: "$JS.FC.>"}, {service: "*.a"}, {stream: "shared.>"}] }
  COPIER { jetstream: enabled, users: [{user: copier, password: copier}], imports: [
    {service: {account: OWN, subject: "$JS.API.>"}, to: "own.API.>"}, {service: {account: OWN, subject: "$JS.FC.>"}},
    {stream: {account: OWN, subject: "shared.>"}}] }
  GUEST { users: [{user: guest, password: guest}], imports: [
    {service: {account: OWN, subject: "$JS.API.>"}}, {service: {account: OWN, subject: "$JS.ACK.>"}},
    {service: {account: OWN, subject: "*.a"}}, {stream: {account: OWN, subject: "shared.>"}}] }
  ONE_file { jetstream: enabled, limits { max_connections: 1 }, users: [{user: one_file, password: one_file}] }
  ONE_memory { jetstream: enabled, limits { max_connections: 1 }, users: [{user: one_memory, password: one_memory}] }
}`

// TestStreamsAndConsumers is like TestBehaviour, on a cluster with several accounts and small limits for batches.
// No other test runs beside it, for the reason of TestBehaviour.
func TestStreamsAndConsumers(t *testing.T) {
	o := options(3)
	o.Config, o.JetStream = partners, o.JetStream+`, limits { batch { max_inflight_per_stream: 2, max_msgs: 20 } }`
	cluster := harness.StartCluster(t, o)
	var wg sync.WaitGroup
	for _, list := range [][]behaviour{slices.Concat(storing, batching), slices.Concat(delivering, releasing), copying} {
		wg.Go(func() {
			together(t, 2*len(list), func(i int) (string, func(*testing.T)) {
				storage := []string{"file", "memory"}[i%2]
				return list[i/2].name + " in " + storage, func(t *testing.T) {
					c := connect(t, cluster, i%3)
					c.storage = storage
					list[i/2].run(c)
				}
			})
		})
	}
	wg.Wait()
	cluster.AwaitHealth(cluster.All()...)
}

// sized returns the size of a case: the second one with SOAK=1.
func sized(usual, soak int) int {
	if os.Getenv("SOAK") != "" {
		return soak
	}
	return usual
}

// loggedIn returns a client of the same stream with another user, whose password is its name.
func (c *client) loggedIn(user string, server int) *client {
	c.Helper()
	other := *c
	c.await("a connection", func() (err error) {
		other.nc, err = nats.Connect(c.cluster.URL(server), nats.Timeout(attempt), nats.UserInfo(user, user), nats.IgnoreDiscoveredServers())
		return err
	})
	c.Cleanup(other.nc.Close)
	return &other
}

// beside returns a client whose server does not lead the stream.
func (c *client) beside() *client {
	c.Helper()
	return c.via((c.leader(theStream) + 1) % c.cluster.Size)
}

// publishMany sends n messages in rounds of 500, and repeats those without a final answer. It returns the error codes with
// their counts, such as "map[0:10]".
func (c *client) publishMany(n int, message func(i int) *nats.Msg) string {
	c.Helper()
	codes := map[int]int{}
	for first := 0; first < n; first += 500 {
		open := map[string]*nats.Msg{}
		for i := first; i < min(first+500, n); i++ {
			open[fmt.Sprint(i)] = message(i)
		}
		c.await("the answers to many messages", func() error { return c.publishRound(open, codes) })
	}
	return fmt.Sprint(codes)
}

func (c *client) publishRound(open map[string]*nats.Msg, codes map[int]int) error {
	inbox := nats.NewInbox() + "."
	sub, err := c.nc.SubscribeSync(inbox + "*")
	c.must(err)
	defer sub.Unsubscribe()
	for key, m := range open {
		m.Reply = inbox + key
		c.must(c.nc.PublishMsg(m))
	}
	for range len(open) {
		reply, err := sub.NextMsg(attempt)
		if err != nil {
			return err
		}
		var a answer
		if json.Unmarshal(reply.Data, &a) == nil && !slices.Contains([]int{10158, 10164, 10167}, a.Error.Code) {
			codes[a.Error.Code]++
			delete(open, strings.TrimPrefix(reply.Subject, inbox))
		}
	}
	return c.differs("0", len(open))
}

// messageAt returns a message of the stream.
func (c *client) messageAt(seq int) answer {
	c.Helper()
	return c.api("STREAM.MSG.GET.§", fmt.Sprintf(`{"seq":%d}`, seq))
}

// hasHeader checks a header of a stored message.
func (c *client) hasHeader(seq int, line string) {
	c.Helper()
	if block := string(c.messageAt(seq).Message.Hdrs); !strings.Contains(block, c.expand(line)+"\r\n") {
		c.Fatalf("message %d has the header %q, want %q", seq, block, line)
	}
}

var storing = []behaviour{
	{"many duplicates cause no warning", func(c *client) {
		c.create("")
		n := sized(2000, 20_000)
		c.equal(fmt.Sprint(map[int]int{0: n}), c.beside().publishMany(n, func(int) *nats.Msg { return c.entry("a", "", "Nats-Msg-Id: one") }))
		c.agree(extent{messages: 1, first: 1, last: 1})
		for _, s := range c.cluster.Servers {
			c.equal("0", s.Log.Count(`\[(WRN|ERR)\].* > `+c.name+`'.* lag`))
		}
	}},
	{"discard new never passes max_bytes", func(c *client) {
		c.create(`"discard":"new","max_bytes":10500`)
		body := strings.Repeat("x", 1000)
		taken := len(c.race(30, func(int) *nats.Msg { return c.entry("a", body) })[0])
		c.equal("true true", taken >= 9, c.info().State.Bytes <= 10500)
		c.agree(extent{messages: taken, first: 1, last: taken})
	}},
	{"a record above the limit of the store", func(c *client) {
		c.create("")
		if c.storage == "file" {
			c.expect(10077, c.entry("a", strings.Repeat("x", 32<<20)))
		}
		c.fill(1, "a")
		c.agree(extent{messages: 1, first: 1, last: 1})
	}},
	{"republish has the stored time, and follows updates (ADR-28)", func(c *client) {
		copies := c.listen("copy.§.>", "")
		const republish = `"republish":{"src":"§.>","dest":"copy.§.>"}`
		c.create("")
		c.fill(2, "a", "b")
		c.update(republish)
		c.move(theStream)
		c.fill(1, "a")
		h := c.receive(copies).Header
		at, err := time.Parse(time.RFC3339Nano, h.Get("Nats-Time-Stamp"))
		c.must(err)
		c.equal("3 1 true", h.Get("Nats-Sequence"), h.Get("Nats-Last-Sequence"), at.Equal(c.messageAt(3).Message.Time))
		c.update("")
		c.move(theStream)
		c.fill(1, "a")
		c.update(republish)
		c.fill(1, "b")
		c.equal("5", c.receive(copies).Header.Get("Nats-Sequence"))
	}},
	{"copies without TTLs keep the message and its header (ADR-43)", func(c *client) {
		c.create(`"allow_msg_ttl":true`)
		mirror, target := c.sibling("m"), c.sibling("s")
		mirror.create(c.expand(`"subjects":null,"mirror":{"name":"§"}`))
		target.create(c.expand(`"sources":[{"name":"§"}]`))
		c.fill(1, "a")
		mirror.holds(extent{messages: 1, first: 1, last: 1})
		target.holds(extent{messages: 1, first: 1, last: 1})
		c.publish("a", "", "Nats-TTL: 4s")
		c.holds(extent{messages: 1, first: 1, last: 2})
		for _, kept := range []*client{mirror, target} {
			kept.agree(extent{messages: 2, first: 1, last: 2})
			kept.hasHeader(2, "Nats-TTL: 4s")
		}
	}},
	{"a short TTL is raised to that of delete markers (ADR-43)", func(c *client) {
		c.create(`"allow_msg_ttl":true,"subject_delete_marker_ttl":3600000000000,"allow_rollup_hdrs":true`)
		c.publish("a", "", "Nats-TTL: 1s")
		c.hasHeader(1, "Nats-TTL: 3600")
	}},
	{"no delete marker after a newer message (ADR-43)", func(c *client) {
		c.create(`"allow_msg_ttl":true,"subject_delete_marker_ttl":3000000000,"allow_rollup_hdrs":true`)
		c.must(c.nc.PublishMsg(c.entry("a", "", "Nats-TTL: 1s"))) // waiting for its ack could outlast the TTL
		c.publish("a", "")
		c.move(theStream)
		c.agree(extent{messages: 1, first: 2, last: 2})
	}},
	{"a schedule has a roll-up and a TTL, and ends with its deletion (ADR-51)", func(c *client) {
		c.create(`"allow_msg_schedules":true,"allow_msg_ttl":true,"allow_rollup_hdrs":true`)
		c.fill(2, "due")
		c.publish("plan", "", "Nats-Schedule: @every 1s", "Nats-Schedule-Target: §.due", "Nats-Schedule-Rollup: sub", "Nats-Schedule-TTL: 2s")
		c.move(theStream)
		c.await("two runs", func() error { return c.differs("true", c.info().State.LastSeq >= 5) })
		s := c.info().State
		c.equal("3 true", s.FirstSeq, s.Msgs <= 2)
		c.api("STREAM.MSG.DELETE.§", `{"seq":3}`)
		last := c.info().State.LastSeq
		c.move(theStream)
		c.agree(extent{messages: 0, first: last + 1, last: last}) // the TTL is longer than the interval
	}},
	{"a message is deleted once", func(c *client) {
		c.create("")
		c.fill(3, "a")
		c.api("STREAM.MSG.DELETE.§", `{"seq":2}`)
		c.move(theStream)
		c.expect(10043, c.call("STREAM.MSG.DELETE.§", `{"seq":2}`))
		c.expect(10037, c.call("STREAM.MSG.GET.§", `{"seq":2}`))
	}},
}

// A fastBatch is a publisher of fast ingest.
type fastBatch struct {
	*client
	id      string
	answers *nats.Subscription
}

// These are operations of a fast batch.
const fastStart, fastAppend, fastCommit = 0, 1, 2

func (c *client) fastBatch(id string) *fastBatch {
	return &fastBatch{c, id, c.listen("fast.§."+id+".>", "")}
}

func (b *fastBatch) send(number, operation int, headers ...string) {
	m := b.message("§.a", "", headers...)
	m.Reply = b.expand(fmt.Sprintf("fast.§.%s.100.fail.%d.%d.$FI", b.id, number, operation))
	b.must(b.nc.PublishMsg(m))
}

// hears waits for an answer that has a text.
func (b *fastBatch) hears(text string) {
	b.Helper()
	for {
		answer := string(b.receive(b.answers).Data)
		if strings.Contains(answer, text) {
			return
		}
		if !strings.Contains(answer, `"type":"ack"`) {
			b.Fatalf("got %s, want %s", answer, text)
		}
	}
}

var batching = []behaviour{
	{"a transform applies once in batches (ADR-50)", func(c *client) {
		c.create(`"allow_atomic":true,"allow_batched":true,"subject_transform":{"src":"§.>","dest":"§.t.>"}`)
		c.fill(1, "a")
		c.expect(0, c.commit("atomic", 1, "Nats-Expected-Last-Subject-Sequence: 1"))
		b := c.fastBatch("b")
		b.send(1, fastCommit, "Nats-Expected-Last-Subject-Sequence: 2")
		b.hears(`"seq":3,"batch":"b"`)
		c.equal("§.t.a §.t.a", c.messageAt(2).Message.Subject, c.messageAt(3).Message.Subject)
		c.agree(extent{messages: 3, first: 1, last: 3})
	}},
	{"a refused atomic batch changes no counter (ADR-50)", func(c *client) {
		c.create(`"allow_atomic":true,"allow_msg_counter":true`)
		c.publish("a", "", "Nats-Incr: +1")
		c.expect(0, c.message("§.a", "", "Nats-Batch-Id: b", "Nats-Batch-Sequence: 1", "Nats-Incr: +10"))
		c.expect(10169, c.commit("b", 2))
		c.equal("2", c.publish("a", "", "Nats-Incr: +1").Val)
		c.agree(extent{messages: 2, first: 1, last: 2})
	}},
	{"a fast batch goes on with the next leader (ADR-50)", func(c *client) {
		c.create(`"allow_batched":true`)
		b := c.fastBatch("b")
		b.send(1, fastStart)
		b.send(2, fastAppend)
		b.send(3, fastAppend)
		c.holds(extent{messages: 3, first: 1, last: 3})
		c.move(theStream)
		b.hears(`"type":"ack","seq":3,`)
		b.send(4, fastCommit)
		b.hears(`"seq":4,"batch":"b","count":4`)
		c.agree(extent{messages: 4, first: 1, last: 4})
	}},
	{"limits of batches (ADR-50)", func(c *client) {
		c.create(`"allow_atomic":true,"allow_batched":true`)
		c.batch("large", 1, 20)
		c.batch("second", 1, 1)
		c.expect(10210, c.commit("third", 1))
		c.expect(10199, c.commit("large", 21))
		c.expect(10176, c.commit("large", 2))
		b := c.fastBatch(strings.Repeat("x", 65))
		b.send(1, fastStart)
		b.hears(`"err_code":10207`)
		c.agree(extent{messages: 0, first: 0, last: 0})
	}},
}

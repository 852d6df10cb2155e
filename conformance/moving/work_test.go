package moving

import (
	"fmt"
	"strings"
	"testing"

	"peregrine/conformance/harness"
)

// text returns a payload of about n bytes.
func text(i, n int) string { return strings.Repeat(fmt.Sprintf("%d,", i*7919), n/2+1)[:n] }

// smallBlocks makes nats-server write blocks of 32 KB.
const smallBlocks = `,"max_bytes":127000`

// fillOrders leaves a stream with all kinds of deletions, and consumers in all states.
func fillOrders(c *client) {
	c.stream("ORDERS", `,"description":"<größer & kleiner>","metadata":{"team":"a"},"duplicate_window":3153600000000000000`+smallBlocks)
	for i := 1; i <= 120; i++ {
		c.send(fmt.Sprint("ORDERS.", i%5), text(i, i*i%1700), "Nats-Msg-Id", fmt.Sprint("id", i))
	}
	c.api("STREAM.PURGE.ORDERS", `{"seq":4}`)
	c.api("STREAM.PURGE.ORDERS", `{"filter":"ORDERS.3","keep":2}`)
	c.api("STREAM.MSG.DELETE.ORDERS", `{"seq":10}`) // erased
	c.api("STREAM.MSG.DELETE.ORDERS", `{"seq":11,"no_erase":true}`)
	c.api("STREAM.MSG.DELETE.ORDERS", `{"seq":120,"no_erase":true}`)

	c.consumer("ORDERS", "busy", `,"description":"acknowledges some"`)
	for i, m := range c.take("ORDERS", "busy", 12) {
		if i < 3 || i%2 == 0 {
			c.answer(m, "+ACK")
		} else if i == 5 {
			c.answer(m, "-NAK")
			c.take("ORDERS", "busy", 1)
		}
	}
	c.consumer("ORDERS", "idle", `,"filter_subjects":["ORDERS.1","ORDERS.2"]`)
	c.consumer("ORDERS", "new", `,"deliver_policy":"new"`)
	c.consumer("ORDERS", "later", `,"deliver_policy":"by_start_sequence","opt_start_seq":100`)
	c.consumer("ORDERS", "push", `,"deliver_subject":"nobody.listens","deliver_group":"g"`)
	c.consumer("ORDERS", "all", `,"ack_policy":"all"`)
	c.answer(c.take("ORDERS", "all", 6)[3], "+ACK")
	c.consumer("ORDERS", "none", `,"ack_policy":"none"`)
	c.take("ORDERS", "none", 7)
	c.api("CONSUMER.CREATE.ORDERS.passing",
		`{"stream_name":"ORDERS","config":{"name":"passing","ack_policy":"explicit","inactive_threshold":3600000000000}}`)
}

// fill makes streams of every kind that nats-server 2.10 has.
func fill(t *testing.T, s *harness.Server) {
	c := connect(t, s, accounts[0])
	fillOrders(c)

	c.stream("PACKED", `,"compression":"s2"`+smallBlocks)
	for i := 1; i <= 330; i++ { // the limit removes the oldest ones
		c.send("PACKED.x", text(i, 900))
	}
	c.stream("KV", `,"max_msgs_per_subject":2,"allow_rollup_hdrs":true,"discard":"new","allow_direct":true`)
	for i := 1; i <= 60; i++ {
		c.send(fmt.Sprint("KV.key", i*i%11), text(i, 20))
	}
	c.send("KV.key1", "", "Nats-Rollup", "sub", "KV-Operation", "PURGE")

	c.stream("QUEUE", `,"retention":"workqueue"`)
	c.consumer("QUEUE", "worker", "")
	c.stream("INTEREST", `,"retention":"interest"`)
	c.send("INTEREST.x", "nobody wants this")
	c.consumer("INTEREST", "one", "")
	c.consumer("INTEREST", "two", `,"filter_subject":"INTEREST.1"`)
	for i := range 10 {
		c.send("QUEUE.x", text(i, 30))
		c.send(fmt.Sprint("INTEREST.", i%2), text(i, 30))
	}
	for i, m := range append(c.take("QUEUE", "worker", 6), c.take("INTEREST", "one", 6)...) {
		if i != 2 {
			c.answer(m, "+ACK")
		}
	}
	c.await("QUEUE", 5)
	c.await("INTEREST", 7)

	c.stream("UNUSED", "")
	c.stream("LATE", `,"first_seq":1000`)
	c.stream("PURGED", "")
	c.send("PURGED.x", "a")
	c.send("PURGED.x", "b")
	c.api("STREAM.PURGE.PURGED", "")

	c = connect(t, s, accounts[1])
	c.stream("ORDERS", "")
	c.api("STREAM.CREATE.MIRROR", `{"name":"MIRROR","mirror":{"name":"ORDERS"}}`)
	c.api("STREAM.CREATE.SOURCED", `{"name":"SOURCED","sources":[{"name":"ORDERS","filter_subject":"ORDERS.1"}]}`)
	for i := range 8 {
		c.send(fmt.Sprint("ORDERS.", i%2), text(i, 30))
	}
	c.await("MIRROR", 8)
	c.await("SOURCED", 4)
	c.stream("SEALED", "")
	c.send("SEALED.x", text(1, 20<<10))
	c.api("STREAM.UPDATE.SEALED", `{"name":"SEALED","subjects":["SEALED.>"],"sealed":true}`)
}

// fillNewer adds what later versions have, and states that only a regular stop keeps.
func fillNewer(t *testing.T, s *harness.Server) {
	c := connect(t, s, accounts[0])
	c.stream("TIMED", `,"allow_msg_ttl":true,"allow_msg_schedules":true`)
	c.send("TIMED.long", "a", "Nats-TTL", "1000h")
	c.send("TIMED.never", "b", "Nats-TTL", "never")
	c.send("TIMED.plan", "c", "Nats-Schedule", "@at 2200-01-01T00:00:00Z", "Nats-Schedule-Target", "TIMED.due")
	c.stream("COUNT", `,"allow_msg_counter":true`)
	c.send("COUNT.x", "", "Nats-Incr", "+5")
	c.consumer("ORDERS", "paused", `,"pause_until":"2200-01-01T00:00:00Z"`)

	// A message that has reached the limit of deliveries stays in a stream with interest retention.
	c.stream("SPENT", `,"retention":"interest"`)
	c.consumer("SPENT", "once", `,"max_deliver":1`)
	c.send("SPENT.x", "refused")
	c.send("SPENT.x", "taken")
	c.answer(c.take("SPENT", "once", 1)[0], "-NAK")
	c.answer(c.take("SPENT", "once", 1)[0], "+ACK")
	c.await("SPENT", 1)
}

// sendToConsumers publishes a message that all consumers of a stream match, and waits until they count it. nats-server acknowledges
// the message before that.
func (c *client) sendToConsumers(stream string, headers ...string) object {
	c.t.Helper()
	pending := func(consumer string) int64 {
		return number(c.api("CONSUMER.INFO."+stream+"."+consumer, "")["num_pending"])
	}
	before := map[string]int64{}
	for _, consumer := range c.names("CONSUMER.NAMES."+stream, "consumers") {
		before[consumer] = pending(consumer)
	}
	ack := c.send(stream+".1", "", headers...)
	for consumer, n := range before {
		harness.Poll(c.t, "the new message in "+stream+"/"+consumer, func() bool { return pending(consumer) > n })
	}
	return ack
}

// goOn continues the work of fill, and returns what the clients see.
func goOn(t *testing.T, s *harness.Server) map[string]string {
	seen := map[string]string{}
	c := connect(t, s, accounts[0])
	seen["duplicate"] = fmt.Sprint(c.send("ORDERS.1", "again", "Nats-Msg-Id", "id56"))
	for _, stream := range c.names("STREAM.NAMES", "streams") {
		var headers []string
		if stream == "COUNT" {
			headers = []string{"Nats-Incr", "+1"}
		}
		seen[stream] = fmt.Sprint(c.sendToConsumers(stream, headers...))
		for _, consumer := range c.names("CONSUMER.NAMES."+stream, "consumers") {
			if consumer != "passing" {
				seen[stream+"/"+consumer] = fmt.Sprint(c.api("CONSUMER.INFO."+stream+"."+consumer, "")["created"])
			}
			if consumer == "push" || consumer == "paused" {
				continue
			}
			for i, m := range c.fetch(stream, consumer, 4) {
				seen[fmt.Sprint(stream, "/", consumer, "/", i)] = m.Reply
			}
		}
	}
	// Acknowledgements of deliveries from before the move count.
	for seq := 1; seq <= 18; seq++ {
		_, err := c.Request(fmt.Sprintf("$JS.ACK.ORDERS.busy.1.%d.1.0.0", seq), []byte("+ACK"), harness.Patience)
		harness.Must(t, err)
		seen[fmt.Sprint("pending after ", seq)] = fmt.Sprint(c.api("CONSUMER.INFO.ORDERS.busy", "")["num_ack_pending"])
	}
	c = connect(t, s, accounts[1])
	c.send("ORDERS.1", "new")
	c.await("MIRROR", 9)
	harness.Poll(t, "the copy", func() bool {
		m, err := c.Request("$JS.API.STREAM.MSG.GET.SOURCED", []byte(`{"last_by_subj":"ORDERS.1"}`), harness.Patience)
		harness.Must(t, err)
		return strings.Contains(string(m.Data), `"bmV3"`)
	})
	state := c.state("SOURCED")
	seen["sourced"] = fmt.Sprint(state["messages"], state["last_seq"])
	for name, reply := range seen { // the time of a new message differs
		if tokens := strings.Split(reply, "."); tokens[0] == "$JS" {
			tokens[len(tokens)-2] = ""
			seen[name] = strings.Join(tokens, ".")
		}
	}
	return seen
}

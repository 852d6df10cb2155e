package mqtt

import (
	"fmt"
	"strconv"
	"strings"
	"testing"

	"peregrine/conformance/harness"
)

// TestSubscriptionsInACluster begins subscriptions while another server publishes to their topics.
func TestSubscriptionsInACluster(t *testing.T) {
	t.Parallel()
	c := startCluster(t, harness.ClusterOptions{Size: 3}, ", stream_replicas: 3")
	c.server(0).plain(t, 5).insist(login{}).disconnect()
	rounds := soak(40, 1000)
	for i, kind := range []struct {
		keep bool
		qos  int
	}{{false, 0}, {false, 1}, {true, 1}} {
		x := c.on(t, 5)
		hub, p := x[i].connect(login{id: "hub", keep: kind.keep}), x[(i+1)%3].clean("p")
		got := map[string]int{}
		// until reads packets. The values of a topic never go back.
		until := func(done func(packet) bool) {
			for {
				m := hub.read()
				var topic string
				if _, err := fmt.Sscanf(m.text, "PUBLISH %s", &topic); err == nil {
					n := must(strconv.Atoi(m.payload))
					if n < got[topic] && m.text == fmt.Sprintf("PUBLISH %s q%d retain: %d", topic, m.qos, n) {
						t.Fatalf("%q follows the value %d", m.text, got[topic])
					}
					if got[topic] = n; m.qos == 1 {
						hub.send(pubAck(m.id))
					}
				} else if m.text != fmt.Sprint("SUBACK 0", kind.qos) {
					t.Fatalf("got %q and has %v", m.text, got)
				}
				if done(m) {
					return
				}
			}
		}
		for n := range rounds {
			topic := fmt.Sprint("~/state/", n)
			values := 1 + n%3
			for value := 1; value <= values; value++ {
				p.send(p.publishPacket(msg{topic: topic, payload: fmt.Sprint(value), qos: 1, id: value, retain: true}))
			}
			hub.send(hub.subscribePacket(1, nil, topic, kind.qos))
			subscribed := false
			until(func(m packet) bool {
				subscribed = subscribed || m.payload == ""
				return subscribed && got[topic] == values
			})
			for value := 1; value <= values; value++ {
				p.expect(fmt.Sprint("PUBACK ", value))
			}

			topic = fmt.Sprint("~/answer/", n)
			hub.send(hub.subscribePacket(2, nil, topic, kind.qos))
			until(func(m packet) bool { return m.payload == "" })
			p.pub(topic, 1, "1")
			until(func(packet) bool { return got[topic] == 1 })
		}
	}
}

// TestRetainedMessagesBelongToTheSession cuts a connection, and then kills the server, while a session gets retained messages.
func TestRetainedMessagesBelongToTheSession(t *testing.T) {
	t.Parallel()
	const n = 3000
	for _, filters := range []string{"wildcard", "exact"} {
		t.Run(filters, func(t *testing.T) {
			t.Parallel()
			x := start(t, harness.Peregrine, "", "").plain(t, 5)
			x.clean("p").flood(n, func(i int) msg { return msg{topic: fmt.Sprint("state/", i), payload: fmt.Sprint(i), retain: true} })
			app, list, got := login{id: "app", keep: true, props: props{pReceiveMax, 20}}, []any{"state/#", 1}, map[string]bool{}
			if filters == "exact" {
				for list = nil; len(list) < 2*n; {
					list = append(list, fmt.Sprint("state/", len(list)/2), 1)
				}
			}
			take := func(c *client, count int) {
				for len(got) < count {
					m := c.read()
					if m.qos != 1 {
						t.Fatalf("got %.100q after %d messages", m.text, len(got))
					}
					got[m.payload] = true
					c.send(pubAck(m.id))
				}
			}
			c := x.connect(app)
			c.send(c.subscribePacket(1, nil, list...))
			c.read()
			take(c, 100)
			c.cut()
			take(x.try(app, "CONNACK 00 present"), 1200)
			x.Kill()
			x = x.at(x.again(t))
			c = x.try(app, "CONNACK 00 present")
			take(c, n)
			c.cut()

			// The scan has ended, so a later connection gets no topic that was retained since.
			x.clean("p").retain("state/7", 0, "later")
			c = x.try(app, "CONNACK 00 present")
			x.clean("p").retain("end", 0, "end")
			c.send(c.subscribePacket(2, nil, "end", 0))
			for m := c.read(); m.payload != "end"; m = c.read() {
				c.send(pubAck(max(m.id, 1)))
				if m.payload == "later" || m.text == "EOF" {
					t.Fatalf("got %q", m.text)
				}
			}
		})
	}
}

// TestSubscriptionsDuringAFlood subscribes while a topic is retained all the time. No stored value follows a newer one, and the
// live messages have no gap, also if they take a detour behind the stored value.
func TestSubscriptionsDuringAFlood(t *testing.T) {
	t.Parallel()
	x := start(t, harness.Peregrine, "", "peregrine { loops: 3 }").plain(t, 5)
	p, value := x.clean("p"), 0
	for range soak(200, 5000) {
		c := x.clean("")
		for i := range 60 {
			if value++; i == 5 {
				c.send(c.subscribePacket(1, nil, "a", 0))
			}
			p.send(p.publishPacket(msg{topic: "a", payload: fmt.Sprint(value), retain: true}))
		}
		for newest, live := 0, 0; newest < value; {
			m := c.read()
			if m.text == "SUBACK 00" {
				continue
			}
			n, err := strconv.Atoi(m.payload)
			stored := strings.Contains(m.text, "retain")
			if err != nil || stored && n < newest || !stored && live > 0 && n != live+1 {
				t.Fatalf("%q follows %d", m.text, newest)
			}
			if newest = max(newest, n); !stored {
				live = n
			}
		}
		c.conn.Close()
	}
}

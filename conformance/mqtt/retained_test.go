package mqtt

import (
	"fmt"
	"slices"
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
					n := harness.Value(strconv.Atoi(m.payload))
					if n < got[topic] && m.text == fmt.Sprintf("PUBLISH %s q%d retain: %d", topic, m.qos, n) {
						t.Fatalf("%q follows the value %d", m.text, got[topic])
					}
					got[topic] = n
					if m.qos == 1 {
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

// retainedBehindAWindow retains more topics below ~/state than two reads take. It returns the last topic.
func retainedBehindAWindow(device *client) (last string) {
	const n = 1600
	device.flood(n, func(i int) msg { return msg{topic: fmt.Sprint("~/state/", i), payload: "old", retain: true} })
	device.retain("~/state/end", 1, "end")
	return fmt.Sprint("~/state/", n-1)
}

// valuesUpTo acknowledges messages until one has the payload stop. It returns the payloads of a topic.
func (c *client) valuesUpTo(stop, topic string) (values []string) {
	c.t.Helper()
	for {
		m := c.read()
		if !strings.HasPrefix(m.text, "PUBLISH ") {
			c.t.Fatalf("got %q", m.text)
		}
		if strings.HasPrefix(m.text, "PUBLISH "+topic+" ") {
			values = append(values, m.payload)
		}
		if m.qos == 1 {
			c.send(pubAck(m.id))
		}
		if m.payload == stop {
			return values
		}
	}
}

// A message without RETAIN arrives while the subscriber's window holds the retained messages back.
func TestRetainedValueFollowsNoNewerMessage(t *testing.T) {
	t.Parallel()
	s := start(t, harness.Peregrine, "", "peregrine { loops: 3 }")
	for name, c := range map[string]struct {
		keep         bool
		qos          int
		away, resume bool // the connection ends before the message, or after it
	}{
		"QoS 0": {}, "QoS 1": {qos: 1}, "kept, QoS 0": {keep: true}, "kept, QoS 1": {keep: true, qos: 1},
		"queued while away": {keep: true, qos: 1, away: true}, "taken by the former connection": {keep: true, qos: 1, resume: true},
	} {
		t.Run(name, func(t *testing.T) {
			x := s.on(t, 5)
			device, user := x.clean("device"), login{id: "app", keep: c.keep, props: props{pReceiveMax, 20}}
			last := retainedBehindAWindow(device)
			app := x.connect(user).sub("~/state/#", 1)
			if c.away {
				app.cut()
			}
			device.pub(last, c.qos, "new")
			device.ping()
			var got []string
			if c.resume {
				got = app.valuesUpTo("new", last)
				app.cut()
			}
			if c.away || c.resume {
				app = x.try(user, "CONNACK 00 present")
			}
			if got = append(got, app.valuesUpTo("end", last)...); len(got) == 0 || got[len(got)-1] != "new" {
				t.Errorf("the subscriber gets %q", got)
			}

			// The next subscription asks for the retained value again.
			if got = app.sub("~/state/#", 1).valuesUpTo("end", last); fmt.Sprint(got) != "[old]" {
				t.Errorf("after another SUBSCRIBE, the subscriber gets %q", got)
			}
		})
	}
}

// The session remembers the newer message when it moves to another server.
func TestRetainedValueFollowsNoNewerMessageAfterAMove(t *testing.T) {
	t.Parallel()
	x := startCluster(t, harness.ClusterOptions{Size: 3}, ", stream_replicas: 3").on(t, 5)
	device := x[0].insist(login{id: "device"})
	last := retainedBehindAWindow(device)
	app := x[1].connect(slowApp).sub("~/state/#", 1)
	device.pub(last, 1, "new")
	app.valuesUpTo("new", last)
	app.send(pingReq)
	for app.read().text != "PINGRESP" { // the server has the acknowledgement then
	}
	checkNoOldValue(x[2].try(slowApp, "CONNACK 00 present"), last)
}

var slowApp = login{id: "app", keep: true, props: append(props{pReceiveMax, 20}, forever...)}

// checkNoOldValue takes the remaining retained messages. The newer message may come again.
func checkNoOldValue(app *client, topic string) {
	app.t.Helper()
	if got := app.valuesUpTo("end", topic); slices.Contains(got, "old") {
		app.t.Errorf("after the newer message, the subscriber gets %q", got)
	}
}

// A message that has waited in the queue since before a SUBSCRIBE may be older than the retained one.
func TestBacklogHidesNoRetainedValue(t *testing.T) {
	t.Parallel()
	x := start(t, harness.Peregrine, "", "").plain(t, 5)
	device, user := x.clean("device"), login{id: "app", keep: true, props: props{pReceiveMax, 1}}
	x.connect(user).sub("state/#", 1).disconnect()
	device.pub("state/other", 1, "first")
	device.pub("state/a", 1, "queued")
	device.retain("state/a", 1, "newest")
	app := x.try(user, "CONNACK 00 present")
	first := app.read()
	app.sub("state/#", 1).send(pubAck(first.id))
	app.receive("state/a q1: queued", "state/a q1: newest", "state/a q1 retain: newest")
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
			value++
			if i == 5 {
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
			if err != nil || (stored && n < newest) || (!stored && live > 0 && n != live+1) {
				t.Fatalf("%q follows %d", m.text, newest)
			}
			newest = max(newest, n)
			if !stored {
				live = n
			}
		}
		c.conn.Close()
	}
}

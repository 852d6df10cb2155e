package mqtt

import (
	"bytes"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"peregrine/conformance/harness"
)

// patient returns a server whose time limits no busy machine reaches.
func patient(t *testing.T, rest string) *stage {
	t.Parallel()
	return start(t, harness.Peregrine, `js_api_timeout: "2m", ack_wait: "1h", authorization { timeout: 120 }`,
		"peregrine { memory_limit: 256MiB }\n"+rest).plain(t, 5)
}

// bounded checks the memory of the server, and that it serves other clients.
func (x *stage) bounded(mib int64) {
	x.t.Helper()
	c := x.clean("").sub("other", 1)
	x.clean("").pub("other", 1, "m")
	c.receive("other q1: m")
	peak := x.PeakRSS() >> 20
	x.t.Logf("peak memory: %d MiB", peak)
	if peak > mib && !harness.IsRaceBuild(x.t, harness.Peregrine) {
		x.t.Errorf("the server has taken %d MiB, more than %d", peak, mib)
	}
}

// flood publishes n messages of QoS 1 without waiting for each acknowledgement.
func (c *client) flood(n int, message func(i int) msg) {
	c.t.Helper()
	var sending sync.WaitGroup
	defer sending.Wait()
	sending.Go(func() {
		var some []byte
		for i := range n {
			m := message(i)
			m.qos, m.id = 1, idOf(i)
			if some = append(some, c.publishPacket(m)...); len(some) > 64<<10 || i == n-1 {
				c.send(some)
				some = some[:0]
			}
		}
	})
	for i := range n {
		c.expect(fmt.Sprint("PUBACK ", idOf(i)))
	}
}

// drain receives n messages, and acknowledges them in bulk.
func (c *client) drain(n int, check func(i int, p packet) bool) {
	c.t.Helper()
	var acks []byte
	for i := range n {
		p := c.read()
		if !check(i, p) {
			c.t.Fatalf("message %d is %.100q", i, p.text)
		}
		if p.qos == 1 {
			acks = append(acks, pubAck(p.id)...)
		}
		if len(acks) > 0 && (c.in.Buffered() == 0 || len(acks) > 1000 || i == n-1) {
			c.send(acks)
			acks = acks[:0]
		}
	}
}

func TestMillionFilters(t *testing.T) {
	x := patient(t, "")
	c, granted := x.kept("c"), 0
	for batch := range 20 {
		filters := make([]any, 0, 100_000)
		for i := range 50_000 {
			filters = append(filters, fmt.Sprint("f/", batch*50_000+i), 1)
		}
		c.send(c.subscribePacket(1, nil, filters...))
		_ = c.conn.SetReadDeadline(time.Now().Add(patience))
		if first, _ := c.in.ReadByte(); first != 0x90 {
			t.Fatalf("the answer begins with %x", first)
		}
		body := c.body()
		granted += bytes.Count(body[3:], []byte{1})
		if refused := bytes.Count(body[3:], []byte{0x97}); batch > 0 && refused != 50_000 {
			t.Fatalf("%d filters have the code for an exceeded quota", refused)
		}
	}
	if granted != 10_000 || x.Log.Count("maximum subscriptions") > 20 {
		t.Fatalf("%d filters are granted", granted)
	}
	x.bounded(160)
	x.Kill()
	x = x.at(x.again(t))
	c = x.resume("c")
	x.clean("p").pub("f/9999", 1, "m")
	c.receive("f/9999 q1: m")
}

// TestReaderStops sends far more than the server's memory to clients that do not read.
func TestReaderStops(t *testing.T) {
	x := patient(t, `max_pending: 4MB, write_deadline: "10m"`)
	n, payload := soak(1000, 20_000), strings.Repeat("x", 64<<10)
	zero, clean, kept := x.clean("zero").sub("a", 0), x.clean("clean").sub("a", 1), x.kept("kept").sub("a", 1)
	x.clean("p").flood(n, func(i int) msg { return msg{topic: "a", payload: fmt.Sprint(i, payload)} })
	x.Await("Slow Consumer Detected")
	zero.cut()
	for _, c := range []*client{clean, kept} {
		c.drain(n, func(i int, p packet) bool { return p.payload == fmt.Sprint(i, payload) })
	}
	x.bounded(256)
	clean.disconnect()
	nc := x.nats()
	harness.Poll(t, "the queues are empty", func() bool { return stored(t, nc, "$MQTT_msgs") == 0 })
}

func TestManyRetained(t *testing.T) {
	x := patient(t, `max_pending: 4MB, write_deadline: "10m"`)
	const n = 100_000
	payload := strings.Repeat("x", 100)
	x.clean("p").flood(n, func(i int) msg { return msg{topic: fmt.Sprint("r/", i), payload: payload, retain: true} })
	for i := range 20 {
		x.clean(fmt.Sprint("stopped", i)).sub("r/#", i%2)
	}
	for _, c := range []*client{x.clean("zero").sub("#", 0), x.kept("one").sub("#", 1)} {
		c.drain(n, func(i int, p packet) bool {
			return strings.HasPrefix(p.text, fmt.Sprint("PUBLISH r/", i, " q")) && p.payload == payload
		})
	}
	x.bounded(256)
	if x.Log.Count("Slow Consumer") > 0 {
		t.Error("retained messages make a slow consumer")
	}
}

// TestReconnectStorm restarts the server under many kept sessions, which all come back at once and find a message.
func TestReconnectStorm(t *testing.T) {
	x := patient(t, "")
	clients := make([]*client, soak(2000, 10_000))
	connect := func(want string) {
		for i := range clients {
			clients[i] = x.dial()
		}
		for i, c := range clients {
			c.send(c.connectPacket(login{id: fmt.Sprint(i), keep: true}))
		}
		for _, c := range clients {
			c.expect(want)
		}
	}
	connect("CONNACK 00")
	for _, c := range clients {
		c.send(c.subscribePacket(1, nil, "all", 2))
	}
	for _, c := range clients {
		c.expect("SUBACK 02")
	}
	x.Stop()
	for _, c := range clients {
		c.conn.Close()
	}
	x = x.at(x.again(t))
	x.kept("p").pub("all", 2, "m")
	connect("CONNACK 00 present")
	for _, c := range clients {
		c.expect("PUBLISH all q2: m")
	}
	x.bounded(200)
}

// TestEndlessConnects announces large CONNECT packets on many connections and never completes them.
func TestEndlessConnects(t *testing.T) {
	x := patient(t, "")
	for range 500 {
		x.dial().send([]byte{0x10, 0x80, 0x80, 0x10, 0, 4, 'M', 'Q', 'T', 'T', 5})
	}
	x.bounded(100)
}

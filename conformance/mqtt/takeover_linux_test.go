package mqtt

import (
	"bytes"
	"fmt"
	"strings"
	"testing"
	"time"

	"peregrine/conformance/harness"
)

// A client sends a burst and a DISCONNECT, and connects again while the server still works on the burst.
func TestTakeoverKeepsTheInputThatHasArrived(t *testing.T) {
	t.Parallel()
	const messages, rounds = 1000, 4
	x := start(t, harness.Peregrine, "", "peregrine { loops: 4 }").plain(t, 5)
	nc := x.nats()
	sub := harness.Subscribe(t, nc, "x", "")
	harness.Flush(t, nc)
	x.discard("x", 200)

	// Each round is a takeover within a second of the last one. A client that has sent its DISCONNECT may do that.
	device := login{id: "device", will: &msg{topic: "x", payload: "will"}}
	c := x.connect(device)
	for round := range rounds {
		var burst [][]byte
		for i := range messages {
			burst = append(burst, c.publishPacket(msg{topic: "x", payload: fmt.Sprint(round, ".", i)}))
		}
		c.send(append(burst, frame(0xe0))...)
		c = x.connect(device)
	}
	c.pub("x", 0, "end")
	for n := range rounds * messages {
		if got, want := string(next(t, sub).Data), fmt.Sprint(n/messages, ".", n%messages); got != want {
			t.Fatalf("got %s, want %s", got, want)
		}
	}
	if got := string(next(t, sub).Data); got != "end" {
		t.Fatalf("got %s, want end", got)
	}
}

// The unread input of a connection has the limits of its account, even if the takeover comes right after its CONNECT.
func TestTakeoverKeepsThePayloadLimit(t *testing.T) {
	t.Parallel()
	const account = "accounts { A { jetstream: enabled, limits { max_payload: 1024 }, users: [ { user: a, password: p } ] } }\n"
	x := start(t, harness.Peregrine, "", account+"no_auth_user: a\nperegrine { loops: 1 }").plain(t, 5)
	nc := x.nats()
	sub := harness.Subscribe(t, nc, "x", "")
	harness.Flush(t, nc)
	for round := range 50 {
		device := login{id: fmt.Sprint("c", round)}
		old, young := x.dial(), x.dial()
		old.send(old.connectPacket(device), old.publishPacket(msg{topic: "x", payload: strings.Repeat("x", 20000)}))
		young.send(young.connectPacket(device))
		young.read()
		old.cut()
		young.cut()
	}
	x.clean("last").pub("x", 0, "end")
	if m := next(t, sub); string(m.Data) != "end" {
		t.Fatalf("got a message of %d bytes", len(m.Data))
	}
}

// The server does not read the old connection, because a stream does not answer. The new one must not wait for that stream.
func TestTakeoverOfAHeldConnection(t *testing.T) {
	t.Parallel()
	c := startTaggedCluster(t)
	x := c.server(1).plain(t, 5)
	old := x.insist(login{id: "device"})
	api(t, x.nats(), "STREAM.CREATE.own", `{"name":"own","subjects":["own.a"],"placement":{"tags":["t0"]}}`)
	old.pub("own/a", 1, "stored")
	resume := c.Pause(0)
	defer resume()

	// The write ends when the server has stopped reading and the sockets are full.
	burst := bytes.Repeat(old.publishPacket(msg{topic: "own/a", qos: 1, id: 1, payload: "waits"}), 4096)
	for err := error(nil); err == nil; {
		_ = old.conn.SetWriteDeadline(time.Now().Add(300 * time.Millisecond))
		_, err = old.conn.Write(burst)
	}
	x.clean("device")
	x.Await(`At least \d+ bytes that the client has sent are lost.*Duplicate Client ID`)
}

// A connection that has closed is not taken over, even if its last QoS 2 message still waits for a stream. So its will is due.
func TestWillOfAConnectionWithAnUnstoredMessage(t *testing.T) {
	t.Parallel()
	c := startTaggedCluster(t)
	x := c.server(1).plain(t, 4)
	device := login{id: "device", keep: true, will: &msg{topic: "will", payload: "offline"}}
	old := x.insist(device)
	nc := x.nats()
	wills := harness.Subscribe(t, nc, "will", "")
	api(t, nc, "STREAM.CREATE.own", `{"name":"own","subjects":["own.a"],"placement":{"tags":["t0"]}}`)
	old.pub("own/a", 1, "stored")
	young := x.dial()
	resume := c.Pause(0)
	old.send(old.publishPacket(msg{topic: "own/a", qos: 2, id: 9, payload: "waits"}))
	old.cut()
	young.send(young.connectPacket(device))
	x.clean("other") // the broker has had time for the CONNECT above
	resume()
	young.expect("CONNACK 00 present")
	next(t, wills)
}

// startTaggedCluster starts three servers with the tags t0 to t2.
func startTaggedCluster(t *testing.T) *cluster {
	return &cluster{harness.StartCluster(t, harness.ClusterOptions{
		Size: 3, Seat: harness.Peregrine,
		Config: `mqtt { listen: "127.0.0.1:-1", stream_replicas: 3, js_api_timeout: "1h" }`,
		Edit:   func(i int, config string) string { return fmt.Sprintf("%s\nserver_tags: [t%d]", config, i) },
	}), t}
}

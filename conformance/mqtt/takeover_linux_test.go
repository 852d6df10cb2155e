package mqtt

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"os"
	"strings"
	"testing"

	"peregrine/conformance/harness"
)

const patientMQTT = `mqtt { listen: "127.0.0.1:-1", stream_replicas: 3, js_api_timeout: "1h" }`

// A device sends more than the server's socket holds, closes its connection, and connects again at once. Its DISCONNECT cancels the will.
func TestReconnectPublishesUnreadInput(t *testing.T) {
	t.Parallel()
	const rounds, messages = 3, 2000
	cert, key := harness.Certificate(t)
	pool := x509.NewCertPool()
	pool.AppendCertsFromPEM(harness.Value(os.ReadFile(cert)))
	overTLS := func(x *stage) *client {
		return x.over(harness.Value(tls.Dial("tcp", x.mqtt, &tls.Config{RootCAs: pool})))
	}
	for name, way := range map[string]struct {
		block string
		dial  func(*stage) *client
	}{
		"TCP":       {"", (*stage).dial},
		"TLS":       {fmt.Sprintf("tls { cert_file: %q, key_file: %q, timeout: 120 }", cert, key), overTLS},
		"WebSocket": {"", (*stage).web},
	} {
		t.Run(name, func(t *testing.T) {
			ours(t, way.block, webBlock, func(t *testing.T, x *stage) {
				nc := x.nats()
				sub := harness.Subscribe(t, nc, "a", "")
				harness.Flush(t, nc)
				payload := func(n int) string { return fmt.Sprint(n, strings.Repeat(".", 200)) }
				old := way.dial(x).login(login{id: "device", will: &msg{topic: "a", payload: "will"}}, "CONNACK 00")
				for range rounds {
					var packets [][]byte
					for n := range messages {
						packets = append(packets, old.publishPacket(msg{topic: "a", payload: payload(n), retain: n%100 == 0}))
					}
					young := way.dial(x)
					old.send(append(packets, frame(0xe0))...)
					old.conn.Close()
					old = young.login(login{id: "device", will: &msg{topic: "a", payload: "will"}}, "CONNACK 00")
					old.pub("a", 0, payload(messages))
					for n := range messages + 1 {
						if got := string(next(t, sub).Data); got != payload(n) {
							t.Fatalf("got %.10q instead of message %d", got, n)
						}
					}
				}
			})
		})
	}
}

// The server does not read the old connection, because a stream does not answer. The new one must not wait for that stream, which gets
// the unread messages later.
func TestTakeoverOfAHeldConnection(t *testing.T) {
	t.Parallel()
	const messages = 1500 // the server stops reading after about 1,350
	c := startTaggedCluster(t, patientMQTT)
	x := c.server(1).plain(t, 5)
	old := x.insist(login{id: "device"})
	nc := x.nats()
	api(t, nc, "STREAM.CREATE.own", `{"name":"own","subjects":["own.a"],"placement":{"tags":["t0"]}}`)
	old.pub("own/a", 1, "stored")
	resume := c.Pause(0)
	old.send(bytes.Repeat(old.publishPacket(msg{topic: "own/a", qos: 1, id: 1, payload: strings.Repeat("x", 1000)}), messages))
	x.clean("device")
	old.expect("DISCONNECT 8e", "EOF")
	resume()
	harness.Poll(t, "the stream has all messages", func() bool { return stored(t, nc, "own") == 1+messages })
}

// A client that never stops sending does not keep its client id.
func TestTakeoverOfABusyConnection(t *testing.T) {
	t.Parallel()
	x := start(t, harness.Peregrine, "", "").plain(t, 5)
	old := x.clean("device")
	burst := bytes.Repeat(old.publishPacket(msg{topic: "a", payload: strings.Repeat("x", 1000)}), 64)
	ended := make(chan error, 1)
	go func() {
		var err error
		for err == nil {
			_, err = old.conn.Write(burst)
		}
		ended <- err
	}()
	x.clean("device").ping()
	harness.Receive(t, ended, patience, "the end of the connection")
}

// A member whose connection has closed gets no turns, even if its last QoS 2 message still waits for a stream. A clean start would
// discard them.
func TestClosedMemberWithAnUnstoredMessageGetsNoTurns(t *testing.T) {
	t.Parallel()
	for name, tc := range map[string]struct {
		publisherOn int
		keep        bool // the session of the healthy member
	}{"same server": {publisherOn: 1, keep: true}, "other server": {publisherOn: 2},
		"other server and stored member": {publisherOn: 2, keep: true}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			const jobs = 20
			c := startTaggedCluster(t, patientMQTT)
			x := c.server(1).plain(t, 5)
			y := c.server(tc.publisherOn).plain(t, 5)
			publisher := y.insist(login{})
			closed := x.insist(login{id: "closed", keep: true}).sub("$share/g/jobs", 1)
			healthy := x.insist(login{id: "healthy", keep: tc.keep}).sub("$share/g/jobs", 1).sub("end", 1)
			api(t, x.nats(), "STREAM.CREATE.own", `{"name":"own","subjects":["own.a"],"placement":{"tags":["t0"]}}`)
			closed.pub("own/a", 1, "stored")
			harness.Heard(t, y.nats(), x.nats())
			resume := c.Pause(0)
			defer resume()

			closed.send(closed.publishPacket(msg{topic: "own/a", qos: 2, id: 9, payload: "waits"}), frame(0xe0))
			closed.expect("EOF")
			harness.Poll(t, "the healthy member gets all jobs", func() bool {
				for range jobs {
					publisher.pub("jobs", 1, "job")
				}
				publisher.pub("end", 1, "end")
				return len(payloadsUntilEnd(t, healthy)) == jobs
			})
		})
	}
}

// A DISCONNECT cancels the will at once, even if the last QoS 2 message still waits for a stream.
func TestCancelledWillOfAConnectionWithAnUnstoredMessage(t *testing.T) {
	t.Parallel()
	c := startTaggedCluster(t, patientMQTT)
	x := c.server(1).plain(t, 5)
	y := c.server(2).plain(t, 5)
	watcher := y.insist(login{}).sub("will", 0)
	old := x.insist(login{id: "device", keep: true, will: &msg{topic: "will", payload: "offline"}})
	api(t, x.nats(), "STREAM.CREATE.own", `{"name":"own","subjects":["own.a"],"placement":{"tags":["t0"]}}`)
	old.pub("own/a", 1, "stored")
	defer c.Pause(0)()
	old.send(old.publishPacket(msg{topic: "own/a", qos: 2, id: 9, payload: "waits"}), frame(0xe0))
	old.expect("EOF")
	x.insist(login{id: "other", keep: true}) // its record follows that of the will
	y.insist(login{id: "device", keep: true}).pub("will", 0, "online")
	watcher.receive("will q0: online")
}

// A connection that has closed is not taken over, even if its last QoS 2 message still waits for a stream. So its will is due.
func TestWillOfAConnectionWithAnUnstoredMessage(t *testing.T) {
	t.Parallel()
	c := startTaggedCluster(t, patientMQTT)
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

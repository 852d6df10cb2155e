package mqtt

import (
	"bytes"
	"regexp"
	"testing"
	"time"

	"peregrine/conformance/harness"
)

const patientMQTT = `mqtt { listen: "127.0.0.1:-1", stream_replicas: 3, js_api_timeout: "1h" }`

// The server does not read the old connection, because a stream does not answer. The new one must not wait for that stream, and the
// loss of the unread input must be reported.
func TestTakeoverOfAHeldConnection(t *testing.T) {
	t.Parallel()
	c := startTaggedCluster(t, patientMQTT)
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
	if !regexp.MustCompile(`(?m)^peregrine_lost_input_bytes_total\S* [1-9]`).MatchString(x.page(t, "/metrics")) {
		t.Error("the metrics do not count the lost input")
	}
}

// A member whose connection has closed gets no turns, even if its last QoS 2 message still waits for a stream. A clean start would
// discard them.
func TestClosedMemberWithAnUnstoredMessageGetsNoTurns(t *testing.T) {
	t.Parallel()
	for name, tc := range map[string]struct {
		publisherOn int
		keep        bool // the session of the healthy member
	}{"same server": {publisherOn: 1, keep: true}, "other server": {publisherOn: 2}} {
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

package mqtt

import (
	"bytes"
	"os"
	"testing"

	"peregrine/conformance/harness"
)

// restartWith turns on a key that the configuration has as false.
func (x *stage) restartWith(t *testing.T, key string) *stage {
	t.Helper()
	x.Stop()
	text := bytes.Replace(harness.Value(os.ReadFile(x.ConfigFile())), []byte(key+": false"), []byte(key+": true"), 1)
	if err := os.WriteFile(x.ConfigFile(), text, 0o600); err != nil {
		t.Fatal(err)
	}
	return x.at(x.again(t))
}

// The key hides older retained messages that would be sent with QoS 2. It takes no message from a session.
func TestRejectQoS2WithStoredMessages(t *testing.T) {
	each(t, "reject_qos2_publish: false", "", func(t *testing.T, x *stage) {
		x.kept("away").sub("queued", 2).disconnect()
		p := x.clean("p")
		p.pub("queued", 2, "m")
		p.retain("two", 2, "m")
		p.retain("one", 1, "m")

		x = x.restartWith(t, "reject_qos2_publish")
		x.clean("p").awaitRetained("one", "m")
		for _, c := range []*client{x.clean("clean"), x.kept("kept")} {
			c.sub("two", 2).sub("one", 2).receive("one q1 retain: m")
			c.sub("two", 1).receive("two q1 retain: m")
		}
		x.resume("away").receive("queued q2: m")
	})
}

func TestDowngradeQoS2WithStoredSession(t *testing.T) {
	each(t, "downgrade_qos2_subscribe: false", "", func(t *testing.T, x *stage) {
		x.kept("away").sub("a", 2).disconnect()
		x.clean("p").pub("a", 2, "old")

		x = x.restartWith(t, "downgrade_qos2_subscribe")
		c := x.resume("away")
		c.receive("a q1: old")
		x.clean("p").pub("a", 2, "new")
		c.expect("PUBLISH a q1: new")
		if x.ours() { // nats-server repeats the message only after ack_wait
			c.disconnect()
			x.resume("away").receive("a q1 dup: new")
		}
	})
}

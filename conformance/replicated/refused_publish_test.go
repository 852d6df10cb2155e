package replicated

import (
	"encoding/json"
	"fmt"
	"testing"

	"github.com/nats-io/nats.go"

	"peregrine/conformance/harness"
)

// A full stream refuses publishes of a client on n2. Then the stream gets room, and its leader n0 fails. The way of the errors
// must not matter.
func TestRefusedPublishIsNeverStored(t *testing.T) {
	t.Parallel()
	const limit = 3
	cases := []struct {
		name   string
		reader int    // the server on which the errors are read
		queue  string // of the reader
		audit  bool   // a queue group on n2 gets the errors too
	}{
		{name: "own server", reader: 2},
		{name: "follower", reader: 1},
		{name: "leader", reader: 0},
		{name: "queue group", reader: 2, queue: "readers"},
		{name: "beside a queue group", reader: 2, audit: true},
	}
	cluster := harness.StartCluster(t, options(3))
	streams := createStreams(connect(t, cluster, 2), len(cases))
	var inboxes []*nats.Subscription
	for i, c := range streams {
		c.update(fmt.Sprintf(`"max_msgs":%d,"discard":"new"`, limit))
		c.lead(theStream, 0)
		if cases[i].audit {
			c.listen("answers.§.*", "audit")
		}
		inboxes = append(inboxes, c.via(cases[i].reader).listen("answers.§.*", cases[i].queue))
		c.fill(limit, "accepted")
	}
	for i, c := range streams {
		for n := range limit - 1 {
			c.must(c.nc.PublishRequest(c.expand("§.refused"), fmt.Sprint(c.expand("answers.§."), n), nil))
			var a answer
			c.must(json.Unmarshal(c.receive(inboxes[i]).Data, &a))
			c.equal("10077", a.Error.Code)
		}
		c.api("STREAM.PURGE.§", "")
	}
	cluster.Kill(0)
	for i, c := range streams {
		if seq := c.publish("later", "").Seq; seq != limit+1 { // it follows all resent publishes of its connection
			t.Errorf("%s: %d refused publishes are stored", cases[i].name, seq-limit-1)
		}
	}
}

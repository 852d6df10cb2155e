package mqtt

import (
	"fmt"
	"regexp"
	"strconv"
	"testing"

	"github.com/nats-io/nats.go"

	"peregrine/conformance/harness"
)

const backlogAccounts = `
peregrine { memory_limit: 128MiB, no_leader_balancing: true }
accounts { A { jetstream: enabled, users: [{user: a, password: p}] }, B { jetstream: enabled, users: [{user: b, password: p}] } }
no_auth_user: a
`

var waitingPublishes = regexp.MustCompile(`(?m)^peregrine_memory_used_bytes\{.*use="publishes".*\} (\S+)$`)

// fillEntryServer pauses server 2, and fills the queues of server 0 with publishes of account B for a stream there.
func (c *cluster) fillEntryServer(t *testing.T) (resume func()) {
	const publishers, size = 30, 900_000
	connect := func() *nats.Conn { return harness.Connect(t, c.Servers[0], nats.UserInfo("b", "p")) }
	admin := connect()
	stream := ""
	streams := 0
	harness.Poll(t, "server 2 has a stream", func() bool {
		streams++
		stream = fmt.Sprint("X", streams)
		harness.Value(admin.Request("$JS.API.STREAM.CREATE."+stream, fmt.Appendf(nil, `{"name":%q}`, stream), patience))
		return describe(t, admin, stream).Cluster.Leader == "n2"
	})
	harness.Value(admin.Request(stream, nil, patience))
	var clients []*nats.Conn
	for range publishers {
		clients = append(clients, connect())
	}
	resume = c.Pause(2)
	for _, nc := range clients { // the messages wait only for some seconds, so there is no time for a check after each
		if err := nc.Publish(stream, make([]byte, size)); err != nil {
			t.Fatal(err)
		}
	}
	harness.Poll(t, "the messages wait in the entry server", func() bool {
		match := waitingPublishes.FindStringSubmatch(c.server(0).page(t, "/metrics"))
		return match != nil && harness.Value(strconv.ParseFloat(match[1], 64)) >= publishers*size
	})
	return resume
}

// A message for two sessions is an atomic batch, which fails if the entry server refuses any part of it.
func TestBacklogOfAnotherAccountRefusesNoWrite(t *testing.T) {
	t.Parallel()
	c := startCluster(t, harness.ClusterOptions{Size: 3, Config: backlogAccounts}, "")
	x := c.server(0).plain(t, 5)
	x.insist(login{}).disconnect()
	x.kept("first").sub("topic", 1).disconnect()
	x.kept("second").sub("topic", 1).disconnect()
	defer c.fillEntryServer(t)()
	x.insist(login{}).pub("topic", 1, "m")
	x.resume("second").receive("topic q1: m")
}

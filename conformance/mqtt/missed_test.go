package mqtt

import (
	"strings"
	"testing"

	"github.com/nats-io/nats.go"

	"peregrine/conformance/harness"
)

// A broken route ends the clean sessions with QoS 1 or 2, and no others.
func TestBrokenRouteEndsCleanSessions(t *testing.T) {
	t.Parallel()
	c := startCluster(t, harness.ClusterOptions{Size: 3, Cuttable: true, Edit: func(_ int, config string) string {
		return strings.Replace(config, "cluster {", "cluster { pool_size: -1, ping_interval: 1s, ping_max: 1,", 1)
	}}, "")
	x := c.server(2).plain(t, 5)
	kept := x.insist(login{id: "kept", keep: true}).sub("a", 1)
	direct, clean := x.clean("direct").sub("a", 0), x.clean("clean").sub("a", 1)
	publisher := c.server(0).plain(t, 5).insist(login{})

	heal := c.Cut(2)
	harness.Poll(t, "the routes are closed", func() bool { return harness.Page(t, x.Server, "/routez")["num_routes"] == 0.0 })
	publisher.pub("a", 1, "while cut")
	heal()
	clean.expect("DISCONNECT 80", "EOF")
	kept.receive("a q1: while cut")
	direct.ping()
}

// The queue of a clean session outgrows the memory, and then the storage. The publisher expects no answer.
func TestFullStorageEndsCleanSession(t *testing.T) {
	t.Parallel()
	const accounts = `no_auth_user: a, accounts { A { jetstream { max_file: 100KB }, users: [{user: a}] } }`
	x := start(t, harness.Peregrine, "", accounts).plain(t, 5)
	c := x.connect(login{id: "c", props: props{pReceiveMax, 1}}).sub("a", 1)
	nc := x.nats()
	for range 12 {
		if err := nc.PublishMsg(&nats.Msg{Subject: "a", Header: nats.Header{"Nmqtt-Pub": {"1"}}, Data: make([]byte, 512<<10)}); err != nil {
			t.Fatal(err)
		}
	}
	c.read()
	c.expect("DISCONNECT 97", "EOF")
}

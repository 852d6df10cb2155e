package mqtt

import (
	"testing"

	"github.com/nats-io/nats.go"

	"peregrine/conformance/harness"
)

// startImportingCluster starts three servers whose account B imports news.> from A.
func startImportingCluster(t *testing.T, apiTimeout string) *cluster {
	return &cluster{harness.StartCluster(t, harness.ClusterOptions{Size: 3, Seat: harness.Peregrine, Config: `
		mqtt { listen: "127.0.0.1:-1", js_api_timeout: "` + apiTimeout + `", stream_replicas: 3 }
		authorization { ` + slowLogin + ` }, no_auth_user: a, accounts {
			A { jetstream: enabled, users: [{user: a, password: p}], exports: [{stream: "news.>"}] }
			B { jetstream: enabled, users: [{user: b, password: p}], imports: [{stream: {account: A, subject: "news.>"}, prefix: in}] }
		}`}), t}
}

// The publisher's server stores a message once for a session of an importing account, whether the session's last server runs or not.
// The publisher's server has had no client of that account.
func TestImportWithoutTheSessionsServer(t *testing.T) {
	t.Parallel()
	c := startImportingCluster(t, "2m")
	on := func(i int) *stage { return c.server(i).plain(t, 5) }
	stored := login{id: "stored", keep: true, user: "b", password: "p"}
	on(2).insist(stored).sub("in/news/a", 2).disconnect()
	p := on(0).insist(login{user: "a", password: "p"})
	nc := harness.Connect(t, c.Servers[0], nats.UserInfo("a", "p"))
	probes := harness.Subscribe(t, nc, "news.probe", "")
	harness.Flush(t, nc)
	harness.Poll(t, "the publisher's server has found the importer's streams", func() bool {
		p.pub("news/probe", 1, "")
		return next(t, probes).Header.Get("Nmqtt-Relayed") != ""
	})
	p.pub("news/a", 2, "up")
	c.Stop(2)
	p.pub("news/a", 1, "down")
	p.pub("news/a", 2, "end")
	on(1).insist(stored).receive("in/news/a q2: up", "in/news/a q1: down", "in/news/a q2: end")
}

// The survivors of a crash publish a will, and store it once for a session of an importing account that was last on the crashed server.
// They have had no MQTT client.
func TestImportedWillOfACrashedServer(t *testing.T) {
	t.Parallel()
	c := startImportingCluster(t, "10s")
	on := func(i int) *stage { return c.server(i).plain(t, 5) }
	stored := login{id: "stored", keep: true, user: "b", password: "p"}
	on(2).insist(stored).sub("in/news/a", 1).disconnect()
	nc := harness.Connect(t, c.Servers[0], nats.UserInfo("a", "p"))
	wills := harness.Subscribe(t, nc, "news.a", "")
	harness.Flush(t, nc)
	on(2).insist(login{id: "device", user: "a", password: "p", will: &msg{topic: "news/a", payload: "will", qos: 1}})
	c.Kill(2)
	harness.Poll(t, "a survivor has published the will", func() bool {
		n, _, _ := wills.Pending()
		return n > 0
	})
	s := on(1).insist(stored)
	s.receive("in/news/a q1: will")
	on(0).insist(login{user: "a", password: "p"}).pub("news/a", 1, "end")
	s.receive("in/news/a q1: end")
}

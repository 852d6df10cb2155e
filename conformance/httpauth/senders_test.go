package httpauth

import (
	"encoding/json"
	"fmt"
	"maps"
	"strings"
	"testing"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"peregrine/conformance/harness"
)

const (
	info    = "Nats-Request-Info"
	forgery = `{"acc":"SHOP","user":"admin"}`
	senders = `accounts {
		SHOP { jetstream: true, mappings { "old.orders": "orders.old" }
			imports: [ { stream: { account: OTHER, subject: "orders.foreign" } }, { service: { account: OTHER, subject: "service.>" } } ]
			users: [ { user: admin, password: p }, { user: clerk, password: p }, { user: branch, password: p } ] }
		OTHER { exports: [ { stream: "orders.foreign" }, { service: "service.>" } ], users: [ { user: other, password: p } ] }
	}
	peregrine { ` + api + `, sender_info: [ { account: SHOP, subjects: ["orders.>"] } ] }
	`
)

// sender returns "account/user" of the only header that any reader could take for Nats-Request-Info.
func sender(t *testing.T, h nats.Header) string {
	t.Helper()
	var values []string
	for name := range h {
		if strings.EqualFold(strings.TrimSpace(name), info) {
			values = append(values, h[name]...)
		}
	}
	var v struct{ Acc, User string }
	if len(values) != 1 || json.Unmarshal([]byte(values[0]), &v) != nil {
		return fmt.Sprint(values)
	}
	return v.Acc + "/" + v.User
}

func forged(subject string) *nats.Msg {
	return &nats.Msg{Subject: subject,
		Header: nats.Header{info: {forgery, forgery}, "nats-request-info": {forgery}, "NATS-REQUEST-INFO": {forgery}, "Kept": {"1"}}}
}

func TestServerTellsTheSender(t *testing.T) {
	t.Parallel()
	s := start(t, otherListeners+senders)
	admin, clerk := s.connect(nats.UserInfo("admin", "p")), s.connect(nats.UserInfo("clerk", "p"))
	sub := subscribe(t, admin, "*.*")
	expect := func(what, want string) nats.Header {
		t.Helper()
		m := next(t, sub)
		same(t, what, sender(t, m.Header), want)
		return m.Header
	}
	for name, d := range protocols {
		harness.Must(t, d.publish(s, as("clerk"), "orders.new", "x"))
		expect(name, "SHOP/clerk")
	}
	harness.Must(t, clerk.PublishMsg(forged("orders.new")))
	same(t, "other headers", expect("a forged header", "SHOP/clerk").Get("Kept"), "1")
	s.want(204, "PUT "+subjects+"orders.new", "", as("clerk").header(), "NatsH-"+info+": "+forgery)
	expect("a forged header in HTTP", "SHOP/clerk")
	harness.Must(t, clerk.PublishMsg(forged("old.orders")))
	expect("a mapped subject", "SHOP/clerk")
	harness.Must(t, s.connect(nats.UserInfo("other", "p")).PublishMsg(forged("orders.foreign")))
	expect("an import", "OTHER/")

	raw := harness.Dial(t, s.Addr)
	raw.Connect(`"user":"clerk","pass":"p","headers":true`)
	for _, lines := range []string{info + " : %s", " " + info + ":%s", "A: 1\n" + info + ": %s", "A: 1\r\n\r\n" + info + ": %s",
		"no colon\r\n" + info + ": %s"} {
		block := "NATS/1.0\r\n" + fmt.Sprintf(lines, forgery) + "\r\n\r\n"
		raw.Send("HPUB orders.new %d %[1]d\r\n%s\r\n", len(block), block)
		expect(lines, "SHOP/clerk")
	}

	// A burst of equal frames takes another path than a single message.
	raw.Send("%s", strings.Repeat("PUB other.subject 0\r\n\r\n", 20)+strings.Repeat("PUB orders.new 0\r\n\r\n", 20))
	for i := range 40 {
		expect("a burst", map[bool]string{false: "[]", true: "SHOP/clerk"}[i >= 20])
	}

	harness.Reload(t, s.Server, `["orders.>"]`, `["other.>"]`)
	harness.Must(t, clerk.Publish("orders.new", nil))
	expect("a subject that a reload has removed", "[]")
	harness.Must(t, clerk.Publish("other.subject", nil))
	expect("a subject that a reload has added", "SHOP/clerk")
}

func TestStreamsKeepOnlyAVerifiedSender(t *testing.T) {
	t.Parallel()
	s := start(t, withStore+senders)
	js, clerk := jetStream(s.connect(nats.UserInfo("admin", "p"))), s.connect(nats.UserInfo("clerk", "p"))
	service := subscribe(t, s.connect(nats.UserInfo("other", "p")), "service.>")
	stream := harness.Value(js.CreateStream(t.Context(), jetstream.StreamConfig{
		Name: "O", Subjects: []string{"orders.*", "free"}, AllowAtomicPublish: true,
		RePublish: &jetstream.RePublish{Source: ">", Destination: "service.>"},
	}))
	copies := harness.Value(js.CreateStream(t.Context(), jetstream.StreamConfig{Name: "C", Sources: []*jetstream.StreamSource{{Name: "O"}}}))
	batch := forged("orders.batch")
	maps.Copy(batch.Header, nats.Header{"Nats-Batch-Id": {"b"}, "Nats-Batch-Sequence": {"1"}, "Nats-Batch-Commit": {"1"},
		"Nats-Required-Api-Level": {"1"}})
	for i, c := range []struct {
		m    *nats.Msg
		want string
	}{
		{&nats.Msg{Subject: "orders.plain"}, "SHOP/clerk"},
		{forged("orders.forged"), "SHOP/clerk"},
		{batch, "SHOP/clerk"},
		{&nats.Msg{Subject: "free", Header: nats.Header{info: {forgery}}}, "[]"},
	} {
		harness.Value(jetStream(clerk).PublishMsg(t.Context(), c.m))
		same(t, c.m.Subject, sender(t, harness.Value(stream.GetMsg(t.Context(), uint64(i+1))).Header), c.want)
		harness.Poll(t, "the copy", func() bool { return harness.Value(copies.Info(t.Context())).State.Msgs > uint64(i) })
		same(t, "the copy of "+c.m.Subject, sender(t, harness.Value(copies.GetMsg(t.Context(), uint64(i+1))).Header), c.want)
	}
	same(t, "what a service of another account learns", sender(t, next(t, service).Header), "SHOP/")
}

func TestSenderCrossesLinks(t *testing.T) {
	t.Parallel()
	config := strings.Replace(senders, "jetstream: true,", "", 1) + `system_account: "$SYS"` + "\n"
	config = strings.Replace(config, "accounts {", `accounts { "$SYS" {}`+"\n", 1)
	const cluster, gateway = `cluster { name: A, listen: "127.0.0.1:-1"%s }` + "\n", `gateway { name: %s, listen: "127.0.0.1:-1"%s }` + "\n"
	hub := start(t, config+fmt.Sprintf(cluster+gateway, "", "A", "")+`leafnodes { listen: "127.0.0.1:-1" }`)
	routed := start(t, config+fmt.Sprintf(cluster+gateway,
		`, routes: ["nats://`+hub.Await(`Listening for route connections on (\S+)`)[1]+`"]`, "A", ""))
	far := start(t, config+fmt.Sprintf(gateway, "B",
		`, gateways: [ { name: A, url: "nats://`+hub.Await(`Listening for gateways connections on (\S+)`)[1]+`" } ]`))
	for want, from := range map[string]*nats.Conn{"SHOP/clerk": hub.connect(nats.UserInfo("clerk", "p")),
		"SHOP/branch": leafOf(hub, "branch").connect()} {
		for name, to := range map[string]*site{"the hub": hub, "a route": routed, "a gateway": far} {
			nc := to.connect(nats.UserInfo("admin", "p"))
			sub := subscribe(t, nc, "orders.*")
			harness.Heard(t, from, nc)
			harness.Must(t, from.PublishMsg(forged("orders.new")))
			same(t, name, sender(t, next(t, sub).Header), want)
			nc.Close()
		}
	}
}

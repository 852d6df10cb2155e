package clients

import (
	"fmt"
	"strings"
	"testing"

	"github.com/nats-io/nats.go"

	"peregrine/conformance/harness"
)

// One allowed entry must cover the whole subscription, as in nats-server 2.15.4.
func TestSubscriptionWiderThanAllowed(t *testing.T) {
	t.Parallel()
	s := harness.Start(t, harness.Peregrine, "-c", harness.File(t, "server", `
		websocket { listen: "127.0.0.1:-1", no_tls: true }
		authorization { timeout: 60, users: [
			{user: any, password: x}
			{user: narrow, password: x, permissions: {subscribe: ["a.*", "b.* workers", "*"]}}
			{user: holed, password: x, permissions: {subscribe: {deny: "a.*"}}}
			{user: later, password: x, permissions: {subscribe: ["a.>", "a.*"]}}
		] }`))
	web := s.Await(`Listening for websocket clients on (\S+)$`)[1]
	subs := map[string]*nats.Subscription{}
	var clients []*nats.Conn
	for way, url := range map[string]string{"tcp": s.URL(), "web": web} {
		for _, user := range []string{"narrow", "holed", "later"} {
			nc, err := nats.Connect(url, nats.UserInfo(user, "x"), nats.Timeout(harness.Patience),
				nats.ErrorHandler(func(*nats.Conn, *nats.Subscription, error) {}))
			if err != nil {
				t.Fatal(err)
			}
			t.Cleanup(nc.Close)
			clients = append(clients, nc)
			for _, filter := range []string{"a.>", "a.*", ">"} {
				subs[user+" "+filter+" "+way] = harness.Subscribe(t, nc, filter, "")
				subs[user+" "+filter+" "+way+" in a queue"] = harness.Subscribe(t, nc, filter, user+way+filter[len(filter)-1:]+fmt.Sprint(len(filter)))
			}
			if user == "narrow" {
				subs["narrow b.> "+way] = harness.Subscribe(t, nc, "b.>", "workers")
			}
		}
	}
	harness.Reload(t, s, `["a.>", "a.*"]`, `["a.*"]`)
	publisher := connect(t, s, nats.UserInfo("any", "x"))
	for _, subject := range []string{"a.b", "a.b.c", "b.c.d"} {
		publish(t, publisher, subject, "")
	}
	flush(t, publisher)
	for _, nc := range clients {
		flush(t, nc)
	}
	want := map[string]string{"narrow a.*": "a.b", "later a.*": "a.b", "holed a.>": "a.b.c", "holed >": "a.b.c b.c.d"}
	for name, sub := range subs {
		var got []string
		for n, _, _ := sub.Pending(); n > 0; n-- {
			got = append(got, next(t, sub).Subject)
		}
		if all := want[strings.Join(strings.Fields(name)[:2], " ")]; strings.Join(got, " ") != all {
			t.Errorf("%s gets %q, expected is %q", name, got, all)
		}
	}
}

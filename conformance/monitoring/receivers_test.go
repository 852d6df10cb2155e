package monitoring

import (
	"bytes"
	"encoding/json"
	"fmt"
	"net/http"
	"testing"

	"github.com/nats-io/nats.go"

	"peregrine/conformance/harness"
)

// awaitReceivers waits until the dashboard names exactly these receivers.
func awaitReceivers(t *testing.T, s *harness.Server, query, want string) {
	t.Helper()
	eventually(t, func() []string {
		var table struct {
			Rows []struct{ Kind, Name, Account string }
		}
		harness.Must(t, json.Unmarshal(get(t, dashboardOf(s)+"api/table/receivers?"+query), &table))
		if got := fmt.Sprint(table.Rows); got != want {
			return []string{fmt.Sprintf("%s: got %s, want %s", query, got, want)}
		}
		return nil
	})
}

func TestReceiversOnOtherServers(t *testing.T) {
	t.Parallel()
	r := startRegion(t)
	for _, s := range []*harness.Server{r.east[1], r.west, r.store} {
		harness.Subscribe(t, harness.Connect(t, s), "news.*", "")
	}
	harness.Subscribe(t, harness.Connect(t, r.east[2]), "news.sport.>", "")
	awaitReceivers(t, r.east[0], "subject=news.today", "[{leaf node orders-1 $G} {outbound gateway west $G} {route east-2 $G}]")
}

// TestReceiversInAccounts also looks for secrets in everything that the two pages serve.
func TestReceiversInAccounts(t *testing.T) {
	t.Parallel()
	s := start(t, "one", withStreams+`accounts {
		A { users: [{user: a, password: top-secret}], jetstream: enabled, exports: [{stream: "events.>"}, {service: help}], mappings { old: "events.new" } }
		B { users: [{user: b, password: top-secret}], imports: [{stream: {account: A, subject: "events.>"}}, {service: {account: A, subject: help}, to: ask}] }
	}
	peregrine { metrics_connections: true }`)
	for _, user := range []string{"a", "b"} {
		nc := harness.Connect(t, s, nats.UserInfo(user, "top-secret"), nats.Name("of-"+user))
		harness.Subscribe(t, nc, "events.*", "")
		harness.Must(t, nc.Publish("events.x", []byte("top-secret")))
	}
	if _, err := nats.Connect(s.URL(), nats.UserInfo("a", "wrong-top-secret")); err == nil {
		t.Fatal("a wrong password is accepted")
	}
	awaitReceivers(t, s, "subject=events.x&account=A", "[{client of-a A} {importing account B A}]")
	awaitReceivers(t, s, "subject=events.x&account=B", "[{client of-b B}]")
	awaitReceivers(t, s, "subject=ask", "[{service of account A B}]")
	awaitReceivers(t, s, "subject=old", "[{client of-a A} {importing account B A} {mapping events.new A}]")
	awaitReceivers(t, s, "subject=$JS.API.INFO&account=A", "[{JetStream API A}]")
	for _, query := range []string{"subject=events.*", "subject=x&account=C", ""} {
		r, err := http.Get(dashboardOf(s) + "api/table/receivers?" + query)
		harness.Must(t, err)
		r.Body.Close()
		if r.StatusCode != http.StatusBadRequest {
			t.Errorf("%q: %s", query, r.Status)
		}
	}

	for _, path := range []string{"../metrics", "api/status", "api/table/connections", "api/table/closed", "api/table/accounts",
		"api/table/streams", "api/table/consumers", "api/table/links"} {
		if page := get(t, dashboardOf(s)+path); bytes.Contains(page, []byte("top-secret")) {
			t.Errorf("%s shows a secret: %s", path, page)
		}
	}
}

package secure

import (
	"crypto/x509"
	"net/http"
	"slices"
	"testing"
	"time"

	"peregrine/conformance/harness"
)

// Clients and leaf nodes end with the first certificate of their chain. The links of a cluster stay, so that it goes on serving.
func TestExpiredCertificateEndsAccess(t *testing.T) {
	t.Parallel()
	var guests []*guest
	for _, kind := range guestKinds {
		guests = append(guests, newGuest(t, kind, withdrawal{}))
	}
	lasting, requests := newGuest(t, guestKinds[0], withdrawal{}), newGuest(t, guestKinds[3], withdrawal{})
	lasting.own = lasting.abroad.issue(t, "guest", func(c *x509.Certificate) { c.NotAfter = time.Date(9999, 12, 31, 0, 0, 0, 0, time.UTC) })
	lasting.kind.connect(lasting)

	expires := func(c *x509.Certificate) { c.NotAfter = time.Now().Add(6 * time.Second) }
	requests.own = requests.abroad.issue(t, "guest", expires)
	transport := &http.Transport{TLSClientConfig: requests.home.client(requests.own)}
	defer transport.CloseIdleConnections()
	publish := func() (accepted bool) { // on one connection
		r := harness.Value(http.NewRequestWithContext(t.Context(), "PUT", requests.address(`HTTP requests`)+"/v1/nats/subjects/a", nil))
		r.SetBasicAuth("guest", "old")
		response, err := transport.RoundTrip(r)
		return err == nil && response.Body.Close() == nil && response.StatusCode == http.StatusNoContent
	}
	if !publish() {
		t.Fatal("a request with a valid certificate is refused")
	}
	before := make([][]string, len(guests))
	for i, g := range slices.Backward(guests) { // the certificates of routes and gateways expire first
		g.own = g.abroad.issue(t, "guest", expires)
		if i%2 == 1 {
			between := &authority{folder: t.TempDir(), issued: 1000}
			between.become(g.abroad.issue(t, "between", func(c *x509.Certificate) { isAuthority(c); expires(c) }))
			g.own = between.issue(t, "guest", nil).behind(t, between)
		}
		g.kind.connect(g)
		g.await("before", "news.a")
		before[i] = g.connections()
	}

	for i, g := range guests {
		if g.kind.name == "route" || g.kind.name == "gateway" {
			g.a.reload(g.config)
			g.await("after", "news.a")
			continue
		}
		harness.Poll(t, "the connection of the "+g.kind.name+" ends", func() bool {
			return !slices.ContainsFunc(g.connections(), func(id string) bool { return slices.Contains(before[i], id) })
		})
	}
	harness.Poll(t, "requests are refused", func() bool { return !publish() })
	if publish() {
		t.Error("a request with an expired certificate is accepted")
	}
	lasting.await("after", "news.a")
}

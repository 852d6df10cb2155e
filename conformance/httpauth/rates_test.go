package httpauth

import (
	"fmt"
	"strconv"
	"testing"
	"time"

	paho "github.com/eclipse/paho.mqtt.golang"
	"github.com/nats-io/nats.go"

	"peregrine/conformance/harness"
)

// The budgets of these tests take many minutes to return, or are only checked from below, so a slow machine changes nothing.

const rateUsers = `accounts {
	WEB { jetstream: true, users: [ { user: a, password: p }, { user: b, password: p }, { user: admin, password: p } ] }
	SYS { users: [ { user: sys, password: p } ] }
}, system_account: SYS
`

func withRates(t *testing.T, more, rules string) *site {
	return start(t, more+"\n"+rateUsers+"peregrine { "+api+", rate_limits: [ "+rules+" ] }")
}

func TestFloodIsHeldAndLosesNothing(t *testing.T) {
	t.Parallel()
	s := withRates(t, `ping_interval: "1s", ping_max: 3`, `{ account: WEB, user: a, msgs: 200, burst: "100ms" }`)
	sub := subscribe(t, s.connect(nats.UserInfo("admin", "p")), "flood")
	flooder := s.connect(nats.UserInfo("a", "p"), nats.NoReconnect())
	const count = 1500 // takes longer than unanswered PINGs may
	began := time.Now()
	for i := range count {
		harness.Must(t, flooder.Publish("flood", []byte(strconv.Itoa(i))))
	}
	for i := range count {
		if got := string(next(t, sub).Data); got != strconv.Itoa(i) {
			t.Fatalf("message %s instead of %d", got, i)
		}
	}
	if took, least := time.Since(began), count*time.Second/200-200*time.Millisecond; took < least {
		t.Errorf("%d messages have passed in %v", count, took)
	}
	harness.Flush(t, flooder)
	same(t, "slowed clients", s.metric("peregrine_slowed_clients_total"), 1)
}

// One large message uses up the budget for a quarter of an hour.
const tiny = `bytes: 1, burst: "10s"`

var large = string(make([]byte, 1000))

func TestEachProtocolIsHeldUntilAReloadLiftsTheLimit(t *testing.T) {
	t.Parallel()
	for name, d := range protocols {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := withRates(t, otherListeners, `{ account: WEB, user: "*", `+tiny+` }`)
			admin := s.connect(nats.UserInfo("admin", "p"))
			sub := subscribe(t, admin, "x")
			s.want(204, "PUT "+subjects+"x", large, as("a").header())
			next(t, sub)
			if name == "HTTP" {
				wait := harness.Value(strconv.Atoi(s.want(429, "PUT "+subjects+"x", "", as("a").header()).Header.Get("Retry-After")))
				same(t, fmt.Sprint("Retry-After of ", wait), wait > 800 && wait <= 991, true)
			} else {
				done := make(chan error)
				go func() { done <- d.publish(s, as("a"), "y", "") }()
				defer func() { harness.Must(t, <-done) }()
			}
			s.Await("Client is over its rate limit")
			harness.Must(t, d.publish(s, as("b"), "x", "own budget"))
			same(t, "another user", string(next(t, sub).Data), "own budget")

			harness.Reload(t, s.Server, tiny, "msgs: 1000")
			harness.Must(t, d.publish(s, as("a"), "x", "lifted"))
			same(t, "after the reload", string(next(t, sub).Data), "lifted")
		})
	}
}

func TestBudgetOfAnAccountIsSharedAndSparesTheSystem(t *testing.T) {
	t.Parallel()
	s := withRates(t, "", `{ account: WEB, `+tiny+` }, { account: SYS, `+tiny+` }`)
	s.want(204, "PUT "+subjects+"x", large, as("a").header())
	s.want(429, "PUT "+subjects+"x", "", as("b").header())
	s.want(429, "POST "+subjects+"x", "", as("b").header())
	for range 3 {
		s.want(204, "PUT "+subjects+"x", large, as("sys").header())
	}
}

func TestReloadLimitsAConnectedClient(t *testing.T) {
	t.Parallel()
	s := withRates(t, "", `{ account: WEB, user: b, `+tiny+` }`)
	nc := s.connect(nats.UserInfo("a", "p"))
	harness.Reload(t, s.Server, "user: b, "+tiny, "user: a, "+tiny)
	sub := subscribe(t, s.connect(nats.UserInfo("admin", "p")), "x")
	harness.Must(t, nc.Publish("x", []byte(large)))
	harness.Must(t, nc.Publish("x", []byte("held")))
	next(t, sub)
	s.Await("Client is over its rate limit")
	s.want(204, "PUT "+subjects+"x", "overtakes", as("admin").header())
	same(t, "the next message", string(next(t, sub).Data), "overtakes")
}

func TestConnectionsOfAUser(t *testing.T) {
	t.Parallel()
	s := withRates(t, "", `{ account: WEB, user: "*", connections: 2 }`)
	first := s.connect(nats.UserInfo("a", "p"))
	s.listen(subjects+"x", as("a").header())
	_, err := nats.Connect(s.Addr, nats.UserInfo("a", "p"), nats.Timeout(harness.Patience))
	contains(t, fmt.Sprint(err), "maximum")
	s.want(429, "GET "+subjects+"x", "", as("a").header())
	s.connect(nats.UserInfo("b", "p"))
	first.Close()
	harness.Poll(t, "a free place", func() bool { return s.do("GET "+subjects+"x", "", as("a").header()).StatusCode == 200 })
}

func TestDeviceAtItsLimitReplacesItsConnection(t *testing.T) {
	t.Parallel()
	s := withRates(t, otherListeners, `{ account: WEB, user: "*", connections: 1 }`)
	connects := func(id string) bool {
		o := paho.NewClientOptions().AddBroker(s.Await(`Listening for MQTT clients on (\S+)`)[1]).SetProtocolVersion(4)
		c := paho.NewClient(o.SetAutoReconnect(false).SetClientID(id).SetUsername("a").SetPassword("p").SetConnectTimeout(harness.Patience))
		t.Cleanup(func() { c.Disconnect(0) })
		done := c.Connect()
		return done.Wait() && done.Error() == nil
	}
	same(t, "connections", fmt.Sprint(connects("device"), connects("device"), connects("other")), "true true false")
	s.Await(`maximum connections of rate_limits exceeded - Account:WEB - .*a`)
}

func TestLinksHaveNoLimit(t *testing.T) {
	t.Parallel()
	hub := withRates(t, `leafnodes { listen: "127.0.0.1:-1" }`, `{ account: WEB, `+tiny+` }`)
	sub := subscribe(t, hub.connect(nats.UserInfo("admin", "p")), "x")
	nc := leafOf(hub, "a").connect()
	harness.Poll(t, "many messages", func() bool {
		harness.Must(t, nc.Publish("x", []byte(large)))
		pending, _, _ := sub.Pending()
		return pending > 5
	})
}

// leafOf starts a leaf node that logs in at the hub as a user.
func leafOf(hub *site, user string) *site {
	return start(hub.t, onlyAPI+fmt.Sprintf(`leafnodes { remotes: [ { url: "nats://%s:p@%s" } ] }`, user,
		hub.Await(`Listening for leafnode connections on (\S+)`)[1]))
}

func TestExamplesOfRatesAndSenders(t *testing.T) {
	t.Parallel()
	const user = "{ users: [ { user: a, password: p } ] }"
	s := start(t, example(t, "rates.conf", "{}", user))
	for range 5 {
		s.listen(subjects+"x", as("a").header())
	}
	s.want(429, "GET "+subjects+"x", "", as("a").header())

	s = start(t, example(t, "senders.conf", "{}", user))
	e := s.listen(subjects+"orders.1", as("a").header())
	s.want(204, "PUT "+subjects+"orders.1", "", as("a").header())
	same(t, "sender", sender(t, e.message().Header), "SHOP/a")
}

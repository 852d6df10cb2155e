package leafnodes

import (
	"fmt"
	"strings"
	"testing"

	"github.com/nats-io/nats.go"

	"peregrine/conformance/harness"
)

// No message ends a link, whichever server is at the other end and has the lower limit.
func TestLargeMessageKeepsLink(t *testing.T) {
	t.Parallel()
	const p, r = harness.Peregrine, harness.Reference
	const accounts = `accounts {
		A { users: [{user: a, password: x}], exports: [{service: big}] }
		B { users: [{user: b, password: x}], imports: [{service: {account: A, subject: big}}] } }`
	for _, c := range []struct {
		hub, leaf           harness.Seat
		hubLimit, leafLimit int
		up                  bool   // the leaf node sends
		user                string // b asks through an import, which adds a header
		size                int
		arrives             bool
	}{
		{p, p, 1000, 1000, true, "b", 1000, true}, {p, p, 1000, 1000, false, "b", 1000, true},
		{p, p, 1000, 9000, true, "a", 1001, false}, {p, p, 9000, 1000, false, "a", 1001, false},
		{r, p, 1000, 1000, true, "b", 1000, false}, {p, r, 1000, 1000, false, "b", 1000, false},
		{r, p, 1000, 1000, false, "b", 1000, true}, {p, r, 1000, 1000, true, "b", 1000, true},
		{r, p, 900_000, 1000, false, "a", 900_000, false}, {p, r, 1000, 900_000, true, "a", 900_000, false},
		{p, r, 1000, 9000, true, "a", 1001, false},
	} {
		t.Run(fmt.Sprint(c), func(t *testing.T) {
			t.Parallel()
			hub := open(t, c.hub, "hub", plan{top: fmt.Sprintf("max_payload: %d\n%s", c.hubLimit, accounts)})
			leaf := &site{Server: startLeaf(t, c.leaf, "leaf",
				settings{remote: `url: "nats://a:x@HUB", account: A`, leaf: fmt.Sprintf("max_payload: %d\n%s", c.leafLimit, accounts)}, hub.leaf)}
			from, to := hub, leaf
			if c.up {
				from, to = leaf, hub
			}
			receiver := harness.Connect(t, to.Server, nats.UserInfo("a", "x"))
			sub := harness.Subscribe(t, receiver, "big", "")
			harness.Heard(t, harness.Connect(t, from.Server, nats.UserInfo("a", "x")), receiver)
			sender := harness.Connect(t, from.Server, nats.UserInfo(c.user, "x"))
			for _, size := range []int{c.size, 1} {
				if err := sender.PublishRequest("big", "reply", make([]byte, size)); err != nil {
					t.Fatal(err)
				}
			}
			m, err := sub.NextMsg(harness.Patience)
			if err != nil || (len(m.Data) == c.size) != c.arrives || hub.Log.Count("Leafnode connection closed") > 0 {
				t.Fatalf("the receiver gets %.40q, %v; the hub logs:\n%s", fmt.Sprint(m), err, hub.Log.Tail(10))
			}
		})
	}
}

// A nats-server without a port for leaf nodes does not tell its limit. It ends the link once, and does not get such a message again.
func TestLimitOfNatsServerIsLearned(t *testing.T) {
	t.Parallel()
	hub := open(t, harness.Peregrine, "hub", plan{})
	leaf := startLeaf(t, harness.Reference, "leaf", settings{leaf: "max_payload: 1000"}, hub.leaf)
	sender, receiver := harness.Connect(t, hub.Server), harness.Connect(t, leaf)
	harness.Subscribe(t, receiver, "big", "")
	for _, line := range []string{"Leafnode connection closed", "exceeds the max_payload of the remote, 1999"} {
		harness.Heard(t, sender, receiver)
		if err := sender.Publish("big", make([]byte, 2000)); err != nil {
			t.Fatal(err)
		}
		hub.Await(line)
	}
}

// The answer to a get has the message in base64. A higher limit takes effect on the link without a new connection.
func TestAnswersOfJetStreamAndReloadedLimit(t *testing.T) {
	t.Parallel()
	hub := open(t, harness.Peregrine, "hub", plan{top: "max_payload: 10000"})
	leaf := open(t, harness.Peregrine, "leaf", plan{hubs: []string{hub.remote("")}, top: `jetstream { domain: leaf, store_dir: "STORE" }`})
	far, near := harness.Connect(t, hub.Server), harness.Connect(t, leaf.Server)
	api(t, near, "STREAM.CREATE.S", `{"name":"S"}`)
	if _, err := near.Request("S", make([]byte, 10000), harness.Patience); err != nil {
		t.Fatal(err)
	}
	sub := harness.Subscribe(t, far, "big", "")
	settled(t, []*nats.Conn{far, near})
	if m, err := far.Request("$JS.leaf.API.STREAM.MSG.GET.S", []byte(`{"seq":1}`), harness.Patience); err != nil || len(m.Data) < 13000 {
		t.Fatalf("the get fails: %v", err)
	}
	harness.Reload(t, hub.Server, "max_payload: 10000", "max_payload: 20000")
	harness.Poll(t, "a larger message crosses", func() bool {
		if err := near.Publish("big", make([]byte, 20000)); err != nil {
			t.Fatal(err)
		}
		_, err := sub.NextMsg(harness.Quiet)
		return err == nil
	})
	if hub.Log.Count("Leafnode connection closed") > 0 {
		t.Error("the link has ended")
	}
}

// A source stops with an error at a message that its link drops, and goes on when the limit is raised.
func TestSourceReportsDroppedMessage(t *testing.T) {
	t.Parallel()
	hub := open(t, harness.Peregrine, "hub", plan{top: "max_payload: 10000\n" + `jetstream { domain: hub, store_dir: "STORE" }`})
	leaf := open(t, harness.Peregrine, "leaf", plan{hubs: []string{hub.remote("")}, top: `jetstream { domain: leaf, store_dir: "STORE" }`})
	far, near := harness.Connect(t, hub.Server), harness.Connect(t, leaf.Server)
	api(t, near, "STREAM.CREATE.S", `{"name":"S"}`)
	for _, size := range []int{1, 20000, 1} {
		if _, err := near.Request("S", make([]byte, size), harness.Patience); err != nil {
			t.Fatal(err)
		}
	}
	settled(t, []*nats.Conn{far, near})
	api(t, far, "STREAM.CREATE.ALL", `{"name":"ALL","sources":[{"name":"S","external":{"api":"$JS.leaf.API"}}]}`)
	harness.Poll(t, "the source has an error", func() bool {
		m, err := far.Request("$JS.API.STREAM.INFO.ALL", nil, harness.Patience)
		return err == nil && strings.Contains(string(m.Data), "after sequence 1 never arrives")
	})
	harness.Reload(t, hub.Server, "max_payload: 10000", "max_payload: 20000")
	harness.Poll(t, "the source goes on", func() bool {
		m, err := far.Request("$JS.API.STREAM.INFO.ALL", nil, harness.Patience)
		return err == nil && strings.Contains(string(m.Data), `"messages":3,`) && !strings.Contains(string(m.Data), "never arrives")
	})
	if hub.Log.Count("Leafnode connection closed") > 0 {
		t.Error("the link has ended")
	}
}

// A long subject, or many queue groups, make a line that the other server does not take. Only that line is lost.
func TestLongLineKeepsLink(t *testing.T) {
	t.Parallel()
	hub := open(t, harness.Peregrine, "hub", plan{})
	leaf := open(t, harness.Peregrine, "leaf", plan{hubs: []string{hub.remote("")}, top: "max_control_line: 1MB"})
	sender, receiver := harness.Connect(t, leaf.Server), harness.Connect(t, hub.Server)
	sub := harness.Subscribe(t, receiver, "s.*", "")
	for i := range 20 {
		harness.Subscribe(t, receiver, "s.groups", fmt.Sprint(strings.Repeat("q", 4000), i))
	}
	harness.Subscribe(t, sender, strings.Repeat("i", 70_000), "")
	harness.Heard(t, sender, receiver)
	for _, subject := range []string{"s." + strings.Repeat("x", 900_000), "s.groups", "s.short"} {
		if err := sender.Publish(subject, []byte("no line\r\n")); err != nil {
			t.Fatal(err)
		}
	}
	if m, err := sub.NextMsg(harness.Patience); err != nil || m.Subject != "s.short" {
		t.Fatalf("the receiver gets %.40q, %v; the hub logs:\n%.2000s", fmt.Sprint(m), err, hub.Log.Tail(10))
	}
	harness.Poll(t, "the hub logs three lines", func() bool { return hub.Log.Count("dropped: it exceeds the limit") == 3 })
	if hub.Log.Count("Leafnode connection closed") > 0 {
		t.Error("the link has ended")
	}
}

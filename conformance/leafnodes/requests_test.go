package leafnodes

import (
	"fmt"
	"testing"

	"github.com/nats-io/nats.go"

	"peregrine/conformance/harness"
)

// apart has two accounts without imports.
const apart = "accounts { A { users: [{user: A, password: x}] }, B { users: [{user: B, password: x}] } }"

// importing returns two accounts, of which one imports the service or the stream "svc" of the other.
func importing(kind, importer, exporter string) string {
	return fmt.Sprintf(`accounts {
  %[1]s { users: [{user: %[1]s, password: x}], imports: [{%[3]s: {account: %[2]s, subject: "svc"}}] }
  %[2]s { users: [{user: %[2]s, password: x}], exports: [{%[3]s: "svc"}] }
}`, importer, exporter, kind)
}

// The hub imports from A into B, and its leaf node from B into A. A message does not circle between them.
func TestOppositeImportsEnd(t *testing.T) {
	t.Parallel()
	for _, kind := range []string{"service", "stream"} {
		t.Run(kind, func(t *testing.T) { oppositeImports(t, kind) })
	}
}

func oppositeImports(t *testing.T, kind string) {
	compare(t, settings{
		hub: importing(kind, "B", "A"), leaf: importing(kind, "A", "B"),
		remote: `url: "nats://A:x@HUB", account: A`, others: `, {url: "nats://B:x@HUB", account: B}`,
	}, func(t *testing.T, p *pair) string {
		var near, far []*nats.Conn
		for _, user := range []string{"B", "A"} {
			near = append(near, harness.Connect(t, p.leaf, nats.UserInfo(user, "x")))
			far = append(far, harness.Connect(t, p.hub, nats.UserInfo(user, "x")))
		}
		settle := func() { // follows a message once around
			for i := range near {
				harness.Heard(t, near[i], far[i])
				harness.Heard(t, far[i], near[i])
			}
		}
		sub := harness.Subscribe(t, near[0], "svc", "")
		settle()
		if err := near[0].Publish("svc", nil); err != nil {
			t.Fatal(err)
		}
		settle()
		settle()
		copies, _, _ := sub.Pending()
		return fmt.Sprint(copies)
	})
}

// The hub and its leaf node have the same import. The hub serves its client's request, and the leaf node does not send it back.
func TestRequestDoesNotReturnToTheHub(t *testing.T) {
	t.Parallel()
	top := importing("service", "B", "A")
	compare(t, settings{
		hub: top, leaf: top, remote: `url: "nats://A:x@HUB", account: A`, others: `, {url: "nats://B:x@HUB", account: B}`,
	}, func(t *testing.T, p *pair) string {
		both := func(user string) []*nats.Conn {
			return []*nats.Conn{harness.Connect(t, p.hub, nats.UserInfo(user, "x")), harness.Connect(t, p.leaf, nats.UserInfo(user, "x"))}
		}
		exporters, importers := both("A"), both("B")
		plain, member := harness.Subscribe(t, exporters[0], "svc", ""), harness.Subscribe(t, exporters[0], "svc", "workers")
		settled(t, exporters)
		settled(t, importers)
		if err := importers[0].PublishRequest("svc", "reply", nil); err != nil {
			t.Fatal(err)
		}
		settled(t, importers)
		settled(t, exporters)
		copies, _, _ := plain.Pending()
		runs, _, _ := member.Pending()
		if copies != 1 || runs != 1 {
			t.Errorf("%d copies for the subscriber and %d for the queue group, want 1 each", copies, runs)
		}
		return ""
	})
}

// A stream import of the hub connects two accounts of one leaf node. If the leaf node has the import, too, Peregrine still delivers once.
func TestImportOfHubReturnsToTheLeafNode(t *testing.T) {
	t.Parallel()
	top := importing("stream", "B", "A")
	script := func(t *testing.T, seat mix, own string) string {
		one := open(t, seat(0), "one", plan{cluster: "H", top: top})
		two := open(t, seat(1), "two", plan{cluster: "H", top: top, to: []*site{one}})
		leaf := open(t, seat(2), "leaf", plan{top: own, hubs: []string{one.remote("A:x@, account: A"), two.remote("B:x@, account: B")}})
		exporters := clientsAt(t, []*site{leaf, one, two}, nats.UserInfo("A", "x"))
		importers := clientsAt(t, []*site{leaf, two}, nats.UserInfo("B", "x"))
		sub := harness.Subscribe(t, importers[0], "svc", "")
		settled(t, importers)
		settled(t, exporters)
		if err := exporters[0].Publish("svc", nil); err != nil {
			t.Fatal(err)
		}
		settled(t, exporters)
		settled(t, importers)
		copies, _, _ := sub.Pending()
		return fmt.Sprint(copies)
	}
	compareMixes(t, func(t *testing.T, seat mix) string { return script(t, seat, apart) })
	if copies := script(t, func(int) harness.Seat { return harness.Peregrine }, top); copies != "1" {
		t.Errorf("%s copies with the import on both sides", copies)
	}
}

// The hub imports a service from one account of a leaf node into another. The two links end at different servers.
func TestRequestReturnsToTheLeafNodeOverARoute(t *testing.T) {
	t.Parallel()
	compareMixes(t, func(t *testing.T, seat mix) string {
		top := importing("service", "B", "A")
		one := open(t, seat(0), "one", plan{cluster: "H", top: top})
		two := open(t, seat(1), "two", plan{cluster: "H", top: top, to: []*site{one}})
		leaf := open(t, seat(2), "leaf", plan{top: apart, hubs: []string{one.remote("A:x@, account: A"), two.remote("B:x@, account: B")}})
		exporters := clientsAt(t, []*site{leaf, two}, nats.UserInfo("A", "x"))
		importers := clientsAt(t, []*site{leaf, two}, nats.UserInfo("B", "x"))
		sub := harness.Subscribe(t, exporters[0], "svc", "")
		settled(t, exporters)
		settled(t, importers)
		if err := importers[0].Publish("svc", nil); err != nil {
			t.Fatal(err)
		}
		settled(t, importers)
		settled(t, exporters)
		copies, _, _ := sub.Pending()
		return fmt.Sprint(copies)
	})
}

// Each server of a cluster of leaf nodes gets the hub's request and imports it. One member of the queue group receives it.
func TestImportedRequestOfHubArrivesOnce(t *testing.T) {
	t.Parallel()
	compareMixes(t, func(t *testing.T, seat mix) string {
		top := importing("service", "A", "B")
		hub := open(t, seat(0), "hub", plan{})
		one := open(t, seat(1), "one", plan{cluster: "L", top: top, hubs: []string{hub.remote(", account: A")}})
		two := open(t, seat(2), "two", plan{cluster: "L", top: top, hubs: []string{hub.remote(", account: A")}, to: []*site{one}})
		asker := harness.Connect(t, hub.Server)
		importers := clientsAt(t, []*site{one, two}, nats.UserInfo("A", "x"))
		exporters := clientsAt(t, []*site{one, two}, nats.UserInfo("B", "x"))
		sub := harness.Subscribe(t, exporters[0], "svc", "workers")
		settle := func() {
			harness.Heard(t, asker, importers[0])
			harness.Heard(t, asker, importers[1])
			harness.Heard(t, exporters[1], exporters[0])
		}
		settle()
		if err := asker.PublishRequest("svc", "reply", nil); err != nil {
			t.Fatal(err)
		}
		settle()
		copies, _, _ := sub.Pending()
		return fmt.Sprint(copies)
	})
}

package leafnodes

import (
	"slices"
	"testing"

	"github.com/nats-io/nats.go"

	"peregrine/conformance/harness"
)

// A renaming turns the subject b of the hub into c. Clients are in the account of c, unless they log in as user.
type renaming struct{ top, remote, user string }

var renamings = map[string]renaming{
	"mapping": {top: "mappings { b: c }"},
	"import": {remote: ", account: IN", user: "in", top: `no_auth_user: out
accounts {
  IN { users: [{user: in, password: x}], imports: [{service: {account: OUT, subject: c}, to: b}] }
  OUT { users: [{user: out, password: x}], exports: [{service: c}] }
}`},
}

// join starts a server of a leaf cluster.
func (r renaming) join(t *testing.T, name, cluster string, hub *site, siblings ...*site) *site {
	t.Helper()
	return open(t, harness.Peregrine, name, plan{cluster: cluster, to: siblings, hubs: []string{hub.remote(r.remote)}, top: r.top})
}

func expectEachOnce(t *testing.T, from *nats.Conn, subject string, subs ...*nats.Subscription) {
	t.Helper()
	const n = 40
	if got := steady(t, from, subject, n, n*len(subs), subs); slices.Min(got) != n {
		t.Errorf("the subscriptions got %v of %d messages", got, n)
	}
}

// The hub chooses a server in each leaf cluster, even if the clusters have the same name.
func TestChosenServersOfNamesakes(t *testing.T) {
	t.Parallel()
	r := renamings["mapping"]
	hub := open(t, harness.Peregrine, "hub", plan{})
	var subs []*nats.Subscription
	for _, name := range []string{"east", "west"} {
		first := r.join(t, name+"1", "edge", hub)
		worker := harness.Connect(t, r.join(t, name+"2", "edge", hub, first).Server)
		subs = append(subs, harness.Subscribe(t, worker, "c", name))
		harness.Heard(t, harness.Connect(t, first.Server), worker)
	}
	expectEachOnce(t, harness.Connect(t, hub.Server), "b", subs...)
}

// The chosen server passes a message on to the groups behind another server's leaf nodes, whatever these do with it.
func TestChosenServerReachesFurtherLeafNodes(t *testing.T) {
	t.Parallel()
	for name, r := range renamings {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			middle := renaming{top: "mappings { a: b }"}
			hub := open(t, harness.Peregrine, "hub", plan{})
			m1 := middle.join(t, "m1", "middle", hub)
			m2 := middle.join(t, "m2", "middle", hub, m1)
			edge := harness.Connect(t, r.join(t, "edge", "edge", m2).Server)
			other := harness.Connect(t, open(t, harness.Reference, "other", plan{hubs: []string{m2.remote("")}}).Server)
			subs := []*nats.Subscription{
				harness.Subscribe(t, edge, "c", "edge"), harness.Subscribe(t, edge, "c", ""),
				harness.Subscribe(t, other, "b", "other"), harness.Subscribe(t, other, "b", ""),
			}
			from := harness.Connect(t, hub.Server)
			harness.Heard(t, from, harness.Connect(t, m1.Server))
			harness.Heard(t, harness.Connect(t, m1.Server), other)
			expectEachOnce(t, from, "a", subs...)
		})
	}
}

// A supercluster chooses one server of a leaf cluster that has links to two of its clusters.
func TestChosenServerOfTwoHubClusters(t *testing.T) {
	t.Parallel()
	for name, r := range renamings {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			a := open(t, harness.Peregrine, "a", plan{cluster: "a", gateway: true})
			b := open(t, harness.Peregrine, "b", plan{cluster: "b", gateway: true, to: []*site{a}})
			l1 := r.join(t, "l1", "edge", a)
			l2 := r.join(t, "l2", "edge", b, l1)
			hubs := clientsAt(t, []*site{a, b})
			edges := clientsAt(t, []*site{l1, l2})
			subs := []*nats.Subscription{harness.Subscribe(t, edges[1], "c", "workers"), harness.Subscribe(t, edges[1], "c", "")}
			settled(t, hubs)
			settled(t, edges)
			for _, from := range slices.Concat(hubs, clientsAt(t, []*site{l1, l2}, nats.UserInfo(r.user, "x"))) {
				expectEachOnce(t, from, "b", subs...)
			}
		})
	}
}

// Permissions of a further hub for queue groups do not concern the hub's choice.
func TestChosenServerBehindDeniedGroups(t *testing.T) {
	t.Parallel()
	r := renamings["mapping"]
	top := open(t, harness.Peregrine, "top", plan{
		top: `no_auth_user: u, authorization { users: [{user: u, password: x, permissions: {subscribe: {deny: "b *"}}}] }`,
	})
	hub := open(t, harness.Peregrine, "hub", plan{hubs: []string{top.remote("")}})
	worker := harness.Connect(t, r.join(t, "edge", "edge", hub).Server)
	expectEachOnce(t, harness.Connect(t, top.Server), "b", harness.Subscribe(t, worker, "c", "workers"))
}

// A server whose routes have permissions serves its own workers, because the chosen server may not reach them.
func TestChosenServerAndRoutePermissions(t *testing.T) {
	t.Parallel()
	r := renamings["mapping"]
	hub := open(t, harness.Peregrine, "hub", plan{})
	l1 := r.join(t, "l1", "edge", hub)
	l2 := r.join(t, "l2", "edge", hub, l1)
	edges := clientsAt(t, []*site{l1, l2})
	sub := harness.Subscribe(t, edges[1], "c", "workers")
	settled(t, edges)
	for _, s := range []*site{l1, l2} {
		harness.Reload(t, s.Server, "name: edge,", "name: edge, permissions { import {deny: c}, export {deny: c} },")
	}
	expectEachOnce(t, harness.Connect(t, hub.Server), "b", sub)
}

// The hubs of a leaf cluster can be upgraded one at a time.
func TestChosenServerOfThePreviousRelease(t *testing.T) {
	t.Parallel()
	r := renamings["mapping"]
	h1 := open(t, harness.Peregrine, "h1", plan{cluster: "hubs"})
	program, ok := harness.PreviousBinary(t)
	if !ok {
		t.Skip("git lacks the previous release, and PREVIOUS_BIN names no binary")
	}
	h2 := &site{Server: harness.StartProgram(t, program, "-c", harness.File(t, "h2", systemAccount+
		`leafnodes { listen: "127.0.0.1:-1" }, cluster { name: hubs, listen: "127.0.0.1:-1", routes: ["nats://`+h1.route+`"] }`))}
	h2.leaf = h2.Await(`Listening for leafnode connections on (\S+)$`)[1]
	l1 := r.join(t, "l1", "edge", h1)
	edges := clientsAt(t, []*site{l1, r.join(t, "l2", "edge", h2, l1)})
	sub := harness.Subscribe(t, edges[1], "c", "workers")
	hubs := clientsAt(t, []*site{h1, h2})
	settled(t, slices.Concat(hubs, edges))
	for _, from := range hubs {
		expectEachOnce(t, from, "b", sub)
	}
}

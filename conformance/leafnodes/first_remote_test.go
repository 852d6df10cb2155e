package leafnodes

import (
	"fmt"
	"testing"

	"github.com/nats-io/nats.go"

	"peregrine/conformance/harness"
)

// A reload gives a server its first remote. The hub hears of the subscriptions from before: those of clients, of an import,
// and of a stream.
func TestFirstRemoteByReload(t *testing.T) {
	t.Parallel()
	harness.ComparePairs(t, func(t *testing.T, of [2]harness.Seat) string {
		h, port := startHub(t, of[0], settings{})
		edge := harness.Start(t, of[1], "-c", harness.File(t, "edge", `
jetstream { store_dir: "STORE" }
accounts {
  A { users: [{user: a, password: x}], jetstream: enabled, exports: [{stream: shared}] }
  B { users: [{user: b, password: x}], imports: [{stream: {account: A, subject: shared}}] }
}
#LATER`))
		hub, a, b := harness.Connect(t, h), harness.Connect(t, edge, nats.UserInfo("a", "x")), harness.Connect(t, edge, nats.UserInfo("b", "x"))
		api(t, a, "STREAM.CREATE.S", `{"name":"S","subjects":["stored"]}`)
		subs := []*nats.Subscription{harness.Subscribe(t, a, "old", ""), harness.Subscribe(t, a, "group", "g"),
			harness.Subscribe(t, b, "shared", "")}
		ends := harness.Subscribe(t, a, "ends", "")
		harness.Flush(t, a)
		harness.Flush(t, b)
		harness.Reload(t, edge, "#LATER", fmt.Sprintf(`leafnodes { remotes: [ { url: "nats://%s", account: A } ] }`, port))
		subs = append(subs, harness.Subscribe(t, a, "new", ""))
		awaitInterest(t, h, true, "old", "new", "group", "shared", "stored", "ends")
		out := ""
		for _, sub := range subs {
			if err := hub.Publish(sub.Subject, []byte("end")); err != nil {
				t.Fatal(err)
			}
			out += fmt.Sprintln(sub.Subject, harness.Take(t, sub))
		}
		if _, err := hub.Request("stored", nil, harness.Patience); err != nil {
			t.Fatal(err)
		}
		if err := ends.Unsubscribe(); err != nil {
			t.Fatal(err)
		}
		b.Close()
		awaitInterest(t, h, false, "ends", "shared")
		return out
	})
}

// A member of a cluster gets its first remote, whose hub it is. The other server hears of the interest behind the routes.
func TestFirstRemoteOfAClusterMember(t *testing.T) {
	t.Parallel()
	harness.Each(t, func(t *testing.T, seat harness.Seat) {
		far, port := startHub(t, seat, settings{})
		first := harness.Start(t, seat, "-c", harness.File(t, "first", "cluster { name: c, listen: \"127.0.0.1:-1\" }\n#LATER"))
		second := harness.Start(t, seat, "-cluster_name", "c", "-cluster", "nats://127.0.0.1:-1", "-routes",
			"nats://"+first.Await(`route connections on (\S+)$`)[1])
		nc := harness.Connect(t, second)
		subs := []*nats.Subscription{harness.Subscribe(t, nc, "old", ""), harness.Subscribe(t, nc, "wild.*", ""),
			harness.Subscribe(t, nc, "group", "g")}
		harness.Subscribe(t, nc, "group", "g")
		harness.Heard(t, harness.Connect(t, first), nc)
		harness.Reload(t, first, "#LATER", fmt.Sprintf(`leafnodes { remotes: [ { url: "nats://%s", hub: true } ] }`, port))
		awaitInterest(t, far, true, "old", "wild.*", "group")
		if err := harness.Connect(t, far).Publish("old", []byte("end")); err != nil {
			t.Fatal(err)
		}
		harness.Take(t, subs[0])
		nc.Close()
		awaitInterest(t, far, false, "old", "wild.*", "group")
	})
}

// awaitInterest waits until the only leaf link of a server has told all of the subjects, or none.
func awaitInterest(t *testing.T, s *harness.Server, want bool, subjects ...string) {
	t.Helper()
	harness.Poll(t, fmt.Sprint("interest in ", subjects, " is ", want), func() bool {
		links, _ := harness.Page(t, s, "/leafz?subs=1")["leafs"].([]any)
		if len(links) != 1 {
			return false
		}
		told := make(map[any]bool)
		list, _ := links[0].(map[string]any)["subscriptions_list"].([]any)
		for _, subject := range list {
			told[subject] = true
		}
		for _, subject := range subjects {
			if told[subject] != want {
				return false
			}
		}
		return true
	})
}

package leafnodes

import (
	"fmt"
	"testing"

	"github.com/nats-io/nats.go"

	"peregrine/conformance/harness"
)

// A mirror in another domain answers for its origin while it is a complete copy, and follows each change at either end.
func TestOnlyCompleteMirrorAnswers(t *testing.T) {
	t.Parallel()
	hub := open(t, harness.Peregrine, "hub", plan{top: `jetstream { domain: hub, store_dir: "STORE" }`})
	leaf := open(t, harness.Peregrine, "leaf", plan{top: `jetstream { domain: leaf, store_dir: "STORE" }`, hubs: []string{hub.remote("")}})
	far, near := harness.Connect(t, hub.Server), harness.Connect(t, leaf.Server)
	settled(t, []*nats.Conn{far, near})
	origin := func(t *testing.T, verb, name, more string) {
		api(t, far, "STREAM."+verb+"."+name, fmt.Sprintf(`{"name":%q,"allow_direct":true%s}`, name, more))
	}
	mirror := func(t *testing.T, verb, name, more string) {
		api(t, near, "STREAM."+verb+".M"+name,
			fmt.Sprintf(`{"name":"M%s","mirror_direct":true,"mirror":{"name":%[1]q,"external":{"api":"$JS.hub.API"}}%s}`, name, more))
	}
	for name, spoil := range map[string]func(t *testing.T, name string){
		"STRONG": func(t *testing.T, name string) {
			origin(t, "UPDATE", name, `,"max_msgs":10,"metadata":{"peregrine.reads":"strong"}`)
		},
		"RAISED": func(t *testing.T, name string) { origin(t, "UPDATE", name, `,"max_msgs":11`) },
		"LOWER":  func(t *testing.T, name string) { mirror(t, "UPDATE", name, `,"max_msgs":9`) },
		"PURGED": func(t *testing.T, name string) { api(t, near, "STREAM.PURGE.M"+name, "") },
		"TWICE": func(t *testing.T, name string) {
			api(t, near, "STREAM.CREATE."+name, `{"name":"`+name+`","subjects":["other"]}`)
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			get := func() (*nats.Msg, error) {
				return near.Request("$JS.API.DIRECT.GET."+name, []byte(`{"seq":1}`), harness.Patience)
			}
			origin(t, "CREATE", name, `,"max_msgs":10`)
			if _, err := far.Request(name, []byte("value"), harness.Patience); err != nil {
				t.Fatal(err)
			}
			mirror(t, "CREATE", name, `,"max_msgs":10`)
			harness.Poll(t, "the mirror answers", func() bool {
				m, err := get()
				return err == nil && string(m.Data) == "value"
			})
			spoil(t, name)
			harness.Poll(t, "the mirror stops answering", func() bool {
				_, err := get()
				return err == nats.ErrNoResponders
			})
		})
	}
}

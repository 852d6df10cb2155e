package queues

import (
	"fmt"
	"testing"

	"peregrine/jetstream/api"
)

// Another release may have stored a key that this one does not know.
func TestStoredUnknownKeyDoesNotBlockUpdates(t *testing.T) {
	const key = "peregrine.later"
	old := &api.StreamConfig{Metadata: map[string]string{key: "1", "team": "x"}}
	f := func(requested map[string]string, want string) {
		t.Helper()
		c := &api.StreamConfig{Metadata: requested}
		got := "refused"
		if CompleteStream(c, old) == nil {
			got = fmt.Sprint(c.Metadata)
		}
		if got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
	f(nil, "map[peregrine.later:1]")
	f(map[string]string{key: "1"}, "map[peregrine.later:1]")
	f(map[string]string{key: ""}, "map[]")
	f(map[string]string{key: "2"}, "refused")
	f(map[string]string{"peregrine.other": ""}, "refused")
}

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
		if CompleteStream(c, old, Change{}) == nil {
			got = fmt.Sprint(c.Metadata)
		}
		if got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
	f(nil, "map[peregrine.later:1]")
	f(map[string]string{key: "1"}, "map[peregrine.later:1]")
	f(map[string]string{key: ""}, "map[peregrine.later:]")
	f(map[string]string{key: "2"}, "refused")
	f(map[string]string{"peregrine.other": ""}, "refused")
}

func TestEmptySettings(t *testing.T) {
	f := func(ch Change, stored, requested map[string]string, want string) {
		t.Helper()
		c := &api.StreamConfig{Metadata: requested}
		if err := CompleteStream(c, &api.StreamConfig{Metadata: stored}, ch); err != nil || fmt.Sprint(c.Metadata) != want {
			t.Errorf("got %v and %v, want %s", c.Metadata, err, want)
		}
	}
	set, empty := map[string]string{Reads: "strong"}, map[string]string{Reads: ""}
	f(Change{}, set, empty, "map[peregrine.reads:]")
	f(Change{}, empty, nil, "map[]")
	f(Change{DropEmpty: true}, set, empty, "map[]")
	f(Change{Create: true}, empty, nil, "map[peregrine.reads:]")
	f(Change{Create: true}, nil, empty, "map[]")
	f(Change{Create: true}, set, empty, "map[]") // differs from the stored stream
}

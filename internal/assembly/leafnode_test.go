package assembly

import (
	"net/url"
	"testing"
	"time"

	"peregrine/internal/config"
)

// A remote has a time limit for dialling of its own, or that of all remotes, or a second.
func TestDialTimeout(t *testing.T) {
	for _, c := range []struct{ remote, all, want time.Duration }{
		{3 * time.Second, 5 * time.Second, 3 * time.Second}, {0, 5 * time.Second, 5 * time.Second}, {-1, 5 * time.Second, 5 * time.Second},
		{-1, -1, time.Second}, {0, 0, time.Second},
	} {
		r, err := leafRemote(&config.LeafNode{DialTimeout: c.all},
			&config.LeafRemote{URLs: []*url.URL{{Host: "127.0.0.1:1"}}, DialTimeout: c.remote})
		if err != nil {
			t.Fatal(err)
		}
		if r.DialTimeout != c.want {
			t.Errorf("%v, %v for all: %v", c.remote, c.all, r.DialTimeout)
		}
	}
}

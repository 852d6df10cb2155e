package route

import (
	"net/url"
	"slices"
	"testing"
)

// An address that leads back to this server is dialled again only if another server has answered there before.
func TestAddressOfALoadBalancer(t *testing.T) {
	connects := func(e Effect) bool { return e.Do == Connect }
	for _, answered := range []string{"", "B"} {
		o := MeshOptions{Routes: []*url.URL{{Host: "127.0.0.9:6222"}}}
		o.Self.ID = "A"
		m := NewMesh(o, 1)
		effects := m.Start(nil)
		d := effects[slices.IndexFunc(effects, connects)].Dial
		m.answered(d, answered)
		m.Opened(1, d, "127.0.0.9", nil)
		m.Info(1, []byte(`{"server_id":"A"}`), nil)
		if again := slices.ContainsFunc(m.Closed(1, nil), connects); again != (answered != "") {
			t.Errorf("after an answer of %q: dialled again: %v", answered, again)
		}
	}
}

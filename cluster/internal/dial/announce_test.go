package dial

import (
	"net/netip"
	"testing"
)

// Other servers are never told an address that stands for all addresses of a machine.
func TestAnnounced(t *testing.T) {
	for _, c := range []struct {
		host, advertise string
		want            string // "": some address of this machine
		port            int
	}{
		{"127.0.0.1", "", "127.0.0.1", 5}, {"127.0.0.1", "a.example:7", "a.example", 7}, {"0.0.0.0", "a.example:0", "a.example", 5},
		{"0.0.0.0", "", "", 5},
		{"0.0.0.0", "0.0.0.0:7", "", 7},
	} {
		host, port := Announced(c.host, 5, c.advertise)
		if c.want == "" {
			ip, err := netip.ParseAddr(host)
			if firstAddress("none") != "none" && (err != nil || ip.IsUnspecified()) {
				t.Errorf("%+v: host %q", c, host)
			}
		} else if host != c.want {
			t.Errorf("%+v: host %q", c, host)
		}
		if port != c.port {
			t.Errorf("%+v: port %d", c, port)
		}
	}
}

package clients

import (
	"fmt"
	"strings"
	"testing"

	"github.com/nats-io/nats.go"

	"peregrine/conformance/harness"
)

// TestLimitWithOtherServers: the servers of a cluster may accept clients of an account at the same time. When they hear
// of each other's, each closes its youngest ones that are too many.
func TestLimitWithOtherServers(t *testing.T) {
	const config = `cluster { name: town, listen: "127.0.0.1:-1" }
system_account: SYS
accounts { SYS { users: [ {user: sys, password: sys} ] }, A { users: [ {user: a, password: a} ], limits { max_connections: 3 } } }`
	harness.Compare(t, func(t *testing.T, seat harness.Seat) string {
		s, _ := configured(t, seat, config)
		sys := connect(t, s, nats.UserInfo("sys", "sys"))
		closed := make(chan string, 3)
		for i := range 3 {
			connect(t, s, nats.UserInfo("a", "a"), nats.NoReconnect(), nats.ClosedHandler(func(nc *nats.Conn) {
				closed <- fmt.Sprint(i, " ", harness.Ending(nc.LastError()))
			}))
		}
		var out strings.Builder
		for elsewhere := range 4 {
			event := fmt.Sprintf(`{"server":{"name":"other","id":"NOTHER"},"acc":"A","conns":%d,"leafnodes":0,"total_conns":%d}`,
				elsewhere, elsewhere)
			publish(t, sys, "$SYS.SERVER.ACCOUNT.A.CONNS", event)
			if elsewhere > 0 {
				fmt.Fprintln(&out, await(t, closed, "the end of a client"))
			}
		}
		return out.String()
	})
}

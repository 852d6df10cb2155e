package cluster

import (
	"fmt"
	"io"
	"strings"
	"testing"

	"peregrine/conformance/harness"
)

// A stranger cannot make a server keep a large message or many answers until the time for its login is over.
func TestStrangersGetNoMemory(t *testing.T) {
	t.Parallel()
	const login = "authorization { user: u, password: p, timeout: 3600 }"
	n := start(t, harness.Peregrine, "a", settings{cluster: login, top: fmt.Sprintf(
		"write_deadline: \"1h\"\ngateway { name: town, listen: \"127.0.0.1:-1\", %s }\nleafnodes { listen: \"127.0.0.1:-1\", %[1]s }\n"+
			"accounts { SYS {} }\nsystem_account: SYS", login)})
	for address, line := range map[string]string{
		n.route: "RMSG $G big",
		n.Await(`Listening for gateways connections on (\S+)$`)[1]: "RMSG $G big",
		n.Await(`Listening for leafnode connections on (\S+)$`)[1]: "LMSG big",
	} {
		p := harness.Dial(t, address)
		p.Send("%s 999999999\r\n", line)
		p.Await("-ERR 'Authorization Violation'")

		p = harness.Dial(t, address)
		pings := strings.Repeat("PING\r\n", 10_000)
		for sent := 0; ; sent += len(pings) {
			if _, err := io.WriteString(p, pings); err != nil {
				break
			}
			if sent > 256<<20 { // far more than sockets hold
				t.Fatalf("%s answers PINGs without end", address)
			}
		}
	}
}

// The name of a leaf node's cluster becomes a part of lines for other servers.
func TestClusterNamesOfLeafNodes(t *testing.T) {
	t.Parallel()
	n := start(t, harness.Peregrine, "a",
		settings{top: `leafnodes { listen: "127.0.0.1:-1", compression: off, authorization { timeout: 60 } }`})
	port := n.Await(`Listening for leafnode connections on (\S+)$`)[1]
	v := visit(t, n, "NX", `,"lnoc":true`)
	long := strings.Repeat("c", 20_000)
	harness.Dial(t, port).Send("CONNECT {\"cluster\":%q}\r\nLS+ far\r\n", long)
	v.Await("LS+ " + long + " $G far")
	for _, name := range []string{"a\tb", "a\r\nPING"} {
		p := harness.Dial(t, port)
		p.Send("CONNECT {\"cluster\":%q}\r\n", name)
		p.Await("-ERR 'cluster name cannot contain spaces'")
	}
}

// Routes carry every subject that max_control_line allows to clients.
func TestLongLines(t *testing.T) {
	t.Parallel()
	harness.Each(t, func(t *testing.T, seat harness.Seat) {
		n := start(t, seat, "a", settings{top: "max_control_line: 200000"})
		v := visit(t, n, "NX", "")
		v.Send("RS+ $G %s\r\n", strings.Repeat("s", 150_000))
		v.heard()
	})
}

func TestHugePool(t *testing.T) {
	t.Parallel()
	p := harness.Dial(t, start(t, harness.Peregrine, "a", settings{}).route)
	p.Send("CONNECT {\"cluster\":\"town\"}\r\nINFO {\"server_id\":\"NX\",\"route_pool_size\":%d}\r\n", 1<<60)
	p.Await("-ERR 'Invalid route pool size")
}

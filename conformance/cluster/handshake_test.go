package cluster

import (
	"encoding/json"
	"fmt"
	"net"
	"slices"
	"strings"
	"testing"

	"peregrine/conformance/harness"
)

// What two servers say first, on both sides of a connection.
func TestFirstLines(t *testing.T) {
	t.Parallel()
	harness.Compare(t, func(t *testing.T, seat harness.Seat) string {
		var out strings.Builder
		// dialled returns a server, and the connection that it opens to the test.
		dialled := func(more string) (*node, *harness.Peer) {
			ln, err := net.Listen("tcp", "127.0.0.1:0")
			if err != nil {
				t.Fatal(err)
			}
			defer ln.Close()
			n := start(t, seat, "a", settings{top: "ping_interval: \"1h\"\nping_max: 1000", cluster: `authorization { user: u, password: x, timeout: 0.3 }
				pool_size: -1` + more}, &node{route: "u:x@" + ln.Addr().String()})
			c, err := ln.Accept()
			if err != nil {
				t.Fatal(err)
			}
			p := harness.NewPeer(t, c)
			fmt.Fprintln(&out, "dials:", shape(t, p.Next()))
			return n, p
		}
		// Without an answer, the server waits for 3 intervals of the cluster. Those of clients would take far too long.
		_, p := dialled(`, ping_interval: "300ms", ping_max: 2`)
		p.End()
		n, p := dialled("")
		p.Send("INFO {\"server_id\":\"NX\",\"server_name\":\"x\",\"cluster\":\"town\",\"port\":1,\"route_pool_size\":3,\"route_pool_idx\":3}\r\n")
		for line := p.Next(); ; line = p.Next() {
			fmt.Fprintln(&out, "answers:", shape(t, line))
			if !strings.HasPrefix(line, "INFO") {
				break
			}
		}
		c, err := net.Dial("tcp", n.route)
		if err != nil {
			t.Fatal(err)
		}
		p = harness.NewPeer(t, c)
		line := p.Next()
		fmt.Fprintln(&out, "accepts:", shape(t, line),
			strings.Contains(line, fmt.Sprintf(`"port":%s`, n.route[strings.LastIndexByte(n.route, ':')+1:])))
		fmt.Fprintln(&out, "then:", p.Next(), harness.Page(t, n.Server, "/routez")["num_routes"])
		return out.String()
	})
}

// shape returns a line with the names of its fields instead of their values.
func shape(t *testing.T, line string) string {
	t.Helper()
	if strings.Contains(line, "connection reset") {
		return "EOF"
	}
	verb, rest, _ := strings.Cut(line, " ")
	if !strings.HasPrefix(rest, "{") {
		return line
	}
	var fields map[string]any
	if err := json.Unmarshal([]byte(rest), &fields); err != nil {
		t.Fatal(err)
	}
	delete(fields, "peregrine_link_loops") // depends on the machine
	delete(fields, "peregrine_flushes")    // nats-server ignores it
	delete(fields, "peregrine_groups_only")
	delete(fields, "peregrine_lineage")
	delete(fields, "peregrine_reports")
	delete(fields, "peregrine_status")
	delete(fields, "peregrine_stream_tags")
	var all []string
	for name := range fields {
		all = append(all, name)
	}
	slices.Sort(all)
	return fmt.Sprint(verb, " ", all)
}

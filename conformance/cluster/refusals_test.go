package cluster

import (
	"fmt"
	"strings"
	"testing"

	"peregrine/conformance/harness"
)

func startNamedA(t *testing.T, seat harness.Seat, routes string) (s *harness.Server, port string) {
	text := fmt.Sprintf("server_name: a\ncluster { name: C, listen: \"127.0.0.1:-1\", routes: [%s] }", routes)
	s = harness.Start(t, seat, "-c", harness.File(t, "server", text))
	return s, s.Await(`Listening for route connections on (\S+)$`)[1]
}

func TestDialledServerLogsADuplicateName(t *testing.T) {
	t.Parallel()
	harness.Compare(t, func(t *testing.T, seat harness.Seat) string {
		one, port := startNamedA(t, seat, "")
		startNamedA(t, seat, fmt.Sprintf("%q", "nats://"+port))
		return one.Await(`Remote server has a duplicate name: .*`)[0]
	})
}

func TestRouteWithoutPoolHasNoIndex(t *testing.T) {
	t.Parallel()
	harness.Compare(t, func(t *testing.T, seat harness.Seat) (line string) {
		_, port := startNamedA(t, seat, "")
		peer := harness.Dial(t, port)
		peer.Send(`CONNECT {"name":"B","cluster":"C"}` + "\r\n" + `INFO {"server_id":"B","server_name":"b","route_pool_idx":2}` + "\r\n")
		for !strings.HasPrefix(line, "-ERR") {
			line = peer.Next()
		}
		return line
	})
}

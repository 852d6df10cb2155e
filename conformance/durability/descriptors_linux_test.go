package durability

import (
	"bufio"
	"net"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"peregrine/conformance/harness"
)

// limitFiles sets the soft limit of the server's descriptors.
func limitFiles(t *testing.T, s *harness.Server, n uint64) {
	t.Helper()
	var limit unix.Rlimit
	harness.Must(t, unix.Prlimit(s.PID(), unix.RLIMIT_NOFILE, nil, &limit))
	limit.Cur = n
	harness.Must(t, unix.Prlimit(s.PID(), unix.RLIMIT_NOFILE, &limit, nil))
}

// More clients connect than the server has descriptors. It refuses the last ones, and goes on creating files.
func TestClientsLeaveDescriptorsToTheStore(t *testing.T) {
	const limit = 256
	s := start(t, t.TempDir())
	nc := open(t, s)
	limitFiles(t, s, limit)
	greeted := 0
	for _, port := range []struct{ address, request string }{{s.Addr, ""}, {s.Monitor, "GET /healthz HTTP/1.1\r\nHost: h\r\n\r\n"}} {
		for {
			c, err := net.Dial("tcp", port.address)
			harness.Must(t, err)
			defer c.Close()
			harness.Must(t, c.SetDeadline(time.Now().Add(harness.Patience)))
			_, _ = c.Write([]byte(port.request)) // a refusal shows in the read
			if _, err = bufio.NewReader(c).ReadString('\n'); err != nil && strings.Contains(err.Error(), "timeout") {
				t.Fatalf("connection %d is neither served nor refused", greeted)
			} else if err != nil {
				break
			}
			greeted++
		}
	}
	if greeted < limit/4 {
		t.Errorf("only %d connections are served", greeted)
	}
	s.Await(`Client connections are refused, 1 so far: 192 of 256 file descriptors`)
	s.Await(`Monitoring connections are refused`)
	harness.Must(t, api(nc, "STREAM.CREATE.S", object{"name": "S", "subjects": []string{"s"}}, nil))
	harness.Must(t, ask(nc, "s", []byte("stored"), nil))
}

// While the process has no descriptor at all, the store waits. Afterwards it goes on without a restart.
func TestStoreWaitsForDescriptors(t *testing.T) {
	s := start(t, t.TempDir())
	nc := open(t, s)
	limitFiles(t, s, 3)
	created := make(chan error, 1)
	go func() { created <- api(nc, "STREAM.CREATE.S", object{"name": "S", "subjects": []string{"s"}}, nil) }()
	s.Await(`JetStream waits for a free file descriptor: .*too many open files`)
	limitFiles(t, s, 256)
	harness.Must(t, <-created)
	harness.Must(t, ask(nc, "s", []byte("stored"), nil))
	harness.Poll(t, "the server is healthy", func() bool { code, _ := healthz(t, s); return code == 200 })
}

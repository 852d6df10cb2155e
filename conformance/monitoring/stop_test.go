package monitoring

import (
	"fmt"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"peregrine/conformance/harness"
)

// ORDERS is on n0, n1 and n2. Each of them can stop, but no two of them.
func TestCanStopSeveralServers(t *testing.T) {
	t.Parallel()
	const accounts = `accounts { $SYS { users: [{user: admin, password: admin}] } }`
	c := harness.StartCluster(t, harness.ClusterOptions{Size: 5, Config: accounts, Edit: func(i int, config string) string {
		return fmt.Sprintf("%s\nserver_tags: [t%d]", config, i/3)
	}})
	createStream(connectStreams(t, c.Servers[0], "maker"),
		jetstream.StreamConfig{Name: "ORDERS", Replicas: 3, Placement: &jetstream.Placement{Tags: []string{"t0"}}})
	ask := c.Servers[0].Monitor + " --can-stop "
	awaitStatus(t, ask+"n1,n4", 0, "n1,n4 can stop")
	awaitStatus(t, ask+"n1,n1", 0, "n1 can stop")
	awaitStatus(t, ask+"n1 --can-stop n2", 1, "ORDERS: would lose its quorum", "n2 would stop too")
	awaitStatus(t, ask+"n2,n3,n4", 1, "the meta group would lose its quorum: it needs 3 of its 5 servers, and 2 would run")
	awaitStatus(t, ask+"n1,n9", 2, `knows no member "n9"`)

	// A server that an operator has removed is not lost.
	c.Stop(4)
	awaitStatus(t, c.Servers[0].Monitor, 1, "Server n4 has left the cluster")
	admin := harness.Connect(t, c.Servers[0], nats.UserInfo("admin", "admin"))
	harness.Poll(t, "the removal", func() bool {
		_, _ = admin.Request("$JS.API.SERVER.REMOVE", []byte(`{"peer":"n4"}`), time.Second) // its effect is checked
		output, _ := status(t, c.Servers[0].Monitor)
		return strings.Contains(output, "n3 ") && !strings.Contains(output, "n4 ")
	})
}

// Lame duck mode and status --wait both wait for a server that is down. Streams with one or two replicas delay neither server.
func TestStopWaitsUntilItIsSafe(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, harness.ClusterOptions{Size: 3, Edit: func(i int, config string) string {
		config = strings.Replace(config, "peregrine {", `peregrine { lame_duck_wait: "1h",`, 1)
		return fmt.Sprintf("%s\nserver_tags: [t%d]", config, i/2)
	}})
	js := connectStreams(t, c.Servers[0], "maker")
	createStream(js, jetstream.StreamConfig{Name: "ORDERS", Replicas: 3})
	c.Stop(2)
	awaitStatus(t, c.Servers[0].Monitor+" --can-stop n1 --wait 10ms", 1, "ORDERS: would lose its quorum")
	waited := make(chan int, 1)
	go func() {
		_, code := status(t, c.Servers[0].Monitor, "--can-stop", "n1", "--wait", harness.Patience.String())
		waited <- code
	}()
	c.Start(2)
	if code := <-waited; code != 0 {
		t.Fatalf("status --wait exits with %d", code)
	}

	onFirstTwo := &jetstream.Placement{Tags: []string{"t0"}}
	createStream(js, jetstream.StreamConfig{Name: "ONE", Placement: onFirstTwo})
	createStream(js, jetstream.StreamConfig{Name: "TWO", Replicas: 2, Placement: onFirstTwo})
	js.Conn().Close()
	c.Stop(2)
	first, second := c.Servers[0], c.Servers[1]
	for _, s := range []*harness.Server{first, second} {
		s.Signal(syscall.SIGUSR2)
		s.Await("Lame duck mode waits until a stop is safe")
		s.Signal(syscall.SIGTERM) // as the kubelet does
	}
	js = connectStreams(t, first, "publisher")
	retry(t, func() error {
		_, err := js.Publish(t.Context(), "ORDERS", nil)
		return err
	})
	js.Conn().Close()

	// Only one of the two may stop when the third is back.
	c.Start(2)
	harness.Poll(t, "a server enters lame duck mode", func() bool {
		first, second = second, first
		return first.Log.Count("Entering lame duck mode") > 0
	})
	first.Exit()
	if second.Log.Count("Entering lame duck mode") > 0 {
		t.Fatal("both servers have stopped")
	}
	if code := second.Stop(); code != 0 { // SIGINT ends the wait
		t.Errorf("the exit status is %d", code)
	}
}

func TestLameDuckWaitHasALimit(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, harness.ClusterOptions{Size: 3, Edit: func(_ int, config string) string {
		return strings.Replace(config, "peregrine {", `peregrine { lame_duck_wait: "300ms",`, 1)
	}})
	c.Stop(2)
	c.Servers[0].Signal(syscall.SIGUSR2)
	c.Servers[0].Exit()
	c.Servers[0].Await("The server stops although that is not safe: ")
}

func TestStatusWithAPrivateAuthority(t *testing.T) {
	t.Parallel()
	cert, key := harness.Certificate(t)
	other, _ := harness.Certificate(t)
	address := harness.FreeAddress(t, "127.0.0.1")
	config := fmt.Sprintf("server_name: a, listen: \"127.0.0.1:-1\", https: %q\ntls { cert_file: %q, key_file: %q }", address, cert, key)
	harness.Launch(t, harness.Peregrine, "-c", harness.File(t, "server.conf", config)).Await("Server is ready")
	ask := "https://" + address + " --can-stop a --wait 1h"
	awaitStatus(t, ask+" --tlsca "+cert, 0, "a can stop")
	awaitStatus(t, ask+" --tlsca "+other, 2, "certificate")
	awaitStatus(t, ask, 2, "certificate")
	awaitStatus(t, address+" --tlsca "+cert, 2, "--tlsca needs a URL that begins with https://")
}

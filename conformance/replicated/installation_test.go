package replicated

import (
	"bufio"
	"fmt"
	"net"
	"strings"
	"syscall"
	"testing"
	"time"

	"peregrine/conformance/harness"
)

func installation(name string) string {
	return fmt.Sprintf("\nserver_metadata { \"peregrine.installation\": %s }\n", name)
}

func TestInstallationGetsItsNameServerByServerAndRefusesAnother(t *testing.T) {
	cluster := harness.StartCluster(t, harness.ClusterOptions{Seat: harness.Peregrine, Size: 3})
	cluster.Config = installation("shop")
	for _, i := range cluster.All() {
		cluster.Stop(i)
		cluster.Start(i)
		cluster.AwaitHealth(cluster.All()...)
	}
	address := cluster.Servers[0].Await(`Listening for route connections on (\S+)`)[1]
	config := fmt.Sprintf(`cluster { name: C, listen: "127.0.0.1:-1", routes: ["nats://%s"] }`, address) + installation("bank")
	stranger := harness.Start(t, harness.Peregrine, "-m", "-1", "-c", harness.File(t, "server.conf", config))
	stranger.Await(`installation "shop" does not match "bank"`)
	if routes := harness.Page(t, stranger, "/routez")["num_routes"]; routes != 0.0 {
		t.Errorf("%v routes to another installation", routes)
	}
}

// A majority of the hub is up, and none of these servers has JetStream.
func TestLeafClusterWaitsForAllServersOfItsHub(t *testing.T) {
	t.Parallel()
	w := newWorld(t, &site{name: "hub", size: 5, without: []int{0, 1, 2}},
		&site{name: "edge", size: 2, hub: "hub", accounts: "SYS A"})
	w.Start(0, 1, 2)
	harness.Poll(t, "the routes of the majority", func() bool { return harness.Page(t, w.Servers[0], "/varz")["remotes"] == 2.0 })
	w.Start(5, 6)
	if got := w.Servers[5].Await("cannot tell yet|the hub runs no JetStream")[0]; got != "cannot tell yet" {
		t.Fatalf("the leaf node logs %q", got)
	}
	w.Start(3, 4)
	harness.Poll(t, "one meta group", func() bool { return w.meta(t, 3).Size == 4 })
}

// After a refusal of its offer, a leaf cluster would start its own JetStream for good.
func TestStoppingHubDoesNotDeclineAnExtension(t *testing.T) {
	t.Parallel()
	config := siteAccounts + `lame_duck_grace_period: "9m", lame_duck_duration: "10m"
		leafnodes { listen: "127.0.0.1:-1", compression: off, authorization { timeout: 600 } }`
	hub := harness.Start(t, harness.Peregrine, "-js", "-sd", t.TempDir(), "-c", harness.File(t, "server.conf", config))
	defer hub.Kill()
	harness.Connect(t, hub) // a client keeps the hub in lame duck mode
	leaf, err := net.Dial("tcp", hub.Await(`Listening for leafnode connections on (\S+)`)[1])
	if err != nil {
		t.Fatal(err)
	}
	defer leaf.Close()
	_ = leaf.SetDeadline(time.Now().Add(harness.Patience))
	lines := bufio.NewScanner(leaf)
	lines.Scan() // INFO
	hub.Signal(syscall.SIGUSR2)
	hub.Await("Entering lame duck mode")
	fmt.Fprint(leaf, `CONNECT {"user":"SYS","pass":"x","server_id":"E","name":"edge","peregrine_extension":{"system":true}}`+"\r\n")
	if !lines.Scan() || !strings.HasPrefix(lines.Text(), "-ERR 'The hub is shutting down") {
		t.Errorf("the hub responds with %q, %v", lines.Text(), lines.Err())
	}
}

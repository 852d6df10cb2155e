package matrix

import (
	"fmt"
	"math"
	"os"
	"strconv"
	"strings"
	"testing"
	"time"

	"peregrine/conformance/harness"
	"peregrine/internal/testworld/matrix"
)

// TestNetworkPublishes checks all cells of the matrix during each network event.
func TestNetworkPublishes(t *testing.T) {
	eachNetworkEvent(t, func(t *testing.T, event matrix.NetworkEvent, loops int) {
		w := newNetworkWorld(t, loops, harness.ClusterOptions{Config: accounts + "peregrine { no_leader_balancing: true }"})
		for _, entry := range matrix.Entries {
			w.startLeaf(entry, "off") // compressed, these messages would fill no large packet
			w.startGateway(entry)
		}
		result := matrix.Run(w, event.On(w.network, faultsMax(t)))
		t.Log(result)
		if len(result.Failures()) > 0 {
			t.Fail()
		}
	})
}

// TestNetworkAvailability measures the pauses of stock clients with default settings, so it needs an idle machine.
func TestNetworkAvailability(t *testing.T) {
	eachNetworkEvent(t, func(t *testing.T, event matrix.NetworkEvent, loops int) {
		w := newNetworkWorld(t, loops, harness.ClusterOptions{Config: accounts + "peregrine {}", JetStream: "domain: " + domain})
		o := newObserver(w.world)
		switch event.Transport() {
		case matrix.Leaf:
			w.startLeaf(matrix.Follower, "s2_auto")
			o.watch(matrix.LeafHosts+matrix.Follower, "the leaf node", w.leaves[matrix.Follower])
		case matrix.Gateway:
			w.startGateway(matrix.Follower)
			o.watch(matrix.GatewayHosts+matrix.Follower, "the other cluster", w.gateways[matrix.Follower])
		}
		o.prepare()
		for i, begin := range event.Faults(w.network, faultsMax(t), func() { time.Sleep(time.Second) }) {
			result := event.CheckAvailability(o.observe(begin))
			t.Logf("%s, %d loops, fault %d: %v", event.Name, loops, i+1, result)
			for _, violation := range result.Violations {
				t.Error(violation)
			}
			o.prepare()
		}
	})
}

func eachNetworkEvent(t *testing.T, test func(t *testing.T, event matrix.NetworkEvent, loops int)) {
	if os.Getenv("NETWORK") == "" {
		t.Skip("it takes hours, and needs network namespaces: make network runs it")
	}
	for _, event := range matrix.NetworkEvents() {
		for _, loops := range []int{2, 16} {
			t.Run(fmt.Sprint(event.Name, "-", loops), func(t *testing.T) {
				isolated(t, func() { test(t, event, loops) })
			})
		}
	}
}

// faultsMax returns the number of connections that an event breaks one by one.
func faultsMax(t *testing.T) int {
	text := os.Getenv("CONNECTIONS")
	if text == "" {
		return math.MaxInt
	}
	limit, err := strconv.Atoi(text)
	if err != nil || limit < 1 {
		t.Fatalf("CONNECTIONS=%s is not a positive number", text)
	}
	return limit
}

// networkWorld is a world whose servers are hosts of a network.
type networkWorld struct {
	*world
	network *network
	loops   int
}

func newNetworkWorld(t *testing.T, loops int, o harness.ClusterOptions) *networkWorld {
	w := &networkWorld{world: &world{t: t, began: time.Now()}, network: newNetwork(t), loops: loops}
	for i := range w.listeners {
		w.network.addHost(i)
		free := func() string { return harness.FreeAddress(t, hostIP(i)) }
		w.listeners[i] = listeners{free(), free(), free(), free()}
	}
	o.Size = matrix.Servers
	o.Host = hostIP
	o.Command = w.command
	o.Edit = func(server int, config string) string {
		// The faulty host may lead MQTT's own streams, and a fault lasts as long as the default timeout, which disconnects publishers.
		return strings.Replace(w.configure(server, config), "mqtt {", `mqtt { js_api_timeout: "15s",`, 1)
	}
	w.cluster = harness.StartCluster(t, o)
	return w
}

// LargePayload is small, because an event has a surge for each of its faults.
func (w *networkWorld) LargePayload() int { return 40 << 10 }

// command runs a server as on a machine with a core for each loop.
func (w *networkWorld) command(host int) []string {
	loops := strconv.Itoa(w.loops)
	return onHost(host, "env", "GOMAXPROCS="+loops, harness.Binary(w.t, harness.Peregrine), "--loops", loops)
}

func (w *networkWorld) startLeaf(entry int, compression string) {
	config := fmt.Sprintf(`leafnodes { remotes: [{url: "nats://streams:secret@%s", compression: %q}] }`, w.listeners[entry].leaf, compression)
	w.leaves[entry] = w.startHost(matrix.LeafHosts+entry, config)
}

func (w *networkWorld) startGateway(entry int) {
	host := matrix.GatewayHosts + entry
	w.gateways[entry] = w.startHost(host, fmt.Sprintf(`%s gateway { name: G%d, listen: %q, gateways: [{name: C, url: "nats://%s"}] }`,
		accounts, entry, harness.FreeAddress(w.t, hostIP(host)), w.listeners[entry].gateway))
}

func (w *networkWorld) startHost(host int, config string) *harness.Server {
	w.network.addHost(host)
	clients := harness.FreeAddress(w.t, hostIP(host))
	monitor := harness.FreeAddress(w.t, hostIP(host))
	file := harness.File(w.t, "server.conf", fmt.Sprintf("listen: %q\nhttp: %q\n%s", clients, monitor, config))
	s := harness.Run(w.t, harness.Peregrine, append(w.command(host), "-c", file)...)
	s.Await("Server is ready$")
	s.Addr = clients
	s.Monitor = monitor
	return s
}

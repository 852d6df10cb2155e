package matrix

import (
	"cmp"
	"encoding/json"
	"fmt"
	"net/netip"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"peregrine/conformance/harness"
	"peregrine/internal/testworld/matrix"
)

// outerNamespace is the variable that tells a child process the network namespace of its parent.
const outerNamespace = "MATRIX_OUTER_NAMESPACE"

// isolated runs a test in a child process with namespaces of its own. Its servers and packet filters end with that process.
func isolated(t *testing.T, test func()) {
	own, err := os.Readlink("/proc/self/ns/net")
	if err != nil {
		t.Fatal(err)
	}
	if outer := os.Getenv(outerNamespace); outer != "" && outer != own {
		test()
		return
	}
	t.Parallel()
	pattern := "^" + strings.ReplaceAll(t.Name(), "/", "$/^") + "$"
	child := exec.Command("unshare", "--map-root-user", "--net", "--mount", os.Args[0], "-test.v", "-test.timeout=1h", "-test.run="+pattern)
	child.Env = append(os.Environ(), outerNamespace+"="+own, "PEREGRINE_BIN="+harness.Binary(t, harness.Peregrine))
	output, err := child.CombinedOutput()
	t.Logf("\n%s", regexp.MustCompile(`(?m)^ *(=== RUN|--- |PASS$|FAIL$).*\n`).ReplaceAll(output, nil))
	if err != nil || !strings.Contains(string(output), "--- PASS: "+t.Name()) {
		t.Errorf("the child process has not passed: %v", err)
	}
}

// network implements matrix.Network. Each host has a namespace. The test's own namespace has the clients, and forwards and filters
// the packets between hosts.
type network struct {
	t     *testing.T
	hosts []int
}

const filter = `
table ip faults {
  counter hits {}
  set dead { type ipv4_addr . inet_service . ipv4_addr . inet_service; flags timeout; }
  set refused { type ipv4_addr . inet_service . ipv4_addr . inet_service; flags timeout; }
  set cut { type ipv4_addr . ipv4_addr; flags timeout; }
  set closed { type ipv4_addr . ipv4_addr; flags timeout; }
  set narrow { type ipv4_addr . ipv4_addr; flags timeout; }
  chain between {
    type filter hook forward priority 0;
    ip saddr . tcp sport . ip daddr . tcp dport @dead counter name hits drop
    ip saddr . tcp sport . ip daddr . tcp dport @refused counter name hits reject with tcp reset
    ip saddr . ip daddr @cut counter name hits drop
    ip saddr . ip daddr @closed tcp flags syn counter name hits drop
    ip saddr . ip daddr @narrow meta length > %d counter name hits drop
  }
}
`

// newNetwork must run within isolated.
func newNetwork(t *testing.T) *network {
	n := &network{t: t}
	n.run("mount -t tmpfs tmpfs /run; ip link set lo up; echo 1 >/proc/sys/net/ipv4/ip_forward", "sh", "-e")
	n.run(fmt.Sprintf(filter, matrix.LargePacket), "nft", "-f", "-")
	t.Cleanup(func() {
		var listing struct {
			Nftables []struct{ Counter struct{ Packets int } }
		}
		if err := json.Unmarshal([]byte(n.run("", "nft", "-j", "list", "counters")), &listing); err != nil {
			t.Fatal(err)
		}
		if listing.Nftables[len(listing.Nftables)-1].Counter.Packets == 0 {
			t.Error("no fault has hit a packet")
		}
	})
	return n
}

func (n *network) run(input string, command ...string) string {
	n.t.Helper()
	cmd := exec.Command(command[0], command[1:]...)
	cmd.Stdin = strings.NewReader(input)
	output, err := cmd.CombinedOutput()
	if err != nil {
		n.t.Fatalf("%v: %v\n%s", command, err, output)
	}
	return string(output)
}

func hostIP(host int) string { return fmt.Sprintf("10.0.%d.2", host) }

// onHost returns a command that runs in the namespace of a host.
func onHost(host int, command ...string) []string {
	return append([]string{"nsenter", fmt.Sprint("--net=/run/netns/host", host)}, command...)
}

func (n *network) addHost(host int) {
	n.hosts = append(n.hosts, host)
	n.run(fmt.Sprintf(`netns add host%[1]d
link add name host%[1]d up type veth peer name eth0 netns host%[1]d
address add 10.0.%[1]d.1/24 dev host%[1]d
`, host), "ip", "-batch", "-")
	n.run(fmt.Sprintf(`link set lo up
link set eth0 up
address add %s/24 dev eth0
route add default via 10.0.%d.1
`, hostIP(host), host), onHost(host, "ip", "-batch", "-")...)
}

// others returns the address of b, or those of all hosts except a.
func (n *network) others(a, b int) (addresses []string) {
	for _, host := range n.hosts {
		if host == b || (b == matrix.AnyHost && host != a) {
			addresses = append(addresses, hostIP(host))
		}
	}
	return addresses
}

type connection struct{ local, remote netip.AddrPort }

var byteCounts = regexp.MustCompile(`bytes_(?:acked|received):(\d+)`)

// traffic returns the bytes that each connection has carried.
func (n *network) traffic(a, b int) map[connection]int64 {
	all := map[connection]int64{}
	for line := range strings.Lines(n.run("", onHost(a, "ss", "-HOtni", "state", "established")...)) {
		fields := strings.Fields(line)
		c := connection{netip.MustParseAddrPort(fields[2]), netip.MustParseAddrPort(fields[3])}
		if !slices.Contains(n.others(a, b), c.remote.Addr().String()) {
			continue
		}
		for _, match := range byteCounts.FindAllStringSubmatch(line, -1) {
			bytes, _ := strconv.ParseInt(match[1], 10, 64) // it consists of digits
			all[c] += bytes
		}
	}
	return all
}

// Connections returns the busiest connections first. Unlike its port, a connection's traffic is the same after a reconnection.
func (n *network) Connections(a, b int, work func()) (all []matrix.Connection) {
	before := n.traffic(a, b)
	work()
	bytes := n.traffic(a, b)
	for c := range bytes {
		bytes[c] -= before[c]
		all = append(all, c)
	}
	if len(all) == 0 {
		n.t.Fatalf("the hosts %d and %d have no connection", a, b)
	}
	slices.SortFunc(all, func(first, second matrix.Connection) int {
		x, y := first.(connection), second.(connection)
		return cmp.Or(cmp.Compare(bytes[y], bytes[x]), x.local.Compare(y.local), x.remote.Compare(y.remote))
	})
	return all
}

func (n *network) Break(connections []matrix.Connection, damage matrix.Damage, d time.Duration) {
	var elements []string
	add := func(from, to netip.AddrPort) {
		elements = append(elements, fmt.Sprintf("%v . %d . %v . %d", from.Addr(), from.Port(), to.Addr(), to.Port()))
	}
	for _, each := range connections {
		c := each.(connection)
		if damage != matrix.DeadInbound {
			add(c.local, c.remote)
		}
		if damage != matrix.DeadOutbound {
			add(c.remote, c.local)
		}
	}
	set := "dead"
	if damage == matrix.Reset {
		set = "refused"
	}
	n.add(set, elements, d)
}

func (n *network) Cut(a, b int, d time.Duration)       { n.add("cut", n.paths(a, b), d) }
func (n *network) DropNew(a, b int, d time.Duration)   { n.add("closed", n.paths(a, b), d) }
func (n *network) DropLarge(a, b int, d time.Duration) { n.add("narrow", n.paths(a, b), d) }

func (n *network) paths(a, b int) (elements []string) {
	for _, other := range n.others(a, b) {
		elements = append(elements, hostIP(a)+" . "+other, other+" . "+hostIP(a))
	}
	return elements
}

// add puts elements into a set of the filter for a time, all at once.
func (n *network) add(set string, elements []string, d time.Duration) {
	var script strings.Builder
	for _, element := range elements {
		fmt.Fprintf(&script, "add element ip faults %s { %s timeout %dms }\n", set, element, d.Milliseconds())
	}
	n.run(script.String(), "nft", "-f", "-")
}

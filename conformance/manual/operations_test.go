package manual

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"peregrine/conformance/harness"
)

const operations = "docs/operations.md"

// drills has the tests of the page, the slowest first. Each one must use all commands of its sections.
var drills = []struct {
	run      func(*drill)
	sections []string
}{
	{lostMajority, []string{"No meta leader"}},
	{lostServer, []string{"A stream has no quorum", "A replica lags", "A peer or link is lost"}},
	{twoClusters, []string{"Two clusters"}},
	{partialPartition, []string{"A network is half broken"}},
	{damagedReplicas, []string{"A stream is offline", "Damaged data", "Messages are lost"}},
	{unservedData, []string{"Data is kept and not served"}},
	{lostVolume, []string{"A volume is lost"}},
	{outdatedDirectory, []string{"A directory is outdated"}},
	{backupOfACluster, []string{"Backup and restore"}},
	{updateOfAMember, []string{"Upgrading and downgrading"}},
	{exportOfAMember, []string{"The directory of a cluster member"}},
	{fullDisk, []string{"Disk full"}},
	{fullMemory, []string{"Memory is full"}},
	{stoppedJetStream, []string{"JetStream has stopped"}},
	{stuckConsumer, []string{"A consumer is stuck", "Dead letters wait"}},
	{blockedSource, []string{"A source or mirror does not copy"}},
	{copyOfADirectory, []string{"The directory of a single server"}},
	{crashedServer, []string{"A server is down or unhealthy"}},
	{slowConsumer, []string{"Slow consumers"}},
	{connectionLimit, []string{"A limit is reached"}},
	{failedReload, []string{"A reload has failed"}},
	{bugReport, []string{"Reporting a bug"}},
	{expiringCertificate, []string{"A certificate expires"}},
	{failingBackup, []string{"The backup is behind"}},
	{readingsOfAServer, []string{"A server is overloaded", "Clocks differ"}},
}

func TestOperationsPage(t *testing.T) {
	t.Parallel()
	const head = "Operations" // has the configuration
	tested := []string{head}
	for _, test := range drills {
		tested = append(tested, test.sections...)
		t.Run(test.sections[0], func(t *testing.T) {
			t.Parallel()
			d := &drill{Page: Open(t, operations, append([]string{head}, test.sections...)...), servers: map[int]*harness.Server{}}
			d.config = d.Block("pid_file")
			d.configure("")
			d.Shell("export NATS_TIMEOUT=30s")
			test.run(d)
			d.Done()
		})
	}
	page := read(t, filepath.Join(Root(t), operations))
	if all, run := len(parse(page, nil)), len(parse(page, tested)); all != run {
		t.Errorf("the page has %d commands and files, the tests run %d", all, run)
	}
	_, runbook, _ := strings.Cut(page, "\n## Runbook\n")
	for _, entry := range heading.FindAllStringSubmatch(runbook, -1) {
		if !slices.Contains(tested, entry[1]) {
			t.Errorf("the entry %q has no test", entry[1])
		}
	}
}

// A drill brings a situation about, and follows the page. Server 1 is the server of the page. Servers 2 and 3 have the
// next ports, and the directories data2 and data3.
type drill struct {
	*Page
	config  string // as the page has it
	servers map[int]*harness.Server
}

// numbered returns the name that a file of server 1 has for server n.
func numbered(name string, n int) string {
	if n == 1 {
		return name
	}
	return fmt.Sprint(name, n)
}

// configure makes server 1 a single server with further settings.
func (d *drill) configure(more string) { d.Write("peregrine.conf", d.config+more) }

// configureCluster makes the three servers members with the names and tags n1, n2 and n3. Their routes have the listed ones.
func (d *drill) configureCluster(listed ...int) {
	const member = `server_name: n%[1]d
server_tags: [n%[1]d]
cluster { name: c, listen: 127.0.0.1:%d, routes: [%s] }
`
	var routes []string
	for _, n := range listed {
		routes = append(routes, fmt.Sprint("nats://127.0.0.1:", 6221+n))
	}
	for n := 1; n <= 3; n++ {
		own := strings.NewReplacer("4222", fmt.Sprint(4221+n), "8222", fmt.Sprint(8221+n),
			"data", numbered("data", n), "peregrine.pid", numbered("peregrine.pid", n))
		config := own.Replace(d.config) + fmt.Sprintf(member, n, 6221+n, strings.Join(routes, ", "))
		d.findPorts(config)
		d.Write(numbered("peregrine.conf", n), config)
	}
}

// startSingle starts server 1 with the stream ORDERS and its message "first".
func (d *drill) startSingle() {
	d.start(1)
	d.createOrders(1)
}

// startCluster starts three servers, which all have the stream ORDERS and its message "first".
func (d *drill) startCluster() {
	d.configureCluster(1, 2, 3)
	d.start(1, 2, 3)
	d.awaitHealth(1, 2, 3)
	d.createOrders(3)
	d.awaitMessages(1, 1, 2, 3)
}

func (d *drill) createOrders(replicas int) {
	d.RetryShell(fmt.Sprint("nats stream add ORDERS --subjects orders --dupe-window 1h --defaults --replicas ", replicas))
	d.publish("first", 1)
}

// publish stores a message in ORDERS, which must get the given sequence.
func (d *drill) publish(text string, seq int) {
	d.t.Helper()
	d.RetryShell(fmt.Sprintf("nats --timeout 3s request orders %s -H Nats-Msg-Id:%[1]s", text), fmt.Sprint(`"seq":`, seq))
}

// expectRecovery checks that server 1 becomes healthy, and that ORDERS has kept its message and takes another one.
func (d *drill) expectRecovery() {
	d.t.Helper()
	d.awaitHealth(1)
	d.RetryShell("nats stream get ORDERS 1", "first")
	d.publish("second", 2)
}

// repeatUntil repeats a command of the page until a check shows its effect. It is for commands that fail once they have
// had their effect, and whose answer may be lost.
func (d *drill) repeatUntil(text, check string, want ...string) {
	d.t.Helper()
	d.RetryShell(d.command(text).text+" || true; "+check, want...)
}

func (d *drill) start(servers ...int) {
	for _, n := range servers {
		d.servers[n] = d.Launch("peregrine -c " + numbered("peregrine.conf", n))
	}
}

func (d *drill) kill(servers ...int) {
	for _, n := range servers {
		d.servers[n].Kill()
	}
}

// stopAsWritten ends server 1 with the signal of the page.
func (d *drill) stopAsWritten() {
	d.servers[1].Signal(noSignal)
	d.Run("--signal")
	d.servers[1].Exit()
}

// startAsWritten starts server 1 with the command of the page.
func (d *drill) startAsWritten() { d.servers[1] = d.Start("peregrine -c") }

func (d *drill) awaitHealth(servers ...int) {
	d.t.Helper()
	for _, n := range servers {
		d.RetryShell("curl -s "+d.servers[n].Monitor+"/healthz", `"ok"`)
	}
}

// awaitMessages waits until each of the servers has so many messages in all its streams, and is healthy.
func (d *drill) awaitMessages(messages int, servers ...int) {
	d.t.Helper()
	for _, n := range servers {
		harness.Poll(d.t, fmt.Sprint(messages, " messages on server ", n), func() bool {
			return harness.Page(d.t, d.servers[n], "/jsz")["messages"] == float64(messages)
		})
	}
	d.awaitHealth(servers...)
}

// awaitLogged waits until a line in the log of any server names an entry of the runbook.
func (d *drill) awaitLogged(entry string) {
	d.t.Helper()
	harness.Poll(d.t, "a log line that names "+entry, func() bool {
		lines := 0
		for _, s := range d.servers {
			lines += s.Log.Count(` \(see ` + operations + "#" + entry + `\)$`)
		}
		return lines > 0
	})
}

func backupOfACluster(d *drill) {
	d.startCluster()
	d.Replace("old:4222", d.servers[1].Addr)
	d.Replace("new:4222", d.servers[1].Addr)
	d.RetryShell("nats consumer add ORDERS billing --pull --defaults")
	d.RunThrough("find streams/")
	d.Run("backup stream")

	d.kill(1, 2, 3)
	d.Shell("rm -r data data2 data3")
	d.start(1, 2, 3)
	d.awaitHealth(1, 2, 3)
	d.repeatUntil("restore account", "nats stream get ORDERS 1", "first")
	d.awaitMessages(1, 1, 2, 3)
	d.RetryShell("nats consumer next ORDERS billing", "first")

	d.kill(1, 2, 3)
	d.Shell("rm -r data")
	d.configure("")
	d.start(1)
	d.Run("--replicas 1")
	d.expectRecovery()
}

func copyOfADirectory(d *drill) {
	d.startSingle()
	d.stopAsWritten()
	d.RunThrough("store check")
	d.Shell("rm -r data")
	d.startAsWritten()
	d.expectRecovery()
}

func exportOfAMember(d *drill) {
	d.startCluster()
	d.kill(1, 2, 3)
	d.Run("--dry-run")
	d.Run("store export")
	d.Start("--store_dir")
	d.Run("stream get")
	expectText(d.t, d.Shell("peregrine store export -c peregrine.conf kept --quarantine"), "Exported and verified")
}

func updateOfAMember(d *drill) {
	d.startCluster()
	d.Retry("--can-stop")
	d.stopAsWritten()
	d.startAsWritten()
	d.Retry("healthz")
	d.kill(2) // a healthy server allows the next one to stop
	d.expectRecovery()
}

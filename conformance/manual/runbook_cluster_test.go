package manual

import (
	"regexp"
	"strings"

	"peregrine/conformance/harness"
)

// removeServers runs the removal of the page for each name, until the witness counts one server less. The command itself
// may time out although it has had its effect.
func removeServers(p *Page, witness *harness.Server, names ...string) {
	p.t.Helper()
	size := func() float64 {
		return harness.Page(p.t, witness, "/jsz")["meta_cluster"].(map[string]any)["cluster_size"].(float64)
	}
	command := p.command("peer-remove n3").text
	for _, name := range names {
		before := size()
		harness.Poll(p.t, "the removal of "+name, func() bool {
			output, err := p.execute(strings.Replace(command, "n3", name, 1))
			if err != nil {
				p.t.Log(output)
			}
			return size() < before
		})
	}
}

// shortTimeout is for commands that always wait until their timeout, because they collect the answers of all servers.
const shortTimeout = "export NATS_TIMEOUT=2s"

func lostMajority(d *drill) {
	d.startCluster()
	d.kill(2, 3)
	d.awaitLogged("no-meta-leader")
	d.awaitFinding("meta leader")
	d.Retry("healthz", "waits for")
	d.Shell(shortTimeout)
	d.Retry("META.RESCUE")
	d.servers[1].Await("meta group is rescued")
	removeServers(d.Page, d.servers[1], "n2", "n3")
	d.expectRecovery()
}

// The loss of server 3 leaves a stream with three replicas degraded, and one with two replicas without a quorum.
func lostServer(d *drill) {
	d.startCluster()
	d.RetryShell("nats stream add ORDERS_EU --subjects eu --replicas 2 --tag '!n2' --defaults")
	d.RetryShell("nats request eu first", `"seq"`)
	d.awaitHealth(1, 2, 3)
	d.kill(3)
	d.Shell(shortTimeout)
	d.publish("second", 2)
	d.Retry("routez", `["n2"]`)
	d.Retry("gatewayz", "outbound_gateways", "leafs")
	d.Retry("stream info", `"n3"`)
	d.awaitFinding("ORDERS has a replica that is not current")
	d.Retry("healthz", "ORDERS_EU", "n3")
	d.awaitFinding("ORDERS_EU has no leader")
	removeServers(d.Page, d.servers[1], "n3")
	d.RetryShell("nats stream get ORDERS_EU 1", "first")
}

func lostVolume(d *drill) {
	d.startCluster()
	d.RetryShell("nats stream add LOCAL --subjects local --tag n1 --defaults")
	d.RetryShell("nats request local lost", `"seq"`)
	d.kill(1)
	d.Shell("rm -r data")
	d.startAsWritten()
	d.Retry("healthz")
	d.awaitLogged("a-volume-is-lost")
	d.awaitFinding("another data directory")
	d.repeatUntil("stream rm", "curl -s 127.0.0.1:8222/healthz", `"ok"`)
	d.awaitMessages(1, 1)
	d.expectRecovery()
}

func outdatedDirectory(d *drill) {
	d.startCluster()
	d.servers[1].Stop()
	d.Shell("cp -a data snapshot")
	d.start(1)
	d.publish("second", 2)
	d.awaitMessages(2, 1, 2, 3)
	d.servers[1].Stop()
	d.start(1) // it is healthy only after the peers have heard how far it has come
	d.awaitHealth(1)
	d.servers[1].Stop()
	d.Shell("mv data right && mv snapshot data")
	d.start(1)
	d.awaitLogged("a-directory-is-outdated")
	d.awaitFinding("outdated")
	d.Run("healthz")
	d.stopAsWritten()
	d.Shell("rm -r data && mv right data")
	d.startAsWritten()
	d.publish("third", 3)
	d.awaitMessages(3, 1)
}

// All servers lose the block with the first message. The second message is only in their logs.
func damagedReplicas(d *drill) {
	d.startCluster()
	for n := 1; n <= 3; n++ {
		d.servers[n].Stop() // writes the blocks
	}
	d.start(1, 2, 3)
	d.awaitHealth(1, 2, 3)
	d.publish("second", 2)
	d.awaitMessages(2, 1, 2, 3)
	d.kill(1, 2, 3)
	d.Shell("for dir in data data2 data3; do rm $(grep -rl --include '*.blk' 'Nats-Msg-Id: first' $dir); done")
	d.Fails("store check")

	d.start(1, 2, 3)
	d.awaitLogged("a-stream-is-offline")
	d.awaitFinding("ORDERS has no leader")
	d.Retry("STREAM.RESCUE", "with force")
	d.repeatUntil(`"force"`, "nats stream get ORDERS 2", "second")
	d.awaitLogged("messages-are-lost")
	d.awaitFinding("may have been lost")

	d.RetryShell("ls data/jetstream/quarantine/*/entries.tail")
	d.servers[1].Stop()
	d.Run("--quarantine")
	d.RetryShell("nats stream get ORDERS 2 -s "+d.Start("--store_dir kept").Addr, "second")
}

// A single server loses an account. Then it joins a cluster that has another stream ORDERS.
func unservedData(d *drill) {
	d.Write("peregrine.conf", strings.Replace(d.config, "accounts {",
		"accounts { OLD { jetstream: true, users: [{user: old, password: old}] },", 1))
	d.start(1)
	d.Shell("nats --user old --password old stream add FORGOTTEN --subjects forgotten --defaults")
	d.servers[1].Stop()
	expectText(d.t, d.Shell("peregrine store stats data"), "FORGOTTEN")
	d.configure("")
	d.startSingle()
	d.awaitLogged("data-is-kept-and-not-served")
	d.Run("ACCOUNT.PURGE")
	d.servers[1].Stop()
	if stats := d.Shell("peregrine store stats data"); strings.Contains(stats, "FORGOTTEN") {
		d.t.Errorf("the stream of the account is left:\n%s", stats)
	}

	d.configureCluster(2, 3)
	d.start(2, 3)
	d.awaitHealth(2, 3)
	d.RetryShell("nats -s 127.0.0.1:4223 stream add ORDERS --subjects orders --defaults")
	d.start(1)
	d.awaitLogged("data-is-kept-and-not-served")
	d.awaitFinding("is kept and not served")
	d.Shell(shortTimeout)
	d.Replace(`"id":7`, regexp.MustCompile(`"id":\d+`).FindString(d.Retry("UNASSIGNED.LIST", "ORDERS")))
	d.repeatUntil("UNASSIGNED.DELETE", "curl -s 127.0.0.1:8222/jsz | jq -e '.meta_cluster.unassigned == null'")
}

// Servers 1 and 2 start empty and without a route to server 3, and get a stream before server 3 returns with the old one.
func twoClusters(d *drill) {
	d.startCluster()
	d.kill(1, 2, 3)
	d.Shell("rm -r data data2")
	d.configureCluster(1, 2)
	d.start(1, 2)
	d.awaitHealth(1, 2)
	d.createOrders(1)
	d.start(3)
	d.awaitLogged("two-clusters")
	d.awaitFinding("two clusters")
	d.Retry("healthz")
	d.Shell(shortTimeout)
	d.repeatUntil("stream rm", "curl -s 127.0.0.1:8222/healthz", "The state is still on n3")
	d.servers[1].Await("gives way to the cluster of n3")
}

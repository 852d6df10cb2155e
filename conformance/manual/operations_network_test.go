package manual

import "peregrine/conformance/harness"

// partialPartition cuts n0 from n1. The log, the metric and /healthz name the fault, both probes pass, and no restart is needed.
func partialPartition(d *drill) {
	cluster := harness.StartCluster(d.t, harness.ClusterOptions{Size: 3, Cuttable: true})
	cluster.AwaitHealth(cluster.All()...)
	n1 := cluster.Servers[1]
	get := func(path string) string { return "curl -s '" + n1.Monitor + path + "'" }
	d.RetryShell(get("/metrics")+" | grep '^peregrine_peer_network_fault.* 0$'", `"n0"`)

	cluster.Drop(func(k harness.Chunk) bool { return k.From+k.To == 1 })
	n1.Await(`cannot reach n0, although other servers can`)
	d.RetryShell(get("/metrics")+" | grep '^peregrine_peer_network_fault.* 1$'", `"n0"`)
	d.RetryShell(get("/healthz?details=1"), "cannot reach n0")
	d.servers = map[int]*harness.Server{1: n1, 2: cluster.Servers[2]}
	d.awaitFinding("cannot reach n0")
	d.RetryShell(get("/healthz?js-enabled-only=true"), `"ok"`)
	d.RetryShell(get("/healthz?js-server-only=true"), `"ok"`)

	cluster.Drop(nil)
	cluster.AwaitHealth(cluster.All()...)
}

// Package sim runs JetStream with simulated clients, disks and faults in virtual time. One seed
// determines a run: its settings, its load, its faults and the order of all steps. The same seed
// gives the same output and the same files, byte for byte.
//
//	sim       the course of a run, the faults, the watchdog
//	load      clients, and the checks of what they see
//	mqtt      MQTT brokers and their clients, in place of load
//	edges     a hub that copies from its edges, with a course and faults of its own
//	scarce    a flood on servers with little CPU, memory or disk, also with a course of its own
//	node      one machine: disk, process, loops, connections
//	virtual   time, tasks, actors, random streams
//
// # A run
//
//	load and faults ─▶ heal ─▶ drain ─▶ verify ─▶ rest ─▶ power cut ─▶ verify ─▶ stop
//
// The run fails at the first broken promise; virtual.Check lists them.
//
// # Ownership
//
// A run has one thread of control. Clients, and actors that wait for the disk, are coroutines of
// it. Only the watchdog, which finds a step that never ends, has a real clock.
//
// # Several servers
//
// With Options.Servers, the nodes are connected by lanes for raft and by routes. The faults then
// include partitions and broken links (faults.go), and disks that lose data (losses.go). An operator changes the
// members (changes.go). The checks compare the replicas. Half of the runs have several connections for entries.
//
// # Backups
//
// In some runs all servers back up to a node.Repository, whose calls take time and fail. Each of its points is restored (place.go).
//
// # Limits
//
// Steps are atomic, so a run shows no data race. The messaging core is a model without sockets,
// parser, slow consumers and accounts. Gateways are like routes with a delay, and leaf links are a model too.
package sim

// Package scarce floods a cluster that has too little CPU, memory or disk, and checks that it recovers in proportion to its backlog.
//
//	create streams ─▶ limits begin ─▶ flood, perhaps with a crash or step-downs ─▶ recover ─▶ verify ─▶ limits end ─▶ stop
//
// # Words
//
//	backlog   the work that is left when the flood ends: messages that a replica or the reader lacks, and the upkeep of each stream
//	healthy   all health checks pass, all replicas have the same messages, each stream takes a publish, and the reader has all
//
// # Checks
//
//	C1 Under the same limits, the cluster is healthy within node.RecoveryTime plus a multiple of the time that its backlog needs,
//	   and the time in which its replicas read the log for their reloads.
//	C2 Without a crash, each publish gets an answer. Without a crash, a step-down or balancing, no leader changes.
//	   An overwhelmed server counts as a crash, see node.Node.Overwhelmed.
//	C3 An acknowledged message is stored once and in order, and a refused one is not stored.
//	C4 The state of a server stays near its limit, and new subjects are accepted again after a purge.
//
// # Limits
//
// The costs of steps, messages and bytes are a model, see node.Scarcity. Memory is scarce only for the server's own accounts of it,
// so no process is killed for memory. `make overload` covers both with real processes.
package scarce

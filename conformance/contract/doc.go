// Package contract checks the guarantees of core NATS in docs/guarantees.md against server processes.
//
// A scenario is a topology, a number of loops and an engine. It runs several rounds, each on its own subjects. In a round, publishers
// send bursts while other clients subscribe, drain, set limits and disconnect. The clients use TCP, TLS and WebSocket. They record
// what each subscription receives, and judge compares the records with what was published.
//
// # Words
//
// A place is an account on a server. A topic is one of a round's subjects. A steady subscription is known to all servers before the
// first message, and stays until the end. A visitor is a client whose subscriptions come and go.
//
// # Running
//
//	go test -short -run 'TestContract$'   each topology once, as in make test
//	go test                               each topology with each engine and with 1, 2 and 16 loops; nats-server; mixed servers
//	SEED=7 go test -run TestContract/routes
//
// The seed decides what each client does. The operating system decides how the clients interleave, so a seed does not repeat a race.
// No check depends on a duration: a missing message counts as lost only after harness.Patience.
package contract

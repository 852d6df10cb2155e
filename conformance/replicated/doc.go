// Package replicated tests replicated JetStream from outside, with server processes and the official Go client.
//
// Many cases share one cluster, and each case has a stream of its own. The name of a case states its behaviour, and ends
// with the NATS ADR of its feature if there is one (github.com/nats-io/nats-architecture-and-design).
//
//	go test ./replicated -run Behaviour/ADR-43              the cases about one specification
//	KILLS=100 go test ./replicated -run TestKill -v         a long run with faults under load
//	KILLS=100 go test ./replicated -run TestJepsen -v       the same with the faults of Jepsen's analysis
//	go test ./replicated -reference                         the same tests against nats-servers, to check the tests
package replicated

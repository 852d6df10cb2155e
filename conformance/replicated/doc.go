// Package replicated tests replicated JetStream from outside, with server processes and the official Go client.
//
// Many cases share one cluster, and each case has a stream of its own. Their names begin with the section of the
// checklist of clustered JetStream that they test.
//
//	go test ./replicated -run Behaviour/5                   some cases
//	KILLS=100 go test ./replicated -run TestKill -v         a long run with faults under load
//	KILLS=100 go test ./replicated -run TestJepsen -v       the same with the faults of Jepsen's analysis
//	go test ./replicated -reference                         the same tests against nats-servers, to check the tests
package replicated

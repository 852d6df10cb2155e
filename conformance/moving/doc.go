// Package moving tests the command "peregrine store import" with folders that nats-server writes.
//
// A nats-server is filled through its API and stopped or killed. After the import, Peregrine has to report
// the same streams, messages and consumers. Then clients do the same work with Peregrine and with a
// nats-server that has restarted on the original folder, and have to see the same.
//
// internal/natsstore/testdata has folders of nats-server 2.10 with that server's report. To write them again:
//
//	go test ./moving -run Saved -record PATH-OF-NATS-SERVER-2.10
package moving

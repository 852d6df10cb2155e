// Package jetstream compares the JetStream of both servers over the network.
//
// testdata/behaviour has short scripts. A title states the behaviour, and ends with the NATS ADR
// of the feature if there is one. Both servers take the same steps, and all answers must be equal.
// testdata/README.txt explains the steps.
//
// testdata/requests has tables of requests with the answers of nats-server 2.15.4; the first lines
// of default.txt explain their format. The configuration of the server is next to each table. Both
// servers must answer as recorded.
//
//	go test ./jetstream -run Behaviour//ADR-50      some cases
//	go test ./jetstream -v -transcripts             the answers of nats-server
//	go test ./jetstream -record                     writes all answers of the tables again
//	go test ./jetstream -table FILE                 plays another table, such as a random one
//
// testdata/consumers and testdata/restarts.txt have scripts in the same language. There, the answers
// must be equal as text.
//
//	go test ./jetstream -run TestConsumers -v -transcripts      shows the answers
//	go test ./jetstream -run TestConsumers -steps FILE -patience 5s
//
// The tests in replicas_test.go play these files on three servers of each kind.
//
//	SOAK=1 go test ./jetstream -run TestThree      all files instead of a sample
//
// Other tests use the official Go client to move backups between the servers in all combinations,
// and to compare the messages that mirrors and sources copy.
package jetstream

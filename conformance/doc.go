// Package conformance compares Peregrine with nats-server v2.15.4 from outside.
//
// Both servers run as separate processes from their real binaries. The tests
// reach them only over loopback and see what a user sees. From the product's module
// they import only helpers, such as internal/testworld/corpus and the probes for stalls. These tests
// are a separate module so that the reference server and the official Go client
// never become dependencies of the product.
//
// # Words
//
//   - seat: the server under test, Peregrine or the reference. The same test is
//     run once per seat, or its outcomes in both seats are compared.
//   - script: a file in scripts/ that plays raw protocol on named connections.
//     It says what to send and how far to read, but not what to expect: the
//     expected answers are those of the reference server in the same run.
//   - transcript: what a script saw, after the values that differ between any
//     two starts of one server (ids, ports, nonces) were replaced by names.
//   - outcome: one comparable line that a client test reports.
//
// # Folders
//
//	harness    builds and starts servers, reads their logs and /proc figures
//	script     the script language: parser, player, normaliser, comparison
//	scripts    the scripts; scripts_test.go here plays them, random_test.go
//	           makes more of them at random, many damaged
//	clients    the official Go client nats.go (core and micro) in both seats
//	smoke      that client against Peregrine alone, for make test
//	promise    the exported names, data and backups of releases, for make test
//	contract   the guarantees of core NATS under random load, in each topology
//	secure     TLS: handshakes, certificates that are users, OCSP, hostile
//	           records, PROXY headers
//	logins     who gets in by which listener; for in-process connections it also
//	           runs both servers within the test
//	config     a corpus of configuration files, checked by both binaries
//	operator   flags, signals, files and log lines in both seats
//	jetstream  recorded requests to the JetStream API, over the wire
//	hosting    JetStream in accounts, domains and monitoring
//	durability streams after kills and failing disks
//	cluster, gateways, leafnodes
//	           links between servers, in every pair of seats
//	websocket  frames, logins and browsers
//	mqtt       both versions of MQTT, beside nats-server and mosquitto
//	embedding  a server within another module's program
//	manual     runs the commands of the README, of docs/ and of examples/ as they are written
//	containers the image and the unit for systemd, for make containers
//	load       order, slow receivers, many connections, leaks
//	overload   a cluster with little CPU, memory and disk, for make overload
//
// # Running
//
//	go test ./...                     everything, ten minutes on two cores
//	make -C .. conformance            as CI runs it, with a list of skips and retries
//	go test . -run Scripts/pub        some scripts
//	go test . -v -transcripts         the reference's transcripts
//	SOAK=1 go test . ./load -timeout 1h the heavier variants
//	SEED=1 go test . -run Random      the same random sessions again
//
// Tests with the build tag platforms need Wine or QEMU; make windows and make arm run them.
//
// PEREGRINE_BIN and REFERENCE_BIN name binaries to use instead of building
// them. ./without-server checks that the tests fail if PEREGRINE_BIN is no server.
//
// # Invariants
//
//	I1  no test sleeps to synchronise: it waits for bytes, a log line, an exit
//	I2  no fixed port, no address but loopback
//	I3  no process outlives the test that started it, even when the test crashes
//	I4  no duration is asserted; timeouts only turn a hang into a failure. Only overload has floors
package conformance

// Package mqtt tests the MQTT listener from outside.
//
// A script plays raw packets and states the answers. It runs against Peregrine in both versions, against
// nats-server in version 3.1.1, and against Debian's mosquitto in version 5, unless it names a reason why
// one of these differs. testdata/statements.txt lists the numbered statements of both standards that bind a server,
// each with its test.
//
// The tests need the Debian packages mosquitto and mosquitto-clients; make deps installs them.
package mqtt

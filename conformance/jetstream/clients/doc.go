// Package clients runs stock clients of JetStream against both servers: nats.go with its new and old
// interface, its key-value and object stores, the `nats` command line tool and nats.js.
//
// With SOAK=1, the tests also run against three servers.
//
// The tool is built from Go's module mechanism; nats.js needs Node.js and comes from npm.
package clients

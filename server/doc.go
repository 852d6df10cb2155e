// Package server speaks the client protocol, and starts and stops everything else.
//
// # Words
//
// A session is one client's side of the protocol: login, verbs, pings, errors. It
// embeds a delivery.Client, which publishes and receives. A worker is the server's
// state on one loop: its sessions and its delivery.Dispatcher.
//
// Package internal/auth/login decides who a client is, and internal/auth/resolver keeps the accounts
// of operator mode. This package is their Host: it passes credentials in, and applies the
// outcome to the session.
//
// A Program is what surrounds the server in the binary. It makes the bodies of
// monitoring pages and reads the configuration again when an operator asks for that in
// the system account.
//
// # Listeners and protocols
//
// listenerTable (listeners.go) has one row for each listener for clients: NATS, WebSocket, MQTT and the HTTP API.
// Defaults, TLS, start, reload, lame duck mode and stop go through that table. An endpoint is a row in one server.
// Routes, gateways and leaf nodes have no sessions and are not in the table.
//
// Package server/internal/listener has the two interfaces. A Listener opens, serves and closes a port. A Protocol
// reads and writes the bytes of one client, and leaves the login, the limits and monitoring to the session. The
// session parses NATS itself, so a NATS message passes neither interface.
//
// To add a listener, implement both interfaces in a package below server/internal, give Options a block for the
// listener, and add a row that ties the two together. Package mqttlistener and mqtt.go do that for MQTT;
// listeners_test.go has a small example.
//
// # Ownership
//
// A session and its worker belong to one loop. Lists for the whole server are guarded
// by Server.mu, off the path of messages. Handlers of requests in the system account
// run on the goroutines of their delivery.HandlerQueue.
//
// Three parts of the Server own their state and reach it only through small interfaces: systemAPI answers those
// requests, tlsState has the TLS settings, and linking applies imports and exports. Each states and asserts its invariant.
//
// # Path of a message
//
//	session.Data ─▶ Parser.Next ─▶ session.publish ─▶ delivery.Client.Publish
//
// # Invariants
//
//	I1  A subscription receives at most its auto-unsubscribe maximum, whichever loops deliver to it.
//	I2  When a session ends, its subscriptions have left the interest.
//	I3  A verb that fails half-way changes nothing.
//
// # Sources
//
// The client protocol, its error texts and log lines as nats-server 2.15 has them.
package server

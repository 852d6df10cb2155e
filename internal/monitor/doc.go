// Package monitor describes a running server in the JSON that tools for nats-server
// read. It answers over HTTP, and for requests in the server's system account.
// The same port has the metrics for Prometheus and the dashboard; both lie in internal/
// and see the source through surveyor.
//
// # Words
//
//   - source: the server that is described, as the interface Source shows it.
//   - endpoint: one question with its answer, in one file. An endpoint is an HTTP page,
//     a service in the system account, or both.
//   - request: the options of an endpoint, and the method that makes its body.
//   - own figures: figures that nats-server does not have (loops, their processors,
//     buffers). They stand under the key "peregrine" and nowhere else.
//
// # Ownership
//
// Requests are answered on goroutines of net/http or of the caller of Answer, never
// on an event loop. They get copies from the source and own them. Answers that visit
// all connections are made one at a time with a pause after each (visits), so many
// readers cost the loops no more than one reader does.
//
// # Invariants
//
//   - I1 A handler waits for the source; the source never waits for a handler. A slow
//     HTTP reader holds no lock and no snapshot of the server.
//   - I2 Field names, order, types and error texts are those of nats-server.
//   - I3 Fields and bodies of parts that do not exist here are empty or zero, as
//     nats-server shows a part that is not configured.
//   - I4 Parameters that limit the answer are checked before the source is asked.
//   - I5 An answer about one account contains nothing of other accounts, whatever the
//     request asks for.
//
// # Failure
//
// A monitor that cannot listen prevents the start. An error while serving ends that
// request alone and is logged with the prefix "monitoring: ".
//
// # Age of surveys
//
// Beyond 500 rows, a survey is reused for 0.5 s per 1,000 connections or 0.2 s per 1,000 streams and consumers, up to 30 s. In the
// metrics, a row replaces another one only if it is about twice as large.
//
// # Lists of connections
//
// Only lists of connections cost the event loops time, so the next list that is requested over NATS waits four times as long as the
// last one took, at most a second.
//
// # Sources
//
// The monitoring documentation of nats-server 2.15, and the running nats-server where
// the documentation is silent.
package monitor

// Package survey defines the statistics that the metrics and the dashboard show, as plain data.
//
// # Words
//
//   - survey: one pass over all connections, or over all streams and consumers. Its rows are
//     small, because a server may have a hundred thousand of them.
//   - derived field: a field that follows from two surveys, such as a rate. The producer of a
//     survey leaves it zero, and internal/monitor/internal/sample fills it.
//
// # Ownership
//
// A survey belongs to its producer until it is returned, and is immutable once its derived
// fields are filled. A Recorder has one writer and any number of readers.
//
// # Invariants
//
//   - I1 A survey contains no payload and no secret.
//   - I2 Streams are ordered by account and name, the consumers of a stream by name.
//
// A new figure is a field here, a row in the table of internal/monitor/internal/metrics, and a column in
// internal/monitor/internal/dashboard or a check in internal/monitor/internal/findings.
package survey

// Package metrics serves the page /metrics for Prometheus.
//
// # Words
//
//   - exporter: prometheus-nats-exporter, the program that turns the monitoring pages of
//     nats-server into metrics.
//   - group: metrics that have the same labels, because they describe the same kind of row, such
//     as a stream. The variable table lists all groups; it also yields the documentation.
//   - scrape: the figures for one answer.
//
// # Ownership
//
// A scrape belongs to the goroutine of its request. Nothing is counted for the metrics alone, and
// no value is stored between two scrapes.
//
// # Invariants
//
//   - I1 A figure that the exporter has keeps the exporter's name, labels and unit. Labels with an
//     empty value are left out, which means the same to Prometheus.
//   - I2 All other names begin with "peregrine_", or come from the collectors of the library.
//   - I3 Of each kind of row that users can create, at most Options.Limit have series.
//     peregrine_metrics_left_out counts the others.
//   - I4 A text from a client is only ever the value of a label, cut by sample.Text.
//   - I5 A "peregrine_" series has no label that an election or a restart changes.
//   - I6 Each loss has a counter of the whole server, because an alert cannot rely on the series of a row.
//
// # Sources
//
// prometheus-nats-exporter 0.20.2. conformance/monitoring compares the two on the same server.
package metrics

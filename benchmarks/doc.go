// Package benchmarks compares Peregrine with the reference server from outside.
//
// The load and the reports are in peregrine/internal/commands/bench, which is also the
// sub-command `peregrine bench`. This module contains the parts that need the
// reference server or the official Go client, which must not become dependencies of
// the product's module:
//
//	cmd/compare     builds both servers and runs the benchmark on them
//	cmd/stock       runs the stock `nats bench` against both servers
//	cmd/wide        compares CPU time, memory and latency over hundreds of everyday operations
//	results/        the committed baseline
//
// # Invariants
//
//	B1  every scenario runs to its end on both servers, every delivery accounted for
//	B2  the same server in both seats gives ratios of 1 within the stated spread
//
// B1 is tested. B2 depends on timing, which tests never assert. The command compare
// prints the figures for it; see README.md.
package benchmarks

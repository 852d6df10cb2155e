// Command figures generates the performance tables in README.md and docs/benchmarks.md from the reports in benchmarks/results.
// Run it after updating a report:
//
//	go -C tools run ./figures
//
// With a folder as its argument, it prints the README's table for the reports that `make bench-readme` has written there.
// A test fails if a page is out of date.
package main

// Command testrun runs the test suites of the Makefile, and reports everything that did not plainly pass.
// It needs only Go, and runs in the root of the repository.
//
//	testrun [flags] TARGET...            run the suites of the targets, and report
//	testrun -report [flags] TARGET...    report from the logs of earlier runs
//
// suites.go assigns each test to a suite, which is one call of go test -json. A failure does not stop later suites.
// The events of each package are saved as LOGS/SUITE/PACKAGE.json, and the report is computed from these files.
// A test that the source declares and the log lacks counts as failed.
//
// # Notes
//
// The report lists three kinds of notes, each with its reason:
//
//	SKIP       the test called t.Skip
//	RETRY      the test logged "RETRY: reason"
//	WEAKENED   the test logged "WEAKENED: reason", and ran in a weaker form
//
// With -strict, a note fails the run unless expected.txt has a rule for it.
//
// # Retries
//
// No test controls the timing of a nats-server. If only nats-servers took part in the failures of a package, its failed tests
// run once more, with a RETRY note. STRICT=1 turns that off. gotestsum cannot make a rerun depend on the cause of a failure,
// but it can read the logs.
package main

// Package corpus compares the verdicts of two servers on a configuration file.
//
// # Words
//
// The corpus is the files of internal/config/testdata/corpus. Each file tests one thing,
// which its name describes. An outcome is a server's verdict on a file with -t. The
// folder start has files that are refused only by a start; reload.txt has changes
// of a configuration while a server runs.
//
// # Use
//
// A test gives the files to nats-server -t and to Peregrine, as a library or as a
// binary, and calls Compare. Its working directory must be internal/config/testdata and its
// environment that of Environ, because the files refer to other files and to
// variables. nats-server reads the keys of a map in random order, so a test repeats
// a comparison that fails before the failure counts.
//
// # Invariants
//
//	I1 Compare forgives nothing but a place that the reference leaves out and the
//	   lines of a crash inside its checker.
package corpus

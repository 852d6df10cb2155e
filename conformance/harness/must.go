package harness

import "testing"

// Must fails the test if err is not nil.
func Must(tb testing.TB, err error) {
	tb.Helper()
	if err != nil {
		tb.Fatal(err)
	}
}

// Value returns v, and panics if err is not nil. The panic ends all tests of the package, so prefer Must for a call that
// a server can make fail.
func Value[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

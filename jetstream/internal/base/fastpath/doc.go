// Package fastpath determines which publish fast paths a stream's configuration forbids.
//
// A fast path skips work that most streams do not need. A stream whose setting needs that work must not take the path. So
// each field of api.StreamConfig has a row in the table of this package, and a test fails for a field without one. The fast
// paths consult the configuration only through Forbidden. They check the message and the state of the stream themselves.
//
// The package has no state. Any goroutine may call its functions.
package fastpath

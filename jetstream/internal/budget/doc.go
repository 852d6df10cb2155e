// Package budget divides the usable memory among the parts of JetStream. Any goroutine may use a
// Budget.
//
// Streams in memory take what they need first. Next is the state, which clients make grow and the server
// cannot give back, see Kinds. It has a limit, at which leaders refuse what would add to it. The parts of
// the rest have these sizes, within their floors and ceilings:
//
//	1/6    messages that wait to be written, and the newest written ones (package engine)
//	1/8    caches of streams with many gets (package engine)
//	1/16   indexes of blocks (package engine)
//	1/16   readers that read ahead
//	1/32   messages that consumers have read and not delivered
//	1/32   messages on their way from loops to shards
//	1/32   messages on their way from shards to loops
//
// That is about one half. The other half is for output to clients, connections, and garbage.
package budget

package port

// CaptureNamespace is the Namespace of a server that can be the entry server of numbered publishes. A tag is a result of
// assignment.Stream.Tag. The callbacks run on any goroutine.
type CaptureNamespace interface {
	Namespace
	// Capture is Join for the messages that enter the cluster at this server. No leader with the same tag gets these messages.
	Capture(pattern, tag string, r Receiver) (leave func(), err error)
	// JoinAsLeader is Join for the messages that no server has captured under the tag.
	JoinAsLeader(pattern, tag string, r Receiver) (leave func(), err error)
	// HasUncapturedLinks reports whether messages may come from a hub, or from a routed server that never captures.
	HasUncapturedLinks() bool

	// FlushRoutes calls done when a server has the subscriptions of this one, and its streams have the messages that any loop has
	// sent so far. The server may be this one.
	FlushRoutes(server string, done func())
	// PingRoute calls done when another server has read the messages of the batches that are delivered.
	PingRoute(server string, done func())
	// InterestVersion returns a number that rises when other servers have to learn of a subscription.
	InterestVersion() uint64
	// HasLiteral reports whether anybody subscribes to a subject itself, and not through a wildcard.
	HasLiteral(subject string) bool

	// RoutesExport and RoutesImport apply the permissions of this server's routes.
	RoutesExport(subject []byte) bool
	RoutesImport(subject []byte) bool
}

// A PausableClient is a Client with a connection. Its dynamic type is comparable.
type PausableClient interface {
	// Pause stops the reading of the connection. Only Receiver.Take may call it. Any goroutine may call resume, once.
	Pause() (resume func())
}

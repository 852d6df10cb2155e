package listener

import (
	"net/netip"

	"peregrine/account"
	"peregrine/codec/websocket"
	"peregrine/internal/delivery"
)

// Listener is a port for clients, with the service behind that port.
type Listener interface {
	// Open binds the port. The loops and JetStream are running. An error ends the start of the server.
	Open() error
	// Serve begins to accept, and returns. All ports of the server are open.
	Serve() error
	// Reload applies new options, after the server has reviewed all sessions. It gets the server's old and new users.
	Reload(before, after *account.Directory)
	// Drain finishes the work that needs JetStream or the links to other servers, which stop afterwards.
	Drain()
	// StopAccepting closes the port and keeps the clients. The server may call it more than once.
	StopAccepting()
	// Close releases the rest, after the server has closed all sessions.
	Close()
}

// Defaults has empty methods for the steps that most listeners do not need.
type Defaults struct{}

// Reload implements Listener.
func (Defaults) Reload(_, _ *account.Directory) {}

// Drain implements Listener.
func (Defaults) Drain() {}

// Close implements Listener.
func (Defaults) Close() {}

// SubscriptionOwner is a Listener whose clients subscribe with delivery.Client.SubscribeVia. Such subscriptions name
// no client, so the server asks the listener when it counts subscribers.
type SubscriptionOwner interface {
	// Owns reports whether sub belongs to a client of the listener. Any goroutine may call it.
	Owns(sub *delivery.Subscription) bool
}

// Host is the server as one Listener sees it.
type Host interface {
	// Adopt takes over an accepted socket and starts a session. The server applies its limit of connections, reads
	// a PROXY header and makes the TLS handshake. Any goroutine may call Adopt.
	Adopt(fd int, peer netip.AddrPort, t *ClientType)
	// AdoptWebSockets claims the clients that ask for kind on the WebSocket port. Only Listener.Open may call it.
	AdoptWebSockets(kind websocket.Kind, t *ClientType)
	// CloseSessions closes the listener's sessions with ServerShutdown. It does not wait.
	CloseSessions()
}

// ClientType describes the clients of one protocol on one transport. It is immutable.
type ClientType struct {
	Kind        account.ConnectionTypes // one kind, which users may be restricted to
	Names       delivery.Transport      // for logs, monitors and events
	NewProtocol func(Session) Protocol  // runs on the connection's loop
}

package listener

import (
	"time"

	"peregrine/account"
	"peregrine/internal/delivery"
	"peregrine/loop"
)

// Protocol is the wire protocol of one client. No method may wait.
//
// A protocol other than NATS must complete Session.Login before it publishes or subscribes, even on a server without
// users. It also finds dead peers itself, because the server sends no bytes of its own to such a client.
type Protocol interface {
	// Data is loop.Handler.Data for the bytes after the PROXY header and the TLS handshake. b is borrowed.
	Data(c *loop.Conn, b []byte, sh *loop.Shared) (consumed, need int)
	// ClientID returns the identifier that the client has chosen, or "". Logs, monitors and authenticators get it.
	ClientID() string
	// ReviewSubscriptions ends the subscriptions that the client's new permissions do not allow.
	ReviewSubscriptions()
	// StopReceiving ends the subscriptions of a client that can get no more output. Data still gets the input that has arrived.
	StopReceiving()
	// Closing may queue last bytes before the session closes the connection. A lost connection has no such call.
	Closing(r Reason)
	// Ended is the last call. The connection is closed, and the server drops the subscriptions afterwards.
	Ended()
}

// Session is the server's side of one client, as its Protocol sees it.
type Session interface {
	// Delivery returns the part of the session that publishes and receives.
	Delivery() *delivery.Client
	// Login calls done, now or in a later turn, or closes the connection. The client is held meanwhile.
	Login(given account.Credentials, done func())
	// User returns the log's text for the client's user.
	User() string
	// Limits returns the present limits, which the protocol has to enforce.
	Limits() Limits
	// Spend counts a published message of size bytes against the rate limits. It may hold the client.
	Spend(size int)
	// Close closes the connection after all queued output is written.
	Close(r Reason)
	// EndInput closes the connection of a client whose client id was taken. The protocol gets the input that has arrived, and then Ended.
	EndInput()
	// Lose reports input of such a client that the protocol drops, in bytes.
	Lose(size int)
	// Pause returns how long the client has to wait before its next message, by the rate limits.
	Pause() time.Duration
}

// Limits are the limits of a session.
type Limits struct {
	Payload        int   // bytes of header and payload; negative: no limit
	AccountPayload int   // the same without the limit of the user
	Subscriptions  int64 // negative: no limit
	Tokens         int   // of a subscription's subject; 0: no limit
}

package server

import (
	"errors"
	"io"

	"peregrine/loop"
	"peregrine/server/internal/listener"
)

// Reason is the reason for the end of a connection. Monitoring pages and events
// show it. Its methods String and Error return the text for users.
type Reason = listener.Reason

// All reasons.
const (
	ClientClosed                  = listener.ClientClosed
	SlowConsumerPendingBytes      = listener.SlowConsumerPendingBytes
	SlowConsumerWriteDeadline     = listener.SlowConsumerWriteDeadline
	WriteError                    = listener.WriteError
	ReadError                     = listener.ReadError
	ParseError                    = listener.ParseError
	StaleConnection               = listener.StaleConnection
	ProtocolViolation             = listener.ProtocolViolation
	BadClientProtocolVersion      = listener.BadClientProtocolVersion
	AuthenticationTimeout         = listener.AuthenticationTimeout
	AuthenticationFailure         = listener.AuthenticationFailure
	AuthenticationExpired         = listener.AuthenticationExpired
	TLSHandshakeError             = listener.TLSHandshakeError
	CredentialsRevoked            = listener.CredentialsRevoked
	ProxyNotTrusted               = listener.ProxyNotTrusted
	ProxyRequired                 = listener.ProxyRequired
	MissingAccount                = listener.MissingAccount
	MaxAccountConnectionsExceeded = listener.MaxAccountConnectionsExceeded
	MaxSubscriptionsExceeded      = listener.MaxSubscriptionsExceeded
	MaxConnectionsExceeded        = listener.MaxConnectionsExceeded
	MaxPayloadExceeded            = listener.MaxPayloadExceeded
	MaxControlLineExceeded        = listener.MaxControlLineExceeded
	ServerShutdown                = listener.ServerShutdown
	NoRespondersRequiresHeaders   = listener.NoRespondersRequiresHeaders
	Kicked                        = listener.Kicked
)

// reasonOf converts the error with which the loop closed a connection.
func reasonOf(err error, writing bool) Reason {
	var r Reason
	switch {
	case errors.As(err, &r):
		return r
	case errors.Is(err, io.EOF):
		return ClientClosed
	case errors.Is(err, loop.ErrPendingExceeded), errors.Is(err, loop.ErrMemoryExceeded):
		return SlowConsumerPendingBytes
	case errors.Is(err, loop.ErrWriteDeadline):
		return SlowConsumerWriteDeadline
	case errors.Is(err, loop.ErrStopped):
		return ServerShutdown
	case writing:
		return WriteError
	}
	return ReadError
}

// Texts of -ERR lines.
const (
	errMaxConnections        = "maximum connections exceeded"
	errMaxSubscriptions      = "maximum subscriptions exceeded"
	errAuthorization         = "Authorization Violation"
	errAuthTimeout           = "Authentication Timeout"
	errAuthExpired           = "User Authentication Expired"
	errAccountExpired        = "Account Authentication Expired"
	errAuthRevoked           = "User Authentication Revoked"
	errMaxAccountConnections = "maximum account active connections exceeded"
	errInvalidPublish        = "Invalid Publish Subject"
	errInvalidSubject        = "Invalid Subject"
	errStale                 = "Stale Connection"
	errClientProtocol        = "invalid client protocol"
	errNoRespondersHeader    = "no responders requires headers support"
)

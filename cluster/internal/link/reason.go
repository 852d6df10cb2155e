package link

import (
	"errors"
	"io"

	"peregrine/loop"
)

// Reason is why a link has ended. The log shows it.
type Reason string

// All reasons.
const (
	ClientClosed          Reason = "Client Closed"
	SlowConsumer          Reason = "Slow Consumer (Write Deadline)"
	OutboundLimit         Reason = "Slow Consumer (Outbound Limit)"
	ReadError             Reason = "Read Error"
	ParseError            Reason = "Parse Error"
	StaleConnection       Reason = "Stale Connection"
	ProtocolViolation     Reason = "Protocol Violation"
	AuthenticationTimeout Reason = "Authentication Timeout"
	AuthenticationFailure Reason = "Authentication Failure"
	TLSHandshakeError     Reason = "TLS Handshake Failure"
	MissingAccount        Reason = "Missing Account"
	ControlLineExceeded   Reason = "Maximum Control Line Exceeded"
	ServerShutdown        Reason = "Server Shutdown"
	WrongPort             Reason = "Incorrect Port"
	WrongGateway          Reason = "Wrong Gateway"
	DuplicateRoute        Reason = "Duplicate Route"
	DuplicateServerName   Reason = "Duplicate Server Name"
	ClusterNameConflict   Reason = "Cluster Name Conflict"
	RouteRemoved          Reason = "Route Removed"
	ClusterNamesIdentical Reason = "Cluster Names Identical"
	MinimumVersion        Reason = "Minimum Version Required"
	DuplicateLeafNode     Reason = "Duplicate Remote LeafNode Connection"
	Kicked                Reason = "Kicked"
	TooManyConnections    Reason = "Maximum Account Connections Exceeded"
)

// Error makes Reason an error, which loop.Conn.Close takes.
func (r Reason) Error() string { return string(r) }

// reasonOf converts the error with which the loop closed a connection.
func reasonOf(err error) Reason {
	var r Reason
	switch {
	case errors.As(err, &r):
		return r
	case errors.Is(err, io.EOF):
		return ClientClosed
	case errors.Is(err, loop.ErrWriteDeadline), errors.Is(err, loop.ErrPendingExceeded):
		return SlowConsumer
	case errors.Is(err, loop.ErrMemoryExceeded):
		return OutboundLimit
	case errors.Is(err, loop.ErrNoMemory), errors.Is(err, loop.ErrInputStalled):
		return noMemory
	case errors.Is(err, loop.ErrStopped):
		return ServerShutdown
	}
	return ReadError
}

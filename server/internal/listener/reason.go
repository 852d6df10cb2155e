package listener

// Reason is the reason for the end of a connection. Monitoring pages and events
// show it.
type Reason uint8

// All reasons.
const (
	ClientClosed Reason = iota + 1
	SlowConsumerPendingBytes
	SlowConsumerWriteDeadline
	WriteError
	ReadError
	ParseError
	StaleConnection
	ProtocolViolation
	BadClientProtocolVersion
	AuthenticationTimeout
	AuthenticationFailure
	AuthenticationExpired
	TLSHandshakeError
	CredentialsRevoked
	ProxyNotTrusted
	ProxyRequired
	MissingAccount
	MaxAccountConnectionsExceeded
	MaxSubscriptionsExceeded
	MaxConnectionsExceeded
	MaxPayloadExceeded
	MaxControlLineExceeded
	ServerShutdown
	NoRespondersRequiresHeaders
	Kicked
	DuplicateClientID
	LoginUnavailable // the server cannot judge the credentials now
)

var reasonTexts = [...]string{
	ClientClosed:                  "Client Closed",
	SlowConsumerPendingBytes:      "Slow Consumer (Pending Bytes)",
	SlowConsumerWriteDeadline:     "Slow Consumer (Write Deadline)",
	WriteError:                    "Write Error",
	ReadError:                     "Read Error",
	ParseError:                    "Parse Error",
	StaleConnection:               "Stale Connection",
	ProtocolViolation:             "Protocol Violation",
	BadClientProtocolVersion:      "Bad Client Protocol Version",
	AuthenticationTimeout:         "Authentication Timeout",
	AuthenticationFailure:         "Authentication Failure",
	AuthenticationExpired:         "Authentication Expired",
	TLSHandshakeError:             "TLS Handshake Failure",
	CredentialsRevoked:            "Credentials Revoked",
	ProxyNotTrusted:               "Proxy Not Trusted",
	ProxyRequired:                 "Proxy Required",
	MissingAccount:                "Missing Account",
	MaxAccountConnectionsExceeded: "Maximum Account Connections Exceeded",
	MaxSubscriptionsExceeded:      "Maximum Subscriptions Exceeded",
	MaxConnectionsExceeded:        "Maximum Connections Exceeded",
	MaxPayloadExceeded:            "Maximum Message Payload Exceeded",
	MaxControlLineExceeded:        "Maximum Control Line Exceeded",
	ServerShutdown:                "Server Shutdown",
	Kicked:                        "Kicked",
	DuplicateClientID:             "Duplicate Client ID",
	LoginUnavailable:              "Login Unavailable",
	NoRespondersRequiresHeaders:   "No Responders Requires Headers",
}

// String returns the text for users.
func (r Reason) String() string {
	if int(r) < len(reasonTexts) && reasonTexts[r] != "" {
		return reasonTexts[r]
	}
	return "Unknown State"
}

// Error makes Reason an error, which Conn.Close takes and Handler.Closed returns.
func (r Reason) Error() string { return r.String() }

package account

// Denial is the reason why a client was refused. The client only learns that it was
// refused, unless Kind has a text of its own.
type Denial struct {
	Kind DenialKind
	// Detail is for the debug log and for events. It contains no secrets.
	Detail string
	// Account is where the refusal is published, with Reason. If it is empty, the
	// refusal is published in the client's present account. Without Account, or without
	// Reason after a judgement, the event has the text of Kind.
	Account, Reason string
	// Loud makes Detail an error in the log.
	Loud bool
	// Unjudged means that the client's credentials were not checked, because a service
	// did not answer.
	Unjudged bool
	// ProxyKey is the key of the trusted proxy that the client used.
	ProxyKey string
}

// DenialKind says how the connection of a refused client is closed.
type DenialKind uint8

// The kinds of denials.
const (
	BadCredentials DenialKind = iota
	ProxyNotTrusted
	ProxyRequired
	TooManyConnections // the account is full
	AccountGone        // the user's account does not exist
)

// Error implements error with the reference's texts.
func (d *Denial) Error() string {
	switch d.Kind {
	case ProxyNotTrusted:
		return "proxy is not trusted"
	case ProxyRequired:
		return "proxy connection required"
	case TooManyConnections:
		return "maximum account active connections exceeded"
	}
	if d.Detail != "" {
		return "authentication error: " + d.Detail
	}
	return "authentication error"
}

// Denied returns a Denial for bad credentials. detail is for the debug log.
func Denied(detail string) *Denial { return &Denial{Detail: detail} }

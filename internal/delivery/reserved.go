package delivery

import "bytes"

// Prefixes of subjects that servers use among themselves: replies mapped by gateways,
// in the present and the former form; raft groups; replies of imported services;
// JetStream acknowledgements.
var (
	gatewayReply    = []byte("_GR_.")
	oldGatewayReply = []byte("$GR.")
	raftSubject     = []byte("$NRG.")
	serviceReply    = []byte("_R_.")
	jetStreamReply  = []byte("$JS.")
	ackReply        = []byte("$JS.ACK.")
)

// longer reports whether s begins with prefix and has at least one more byte.
func longer(s, prefix []byte) bool { return len(s) > len(prefix) && bytes.HasPrefix(s, prefix) }

// reservedSubject reports whether clients may not publish to subject.
func reservedSubject(subject []byte) bool {
	if len(subject) == 0 { // a mapping dropped the message
		return false
	}
	switch subject[0] {
	case '_':
		return longer(subject, gatewayReply)
	case '$':
		return bytes.HasPrefix(subject, raftSubject) || longer(subject, oldGatewayReply)
	}
	return false
}

// mayReach reports whether subject is open to this client. Subjects of raft groups are
// open to clients of the system account; other reserved subjects are closed to all.
func (c *Client) mayReach(subject []byte) bool {
	return !reservedSubject(subject) || (bytes.HasPrefix(subject, raftSubject) && c.Dispatcher.hub.isSystem(c.Account))
}

// jetStreamSubject reports whether JetStream acts on messages to subject, and whether they
// are requests to its API: $JS.API.… or, for a domain, $JS.<domain>.API.…
func jetStreamSubject(subject []byte) (acts, api bool) {
	rest, ok := bytes.CutPrefix(subject, jetStreamReply)
	if !ok {
		return false, false
	}
	first, rest, _ := bytes.Cut(rest, []byte{'.'})
	switch string(first) {
	case "API":
		return true, true
	case "ACK", "FC", "SNAPSHOT", "EVENT":
		return true, false
	}
	second, _, _ := bytes.Cut(rest, []byte{'.'})
	api = string(second) == "API"
	return api, api
}

// ReservedReply reports whether clients may not use reply, which is not empty, as the
// reply subject of a message.
func ReservedReply(reply []byte) bool {
	switch reply[0] {
	case '_':
		return bytes.HasPrefix(reply, serviceReply) || longer(reply, gatewayReply)
	case '$':
		return longer(reply, jetStreamReply) || longer(reply, oldGatewayReply)
	}
	return false
}

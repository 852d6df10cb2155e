package account

import (
	"crypto/tls"
	"fmt"
	"net/netip"
	"strings"
	"time"
)

// User is a configured user. It is immutable.
type User struct {
	Name     string // empty for a user with an nkey
	Password string // plain text or a bcrypt hash
	Nkey     string // public key; instead of name and password
	Account  string // name; empty: the global account

	Permissions     *Permissions    // nil: no restrictions
	ConnectionTypes ConnectionTypes // 0: all kinds
	ProxyRequired   bool            // the user may connect only through a trusted proxy
}

// Permissions limit a user. An absent part allows everything. They are
// immutable; equal pointers mean equal permissions.
type Permissions struct {
	Publish   *SubjectPermission
	Subscribe *SubjectPermission
	Responses *ResponsePermission

	compiled compiled
}

// SubjectPermission allows and denies subjects. In a list for subscriptions, a queue
// group may follow a subject after a blank.
type SubjectPermission struct {
	Allow []string // nil allows all, and an empty list allows none
	Deny  []string
}

// ResponsePermission allows a user to answer the requests that it received.
type ResponsePermission struct {
	MaxMsgs int           // answers to one request; negative: no limit
	Expires time.Duration // time for the answers; negative: no limit
}

// ConnectionTypes is a set of kinds of connections.
type ConnectionTypes uint8

// Kinds of connections.
const (
	Standard ConnectionTypes = 1 << iota
	WebSocket
	LeafNode
	LeafNodeWS
	MQTT
	MQTTWS
	InProcess
)

var connectionTypeNames = [...]string{"STANDARD", "WEBSOCKET", "LEAFNODE", "LEAFNODE_WS", "MQTT", "MQTT_WS", "IN_PROCESS"}

// ParseConnectionTypes converts names, in upper or lower case, to a set. unknown lists
// the names that do not exist.
func ParseConnectionTypes(names []string) (set ConnectionTypes, unknown []string) {
next:
	for _, name := range names {
		for i, known := range connectionTypeNames {
			if strings.EqualFold(name, known) {
				set |= 1 << i
				continue next
			}
		}
		unknown = append(unknown, name)
	}
	return set, unknown
}

// Allows reports whether the set contains t, a single kind. An empty set contains all
// kinds.
func (c ConnectionTypes) Allows(t ConnectionTypes) bool { return c == 0 || c&t != 0 }

// Credentials are the fields of CONNECT that identify a client.
type Credentials struct {
	User, Pass, Token string
	Nkey, JWT, Sig    string
	ProxySig          string
}

// Empty reports whether the client sent no credentials.
func (c *Credentials) Empty() bool {
	return c.User == "" && c.Pass == "" && c.Token == "" && c.Nkey == ""
}

// Client describes a connection to an authenticator. It does not change while the
// authenticator decides. It contains secrets: never log it.
type Client struct {
	ID    uint64
	Type  ConnectionTypes // a single kind
	Peer  netip.AddrPort
	TLS   *tls.ConnectionState // nil: no TLS
	Nonce string               // the text that the client signs; empty if none was sent
	// ProxyKey is the key of the trusted proxy that the client used, or "". The
	// server's own authenticator sets it.
	ProxyKey string

	Credentials
	Name, Lang, Version string
	Protocol            int
	MQTTClientID        string // the identifier that an MQTT client has sent
	// Headers are those of a WebSocket client's request that auth callout services get. They may be secret.
	Headers map[string][]string
}

// String returns a text without secrets.
func (c Client) String() string { return fmt.Sprintf("client %d at %v", c.ID, c.Peer) }

// Format prints the same text for all verbs, including %+v and %#v.
func (c Client) Format(f fmt.State, _ rune) { fmt.Fprint(f, c.String()) }

// Format shows no credentials.
func (Credentials) Format(f fmt.State, _ rune) { fmt.Fprint(f, redacted) }

// Format shows only the name of the user.
func (u User) Format(f fmt.State, _ rune) { fmt.Fprintf(f, "user %q", u.ID()) }

// NoLimit disables a limit.
const NoLimit = -1

// Identity is the result of a login: the client's account, its user and its
// permissions.
type Identity struct {
	Account string // name of an existing account; empty: the global one
	// User is the name that monitors show: a user name, a public key or a placeholder
	// for a secret. Label is the name in logs, such as "user:me" or "nkey:U…".
	User, Label string

	Permissions *Permissions
	// MaxSubscriptions and MaxPayload bound the connection, in addition to the limits
	// of server and account. NewIdentity sets both to NoLimit.
	MaxSubscriptions int64
	MaxPayload       int64

	Expires time.Time // when the connection is closed; zero: never

	// Configured is the user of the directory, which a reload checks again. It is nil
	// for clients that are no configured users; they stay until they are closed.
	Configured *User

	JWT      string // the token that the user sent, for events and services
	NameTag  string
	Tags     []string
	IssuedBy string // id of the key that signed the JWT; "": the key that names the account
	Key      string // id of the user's key in the JWT; JWT itself may be empty
	IssuedAt int64  // when the JWT was issued, in Unix seconds
	Bearer   bool   // the JWT alone was sufficient, without a signature
	ProxyKey string // key of the trusted proxy that the client used

	Algorithms Algorithms // of the signatures that the login rests on, apart from the account's and the proxy's

	// DefaultPermissions is set if Permissions are the defaults of the account and
	// change with them.
	DefaultPermissions bool
	// Withheld holds subjects that are denied in addition to Permissions.
	// Permissions already includes them, and SetPermissions adds them again.
	Withheld *Withheld
	// ByService is set if an auth callout service admitted the client.
	ByService bool
}

// Withheld are subjects that a client may not use, whatever its permissions
// are.
type Withheld struct{ Publish, Subscribe []string }

// SetPermissions sets the permissions to p, minus the subjects in Withheld.
func (id *Identity) SetPermissions(p *Permissions) {
	if w := id.Withheld; w != nil {
		p = p.Deny(w.Publish, w.Subscribe)
	}
	if !p.Equal(id.Permissions) {
		id.Permissions = p
	}
}

// Restricted reports whether the user's own permissions close any subject. The subjects in Withheld do not count.
func (id *Identity) Restricted() bool {
	p := id.Permissions
	if w := id.Withheld; p == nil || (w != nil && p.Equal((*Permissions)(nil).Deny(w.Publish, w.Subscribe))) {
		return false
	}
	return p.Rules().restrictsPublish || p.Rules().restrictsSubscribe
}

// OwnName returns User, or "" if that is a replacement which different users share.
func (id *Identity) OwnName() string {
	if id.User == redacted {
		return ""
	}
	return id.User
}

// ShownJWT returns the user's token for events and services. It returns "" for a bearer
// token, because anybody who has that token can use it.
func (id *Identity) ShownJWT() string {
	if id.Bearer {
		return ""
	}
	return id.JWT
}

// NewIdentity returns an identity in an account without limits of its own.
func NewIdentity(account string) *Identity {
	return &Identity{Account: account, MaxSubscriptions: NoLimit, MaxPayload: NoLimit}
}

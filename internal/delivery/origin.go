package delivery

import (
	"net/netip"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"peregrine/account"
	"peregrine/loop"
)

// Origin is a connection that publishes. Messages of the server itself, and of its
// streams, have no origin: a nil *Origin stands for the server.
type Origin struct {
	// Fixed when the connection opens.
	Dispatcher *Dispatcher // dispatcher of the loop that owns the connection
	Conn       *loop.Conn
	Peer       netip.AddrPort
	Opened     time.Time
	Transport  *Transport       // nil: a NATS client over TCP
	Relays     bool             // the origin is another server, which has applied its own imports
	Chooses    bool             // the origin is in another cluster: this one chooses the members of queue groups
	Kind       account.LinkKind // of the link in Owner
	// Neighbour is the other server; nil for a client. It is set before the first message.
	Neighbour *Neighbour
	Owner     Link // the link to another server that the origin belongs to; nil for a client

	// Written by the owning loop, read by others.
	InMsgs  atomic.Int64
	InBytes atomic.Int64
	RTT     atomic.Int64 // round trip time in nanoseconds, 0 until it is known
	Ident   atomic.Pointer[Ident]

	silent atomic.Bool // the server behind the link hangs or is cut off

	// Owned by the loop.
	Account   *Account          // account in which the origin publishes
	Who       *account.Identity // nil until authentication has succeeded
	Echo      bool              // the origin receives its own messages
	asked     *infoCache        // nil until a request crosses accounts
	described *description      // nil until InfoJSON
	holds     int               // the full receivers that have paused its reads

	slow atomic.Pointer[slowLink] // nil until the connection, a link, has had a backlog
}

// Transport describes how a connection arrived. It is shared and immutable.
type Transport struct {
	Type string // in monitors and events
	Tag  string // before the connection's number in the log
	Via  string // the client's address as a proxy names it; "": none does
}

var tcpTransport = &Transport{Type: "nats", Tag: "cid"}

// transport returns the transport of the connection.
func (o *Origin) transport() *Transport {
	if o.Transport == nil {
		return tcpTransport
	}
	return o.Transport
}

// ClientType is the kind of client that monitors and events name.
func (o *Origin) ClientType() string { return o.transport().Type }

// Ident is the information that a connection gives about itself. It appears in
// logs and in monitoring.
type Ident struct {
	Name, Lang, Version, User string
	MQTTClient                string // the client id of an MQTT client
	Label                     string // suffix of the log prefix
}

// name returns the name that the client gave itself.
func (o *Origin) name() string {
	if id := o.Ident.Load(); id != nil {
		return id.Name
	}
	return ""
}

// Prefix begins each log line about this connection. Any goroutine.
func (o *Origin) Prefix() string {
	var b strings.Builder
	transport := o.transport()
	if transport.Via != "" {
		b.WriteString(transport.Via)
		b.WriteByte('/')
	}
	b.WriteString(o.Peer.String())
	b.WriteString(" - ")
	b.WriteString(transport.Tag)
	b.WriteByte(':')
	b.WriteString(strconv.FormatUint(o.Conn.ID(), 10))
	if id := o.Ident.Load(); id != nil {
		b.WriteString(id.Label)
	}
	return b.String()
}

// Errorf, Noticef, Warnf, Debugf and Tracef log a line about this connection. Any goroutine.
func (o *Origin) Errorf(format string, args ...any) {
	o.Dispatcher.hub.log.Errorf("%s - "+format, prepend(o.Prefix(), args)...)
}

// Noticef logs a notice.
func (o *Origin) Noticef(format string, args ...any) {
	o.Dispatcher.hub.log.Noticef("%s - "+format, prepend(o.Prefix(), args)...)
}

// Warnf logs a warning.
func (o *Origin) Warnf(format string, args ...any) {
	o.Dispatcher.hub.log.Warnf("%s - "+format, prepend(o.Prefix(), args)...)
}

// Debugf logs only if Dispatcher.Debug is set.
func (o *Origin) Debugf(format string, args ...any) {
	if o.Dispatcher.Debug {
		o.Dispatcher.hub.log.Debugf("%s - "+format, prepend(o.Prefix(), args)...)
	}
}

// Tracef logs protocol traffic. Call it only if Dispatcher.Trace is set.
func (o *Origin) Tracef(format string, args ...any) {
	o.Dispatcher.hub.log.Tracef("%s - "+format, prepend(o.Prefix(), args)...)
}

func prepend(first any, rest []any) []any {
	return append(append(make([]any, 0, len(rest)+1), first), rest...)
}

// ClientInfo describes a client to services and in events. JSON leaves empty fields
// out.
type ClientInfo struct {
	Start      *time.Time    `json:"start,omitempty"`
	Host       string        `json:"host,omitempty"`
	ID         uint64        `json:"id,omitempty"`
	Account    string        `json:"acc,omitempty"`
	Service    string        `json:"svc,omitempty"`
	User       string        `json:"user,omitempty"`
	Name       string        `json:"name,omitempty"`
	Lang       string        `json:"lang,omitempty"`
	Version    string        `json:"ver,omitempty"`
	RTT        time.Duration `json:"rtt,omitempty"`
	Server     string        `json:"server,omitempty"`
	Cluster    string        `json:"cluster,omitempty"`
	Stop       *time.Time    `json:"stop,omitempty"`
	JWT        string        `json:"jwt,omitempty"`
	IssuerKey  string        `json:"issuer_key,omitempty"`
	NameTag    string        `json:"name_tag,omitempty"`
	Tags       []string      `json:"tags,omitempty"`
	Kind       string        `json:"kind,omitempty"`
	ClientType string        `json:"client_type,omitempty"`
	MQTTClient string        `json:"client_id,omitempty"`
}

// Info describes the origin to others: only its account and round trip time, or
// everything if detailed is set. On the origin's loop.
func (o *Origin) Info(detailed bool) *ClientInfo {
	v := &ClientInfo{Account: o.Account.Name, RTT: time.Duration(o.RTT.Load())}
	if !detailed {
		return v
	}
	options := o.Dispatcher.hub.options()
	v.Server, v.Cluster = options.ServerName, options.ClusterName
	opened := o.Opened
	v.Start = &opened
	v.Host = o.Peer.Addr().String()
	v.ID = o.Conn.ID()
	if id := o.Ident.Load(); id != nil {
		v.Name = id.Name
		v.Lang = id.Lang
		v.Version = id.Version
		v.User = id.User
		v.MQTTClient = id.MQTTClient
	}
	if who := o.Who; who != nil {
		v.JWT = who.ShownJWT()
		v.IssuerKey = o.Issuer()
		v.NameTag = who.NameTag
		v.Tags = who.Tags
	}
	v.Kind, v.ClientType = "Client", o.ClientType()
	return v
}

// Send queues protocol bytes for the connection. On the origin's loop.
func (o *Origin) Send(b []byte) {
	l := o.Dispatcher.Loop
	if q := l.Queue(o.Conn, len(b)); q != nil {
		l.Append(q, b)
	}
}

// Hold stops reading from the connection, because a receiver of its messages is full.
// Other connections of the loop continue. Each call of Hold requires a call of
// Release. On the origin's loop.
func (o *Origin) Hold() {
	if o.holds++; o.holds == 1 {
		o.Conn.PauseReading(true)
	}
}

// Release reverses one Hold. It must run on the origin's loop; other goroutines
// post it there.
func (o *Origin) Release() {
	if o.holds--; o.holds == 0 {
		o.Conn.PauseReading(false)
	}
}

// Held reports whether the connection is held. While it is, the session must not
// parse bytes that it has already received.
func (o *Origin) Held() bool { return o.holds > 0 }

// Issuer returns who signed the origin's user: a key, or the account's name for a user
// whose key is configured. It is empty for users without a key.
func (o *Origin) Issuer() string {
	who := o.Who
	switch {
	case who == nil:
	case who.IssuedBy != "":
		return who.IssuedBy
	case who.Key != "", who.Configured != nil && who.Configured.Nkey != "":
		return o.Account.Name
	}
	return ""
}

// A Link is a connection to another server, perhaps with several sockets.
type Link interface {
	// LeadsToHub reports whether this server is a leaf node of the other one.
	LeadsToHub() bool
	// Pending returns the bytes that wait for all sockets.
	Pending() int64
}

package monitor

import (
	"net/netip"
	"time"
)

// Conn is the record of one connection, open or closed. The server fills it in;
// /connz, /subsz and the answers in the system account are made from it.
type Conn struct {
	ID                uint64
	Kind              string // "": a client
	Type              string // "nats", "websocket" or "mqtt"
	MQTTClient        string // the client id of an MQTT client
	Peer              netip.AddrPort
	Loop              int // index of its event loop
	Opened            time.Time
	LastActivity      time.Time
	Closed            time.Time // zero while open
	Reason            string    // reason for the close
	RTT               time.Duration
	Pending           int64 // bytes queued for the client
	InMsgs, OutMsgs   int64
	InBytes, OutBytes int64
	Stalls            int64 // how often the server stopped reading it because of slow receivers
	RatePauses        int64 // how often a rate limit has paused it, or refused its message
	Slowed            bool  // a rate limit has done that in the last seconds
	NumSubs           int
	Subs              []Sub // open connections: only on request; closed ones: the first few

	Name, Lang, Version string // of the client library

	User       string   // as authenticated, without secrets
	Tags       []string // of the user
	JWT        string   // the user's token; "" for a bearer token
	IssuerKey  string   // key that signed the user's token
	ProxyKey   string   // key of the trusted proxy in front of the client
	Account    string
	AccountTag string   // name in the account's claims; "": the same as Account
	TLS        *ConnTLS // nil without TLS
}

// ConnTLS is the result of a TLS handshake.
type ConnTLS struct {
	Version     string // "1.3"
	CipherSuite string
	First       bool // the handshake came before INFO
	Peer        []PeerCert
}

// PeerCert describes a certificate of the peer.
type PeerCert struct {
	Subject string `json:"subject,omitempty"`
	KeySum  string `json:"spki_sha256,omitempty"` // SHA-256 in hex
	CertSum string `json:"cert_sha256,omitempty"` // SHA-256 in hex
}

// Sub is one subscription of a connection.
type Sub struct {
	Subject, Queue, SID string
	Delivered           int64 // messages
	Max                 int64 // limit of UNSUB with a number; 0: none
}

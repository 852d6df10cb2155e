package server

import (
	"bytes"
	"cmp"
	"encoding/json"
	"slices"
	"strconv"
	"strings"

	"peregrine/account"
	"peregrine/codec"
	"peregrine/internal/delivery"
)

// connectOptions are the fields of CONNECT.
type connectOptions struct {
	Verbose      bool   `json:"verbose"`
	Pedantic     bool   `json:"pedantic"`
	Echo         bool   `json:"echo"`
	TLSRequired  bool   `json:"tls_required"`
	Nkey         string `json:"nkey,omitempty"`
	JWT          string `json:"jwt,omitempty"`
	Sig          string `json:"sig,omitempty"`
	ProxySig     string `json:"proxy_sig,omitempty"`
	Token        string `json:"auth_token,omitempty"`
	User         string `json:"user,omitempty"`
	Pass         string `json:"pass,omitempty"`
	Name         string `json:"name"`
	Lang         string `json:"lang"`
	Version      string `json:"version"`
	Protocol     int    `json:"protocol"`
	Account      string `json:"account,omitempty"`
	NewAccount   bool   `json:"new_account,omitempty"`
	Headers      bool   `json:"headers,omitempty"`
	NoResponders bool   `json:"no_responders,omitempty"`
}

// defaultConnect holds the options of a client that has not sent CONNECT, and
// the values of fields that a CONNECT leaves out.
var defaultConnect = connectOptions{Verbose: true, Pedantic: true, Echo: true}

// protocolMax is the newest protocol level of clients. A client of level 1
// accepts INFO at any time.
const protocolMax = 1

// onConnect handles CONNECT, the first one or a later one. A later CONNECT
// starts again, without subscriptions and in the global account.
func (c *session) onConnect(f *codec.Frame) {
	if c.w.Trace {
		c.tracef("<<- [CONNECT %s]", redact(f.Arg))
	}
	first := !c.stage.connected
	if !first {
		c.DropAllSubs()
		c.SetPermissions(nil) // also forgets replies that the client was still allowed to send
	}
	o := *c.connect
	if err := json.Unmarshal(f.Arg, &o); err != nil {
		c.errorf("%s", connectError(err))
		c.close(ProtocolViolation)
		return
	}
	c.request.fill(&o)
	c.setConnect(c.w.shareConnect(o))
	c.stage.connected = true
	c.Headers.Store(o.Headers && !c.w.srv.options().NoHeaders)
	c.parser.HeadersOK = c.Headers.Load()
	if first {
		c.setRTT(int64(sinceOpen(c)))
		c.startFirstPing()
	}
	c.authenticate(func() { c.finishConnect(first) })
}

// setConnect applies the options of a CONNECT, which must not change afterwards.
func (c *session) setConnect(o *connectOptions) {
	c.Conn.AddState(o.textBytes() - c.connect.textBytes())
	c.connect, c.Echo, c.NoResponders, c.Pedantic = o, o.Echo, o.NoResponders, o.Pedantic
}

// textBytes returns the memory of the texts beyond that of usual ones. o may be nil.
func (o *connectOptions) textBytes() int64 {
	const usual = 128
	if o == nil {
		return 0
	}
	credentials := len(o.Nkey) + len(o.JWT) + len(o.Sig) + len(o.ProxySig) + len(o.Token) + len(o.User) + len(o.Pass)
	return int64(max(credentials+len(o.Name)+len(o.Lang)+len(o.Version)+len(o.Account)-usual, 0))
}

// shareConnect returns a copy of o. Sessions with the same options as the last one share that copy,
// because many clients are instances of one program.
func (w *worker) shareConnect(o connectOptions) *connectOptions {
	if w.connect == nil || *w.connect != o {
		own := o // o itself would be allocated at each call
		w.connect = &own
	}
	return w.connect
}

// finishConnect completes CONNECT after the client has logged in.
func (c *session) finishConnect(first bool) {
	o := c.connect
	if o.Account != "" || o.NewAccount {
		c.denied(account.Denied(""))
		return
	}
	c.identify(first)
	switch {
	case o.Protocol < 0 || o.Protocol > protocolMax:
		c.sendErr(errClientProtocol)
		c.close(BadClientProtocolVersion)
		c.errorf("%s", errClientProtocol)
	case o.NoResponders && !c.Headers.Load():
		c.sendErr(errNoRespondersHeader)
		c.close(NoRespondersRequiresHeaders)
		c.errorf("%s", errNoRespondersHeader)
	default:
		c.ok()
	}
}

// connectError returns the text that nats-server has for a JSON error in
// CONNECT.
func connectError(err error) string {
	return strings.Replace(err.Error(), "connectOptions.", "ClientOpts.", 1)
}

// identify stores the client's names for logs and monitoring. The log's prefix
// keeps the names of the first CONNECT, or no names if another verb came first.
func (c *session) identify(first bool) {
	o := c.connect
	id := delivery.Ident{Name: o.Name, Lang: o.Lang, Version: o.Version, MQTTClient: c.protocol.ClientID()}
	if first {
		id.Label = c.logLabel()
	} else if old := c.Ident.Load(); old != nil {
		id.Label = old.Label
	}
	if who := c.Who; who != nil {
		id.User = who.User
	}
	if last := c.w.ident; last == nil || *last != id {
		own := id
		c.w.ident = &own
	}
	c.Ident.Store(c.w.ident)
}

// logLabel returns the client's part of the log's prefix.
func (c *session) logLabel() string {
	o := c.connect
	var parts []string
	if o.Version != "" {
		parts = append(parts, "v"+o.Version)
	}
	for _, p := range []string{o.Lang, o.Name} {
		if p != "" {
			parts = append(parts, p)
		}
	}
	if id := c.protocol.ClientID(); id != "" {
		parts = append(parts, id)
	}
	label := ""
	if len(parts) > 0 {
		label = " - " + strconv.Quote(strings.Join(parts, ":"))
	}
	if who := c.Who; who != nil && who.Label != "" {
		label += " - " + strconv.Quote(c.accountLabel()+"/"+who.Label)
	}
	return label
}

// accountLabel returns the log's text for the session's account: its key and, in
// operator mode, the name in its claims.
func (c *session) accountLabel() string {
	name := c.Account.Name
	if tag := c.w.srv.tokens.Tag(name); tag != name {
		return name + "/" + tag
	}
	return name
}

// tellJWT logs the keys that signed a user's token, to help operators debug
// chains of trust.
func (c *session) tellJWT(id *account.Identity) {
	if !c.w.Debug || id.JWT == "" {
		return
	}
	a := c.w.srv.tokens.Current(id.Account)
	if a == nil {
		return
	}
	c.debugf("Authenticated JWT: Client %q (claim-name: %q, claim-tags: %q) signed with %q by Account %q "+
		"(claim-name: %q, claim-tags: %q) signed with %q has mappings %t", id.Key, id.NameTag, id.Tags, cmp.Or(id.IssuedBy, a.Name),
		a.Name, a.Claims.Name, a.Claims.Tags, a.Claims.Issuer, len(a.Claims.Mappings) > 0)
}

// blamed returns text followed by the session's account and user, if the client has
// logged in.
func (c *session) blamed(text string) string {
	if c.Who == nil {
		return text
	}
	text += " - Account:" + c.accountLabel()
	if c.Who.Label != "" {
		text += " - " + c.Who.Label
	}
	return text
}

// shownKeys are the CONNECT fields that the trace log shows with their values.
// Any other field may be a misspelt secret, so its value is shown only if it is
// true, false or null.
var shownKeys = []string{
	"verbose", "pedantic", "echo", "tls_required", "name", "lang", "version", "protocol", "user", "account",
	"new_account", "headers", "no_responders",
}

const redacted = `"[REDACTED]"`

// redact replaces values in a CONNECT that may be secret, for the trace log. A
// line that is not a JSON object is replaced as a whole, because any part of it
// may be secret.
func redact(arg []byte) []byte {
	dec := json.NewDecoder(bytes.NewReader(arg))
	if t, err := dec.Token(); err != nil || t != json.Delim('{') {
		return []byte("[REDACTED]")
	}
	var out []byte
	shown := int64(0)
	for dec.More() {
		key, err := dec.Token()
		if err != nil {
			return []byte("[REDACTED]")
		}
		var value json.RawMessage
		if dec.Decode(&value) != nil {
			return []byte("[REDACTED]")
		}
		if name, _ := key.(string); !mayShow(name, value) {
			end := dec.InputOffset()
			out = append(append(out, arg[shown:end-int64(len(value))]...), redacted...)
			shown = end
		}
	}
	if _, err := dec.Token(); err != nil || len(bytes.Trim(arg[dec.InputOffset():], " \t\r\n")) > 0 {
		return []byte("[REDACTED]")
	}
	return append(out, arg[shown:]...)
}

// mayShow reports whether the trace log shows the value of a CONNECT field.
func mayShow(name string, value json.RawMessage) bool {
	switch value[0] {
	case 't', 'f', 'n': // true, false, null
		return true
	case '{', '[':
		return false
	}
	if !slices.ContainsFunc(shownKeys, func(s string) bool { return strings.EqualFold(s, name) }) {
		return false
	}
	var text string
	return value[0] != '"' || json.Unmarshal(value, &text) == nil && account.ShownName(text) == text
}

// onInfo ignores an INFO from a client, but refuses one that is not valid JSON.
func (c *session) onInfo(f *codec.Frame) {
	var v Info
	if err := json.Unmarshal(f.Arg, &v); err != nil {
		c.errorf("%v", err)
		c.close(ProtocolViolation)
	}
}

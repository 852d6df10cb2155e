package server

import (
	"errors"
	"io"
	"net/netip"
	"slices"
	"time"

	"peregrine/account"
	"peregrine/codec/proxyproto"
	"peregrine/internal/base/fair"
)

// preface is the state of a session before the client protocol begins. Its
// steps, in this order, each only if the options ask for it:
//
//	wait whether the client speaks first   (handshake_first with a fallback)
//	INFO, unless TLS comes first
//	PROXY header
//	wait whether the client wants TLS      (allow_non_tls)
//	TLS handshake
//	INFO, if TLS came first
//
// Each wait uses the session's ping timer, which has no other use before the
// protocol begins.
type preface struct {
	phase phase
	first bool // TLS comes (or came) before INFO
	proxy bool // a PROXY header may come
	sniff bool // the client chooses between TLS and clear text
	seen  int  // bytes received of an incomplete PROXY header
	skip  int  // bytes still to come of a PROXY header that need not be parsed
	tls   *listenerTLS
}

// phase names the event that a session waits for before the protocol begins.
type phase uint8

const (
	speaking phase = iota // no wait: the protocol has begun
	awaitingFirst
	awaitingHeader
	awaitingChoice
	securing
)

const (
	// proxyTimeout is the time within which a PROXY header has to arrive.
	proxyTimeout = 5 * time.Second
	// tlsFirstByte is the first byte of a TLS client: the type of a handshake
	// record.
	tlsFirstByte = 0x16
	// errThrottled is the -ERR text for a handshake over the rate limit.
	errThrottled = "Connection throttling is active. Please try again later."
)

// greet starts the preface. full means that the server has too many
// connections.
func (c *session) greet(full bool) {
	p := &c.preface
	if c.kind != account.InProcess {
		p.tls, p.proxy = c.endpoint.tls.Load(), c.w.srv.options().takesHeaderFrom(c.Peer.Addr())
	}
	if p.tls != nil {
		p.first = p.tls.o.HandshakeFirst
		p.sniff = p.tls.o.AllowNonTLS && !p.first
	}
	if !p.first {
		c.firstInfo()
	}
	switch {
	case full:
		c.tooManyConnections()
	case p.first && p.tls.o.HandshakeFallback > 0:
		c.await(awaitingFirst, p.tls.o.HandshakeFallback, func() {
			p.phase, p.first, p.sniff = speaking, false, p.tls.o.AllowNonTLS
			c.firstInfo()
			c.advance(nil)
		})
	default:
		c.advance(nil)
	}
}

func (c *session) tooManyConnections() {
	c.sendErr(errMaxConnections)
	c.errorf("%s", c.blamed(errMaxConnections))
	c.close(MaxConnectionsExceeded)
}

// takesHeaderFrom reports whether a peer at address may send a PROXY header.
func (o *Options) takesHeaderFrom(address netip.Addr) bool {
	return o.ProxyProtocol &&
		slices.ContainsFunc(o.ProxyAddresses, func(p netip.Prefix) bool { return p.Contains(address.Unmap()) })
}

// await enters phase f. It calls then if the phase has not ended after d.
func (c *session) await(f phase, d time.Duration, then func()) {
	c.preface.phase = f
	c.w.Loop.AfterFunc(&c.pinging.timer, d, func() {
		if !c.stage.closing && c.preface.phase == f {
			then()
		}
	})
}

// firstInfo sends the first INFO. Without TLS, behind a proxy, client_ip is
// empty, because the server knows only the proxy's address yet.
func (c *session) firstInfo() {
	info := c.w.srv.info.forClient(c)
	info.AuthRequired, info.Nonce = c.authAnnounced(), c.auth.nonce
	if c.preface.first {
		info.TLSRequired = true
	} else if c.preface.proxy {
		info.ClientIP = ""
	}
	c.sendInfo(info)
}

// early handles bytes b that the client sends before the protocol begins. It
// returns the number of bytes used, and whether the rest is protocol.
func (c *session) early(b []byte) (used int, open bool) {
	used, open = c.advance(b)
	if c.stage.closing {
		return len(b), false
	}
	return used, open
}

// advance goes through the remaining phases as far as b allows.
func (c *session) advance(b []byte) (used int, open bool) {
	p := &c.preface
	if p.proxy {
		if used, open = c.proxyHeader(b); !open {
			return used, false
		}
		p.proxy = false
	}
	rest := b[used:]
	switch {
	case p.tls == nil:
	case !p.sniff, len(rest) > 0 && rest[0] == tlsFirstByte:
		c.secure(rest)
		return len(b), false
	case len(rest) == 0:
		if p.phase != awaitingChoice {
			c.await(awaitingChoice, p.tls.o.Timeout, c.begin)
		}
		return used, false
	}
	c.begin()
	return used, true
}

// proxyHeader parses a PROXY header at the start of b. done means that the
// header is complete or that there is none.
func (c *session) proxyHeader(b []byte) (used int, done bool) {
	p := &c.preface
	if p.phase != awaitingHeader {
		c.await(awaitingHeader, proxyTimeout, func() { c.badProxy(errors.New(p.cut("i/o timeout", "i/o timeout"))) })
	}
	if p.skip > 0 {
		used = min(p.skip, len(b))
		p.skip -= used
		return used, p.skip == 0
	}
	if len(b) == 0 {
		return 0, false
	}
	h, n, err := proxyproto.Parse(b)
	switch {
	case errors.Is(err, proxyproto.ErrShort):
		p.seen = len(b)
		return 0, false
	case errors.Is(err, proxyproto.ErrNone):
		return 0, true
	case err != nil:
		c.badProxy(err)
		return len(b), false
	}
	if h.Source.IsValid() {
		c.Peer = h.Source
	}
	more := min(h.Skip, len(b)-n)
	p.skip = h.Skip - more
	return n + more, p.skip == 0
}

// cut returns the text for an incomplete PROXY header: none if nothing of it
// has arrived, otherwise some.
func (p *preface) cut(none, some string) string {
	switch {
	case p.skip > 0 || p.seen >= proxyproto.Detect:
		return "failed to read header: " + some
	case p.seen > 0:
		return "failed to read protocol version: " + some
	}
	return "failed to read protocol version: " + none
}

func (c *session) badProxy(err error) {
	c.w.srv.log.Warnf("Error reading PROXY protocol header from %s: %v", c.Peer, err)
	c.close(ProtocolViolation)
}

// secure starts the TLS handshake. b holds its first bytes, as far as they have
// arrived.
func (c *session) secure(b []byte) {
	t := c.preface.tls
	if limit := t.o.RateLimit; limit > 0 && !c.w.srv.tls.handshakes.allow(limit, time.Now()) {
		c.sendErr(errThrottled)
		c.close(MaxConnectionsExceeded)
		return
	}
	c.debugf("Starting TLS client connection handshake")
	c.w.Loop.Cancel(&c.pinging.timer)
	c.preface.phase = securing
	c.Conn.StartTLS(t.loop, fair.Site(c.Peer.Addr()), b)
}

// begin ends the preface and starts the protocol.
func (c *session) begin() {
	c.preface.phase = speaking
	if c.preface.first {
		c.firstInfo()
	}
	if c.authRequired() || !c.speaksNATS {
		c.startAwaiting()
	} else {
		c.closeAt(time.Time{}) // the client need not send CONNECT
	}
	c.reviewRates()
	c.startPing()
}

// closedEarly returns the reason to report for a connection that ended before
// the protocol began.
func (c *session) closedEarly(r Reason, err error) Reason {
	switch c.preface.phase {
	case awaitingHeader:
		if errors.Is(err, io.EOF) {
			c.w.srv.log.Warnf("Error reading PROXY protocol header from %s: %s", c.Peer, c.preface.cut("EOF", "unexpected EOF"))
			return ProtocolViolation
		}
	case securing:
		if r == SlowConsumerWriteDeadline || r == ReadError || r == ClientClosed {
			return TLSHandshakeError
		}
	}
	return r
}

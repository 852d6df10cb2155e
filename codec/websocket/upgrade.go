package websocket

import (
	"bufio"
	"bytes"
	"cmp"
	"crypto/fips140"
	"crypto/sha1"
	"encoding/base64"
	"fmt"
	"html"
	"maps"
	"net/http"
	"net/netip"
	"net/url"
	"path"
	"slices"
	"strings"
	"sync"
	"time"
)

const (
	// RequestMax bounds a request in bytes, cookies included.
	RequestMax = 64 << 10
	// acceptGUID is what RFC 6455 has a server put behind a client's key.
	acceptGUID = "258EAFA5-E914-47DA-95CA-C5AB0DC85B11"
	keyLen     = 16
)

// Kind says which protocol a client speaks in its frames.
type Kind uint8

// The protocols, chosen by the path of the request. A client may also ask for MQTT by its subprotocol.
const (
	NATS Kind = iota
	Leaf
	MQTT
)

// Terms are what a listener offers and asks for. They do not change.
type Terms struct {
	Packs      bool              // permessage-deflate is offered
	Secure     bool              // the listener uses TLS
	Verifies   bool              // the listener asks for client certificates
	SameOrigin bool              // pages must come from the host that they connect to
	Origins    []string          // where pages may come from, as URLs; none is everywhere
	Headers    map[string]string // further headers of the answer
	MQTT       bool              // MQTT is served

	// Anonymous reports whether a protocol needs no credentials at present. It is called only for foreign pages, and may be nil.
	Anonymous func(Kind) bool
}

// Peer is what an accepted request says about a client.
type Peer struct {
	Kind      Kind
	Packs     bool // permessage-deflate was agreed on
	Unmasked  bool // frames have no masks
	Agent     string
	Cookies   []*http.Cookie
	Header    http.Header // nil for a foreign page, like Cookies
	Ignored   string      // for the log: why a foreign page's cookies do not count; "" if it has sent none
	Forwarded netip.Addr  // that a proxy names; not valid without one
}

// Reply says how to go on after bytes of a client.
type Reply struct {
	Used   int    // bytes of the request; 0: more is needed
	Answer []byte // to send
	Peer   *Peer  // the client; nil: there is none yet
	Close  bool   // the connection ends behind the answer
	Reason string // of a refusal, for the log; "": it is not logged
}

// Answer reads the request at the front of b, which is borrowed. from is the address of the
// connection's other end, and now is the time for the header Date.
func (t *Terms) Answer(b []byte, from netip.Addr, now time.Time) Reply {
	line, _, complete := bytes.Cut(b, []byte("\n"))
	if complete && !isRequestLine(line) {
		return Reply{Used: len(b), Answer: malformed("400 Bad Request"), Close: true}
	}
	end := headEnd(b)
	if end > RequestMax || (end == 0 && len(b) > RequestMax) {
		return Reply{Used: len(b), Answer: malformed("431 Request Header Fields Too Large"), Close: true}
	}
	if end == 0 {
		return Reply{}
	}
	head := heads.Get().(*bufio.Reader)
	head.Reset(bytes.NewReader(b[:end]))
	r, err := http.ReadRequest(head)
	head.Reset(nil) // nobody reads the body
	heads.Put(head)
	switch {
	case err != nil:
		return Reply{Used: len(b), Answer: malformed("400 Bad Request"), Close: true}
	case r.Host == "" && r.ProtoAtLeast(1, 1):
		return Reply{Used: len(b), Answer: malformed("400 Bad Request: missing required Host header"), Close: true}
	}
	if clean := cleanPath(r.URL.Path); clean != r.URL.Path && r.Method != http.MethodConnect {
		return redirect(r, end, clean, now)
	}
	peer, status, err := t.agree(r, from)
	if err != nil {
		return refuse(r, end, status, err, now)
	}
	if len(b) > end {
		return Reply{Used: len(b), Close: true, Reason: "client sent data before handshake is complete"}
	}
	return Reply{Used: end, Answer: t.accept(r, peer), Peer: peer}
}

// heads are the readers for requests.
var heads = sync.Pool{New: func() any { return bufio.NewReaderSize(nil, 4<<10) }}

// isRequestLine tells whether line, without its end, can be the first of a request.
func isRequestLine(line []byte) bool {
	parts := bytes.Split(bytes.TrimSuffix(line, []byte("\r")), []byte(" "))
	return len(parts) == 3 && len(parts[0]) > 0 && bytes.HasPrefix(parts[2], []byte("HTTP/"))
}

// headEnd returns the length of the request's lines with the blank one behind them, 0 if
// that is not there.
func headEnd(b []byte) int {
	for at := 0; ; {
		i := bytes.IndexByte(b[at:], '\n')
		if i < 0 {
			return 0
		}
		at += i + 1
		if rest := b[at:]; bytes.HasPrefix(rest, []byte("\n")) {
			return at + 1
		} else if bytes.HasPrefix(rest, []byte("\r\n")) {
			return at + 2
		}
	}
}

// agree checks a request in the order of nats-server.
func (t *Terms) agree(r *http.Request, from netip.Addr) (*Peer, int, error) {
	p := &Peer{Agent: r.UserAgent()}
	switch where := r.URL.EscapedPath(); {
	case strings.HasSuffix(where, "/leafnode"):
		p.Kind = Leaf
	case strings.HasSuffix(where, "/mqtt"), t.MQTT && mqttProtocol(r.Header) != "":
		p.Kind = MQTT
	}
	bad := func(text string) (*Peer, int, error) {
		return nil, http.StatusBadRequest, fmt.Errorf("%s", text)
	}
	key := r.Header.Get("Sec-Websocket-Key")
	raw, err := base64.StdEncoding.DecodeString(key)
	switch {
	case p.Kind == MQTT && !t.MQTT:
		return nil, http.StatusNotFound, fmt.Errorf("mqtt websocket endpoint not enabled")
	case r.Method != http.MethodGet:
		return nil, http.StatusMethodNotAllowed, fmt.Errorf("request method must be GET")
	case r.Host == "":
		return bad("'Host' missing in request")
	case !hasToken(r.Header, "Upgrade", "websocket"):
		return bad("invalid value for header 'Upgrade'")
	case !hasToken(r.Header, "Connection", "Upgrade"):
		return bad("invalid value for header 'Connection'")
	case key == "":
		return bad("key missing")
	case err != nil || len(raw) != keyLen:
		return bad("invalid websocket key")
	case !hasToken(r.Header, "Sec-Websocket-Version", "13"):
		return bad("invalid version")
	}
	if err := t.checkOrigin(r); err != nil {
		return nil, http.StatusForbidden, fmt.Errorf("origin not allowed: %w", err)
	}
	p.Packs = t.Packs && deflateAnswer(r.Header) != ""
	p.Unmasked = r.Header.Get("Nats-No-Masking") == "true"
	p.Forwarded, _ = netip.ParseAddr(r.Header.Get("X-Forwarded-For"))
	if t.intrudes(r, from, p.Forwarded) && t.Anonymous != nil && t.Anonymous(p.Kind) {
		return nil, http.StatusForbidden, fmt.Errorf(
			"origin not allowed: %.200q is another site, and this local server needs no login; list it in allowed_origins", originOf(r))
	}
	// A browser adds its user's cookies, passwords and certificate to the requests of every page.
	if t.isForeignPage(r) {
		if t.Verifies {
			return nil, http.StatusForbidden, fmt.Errorf("origin not allowed: with client certificates, list it in allowed_origins")
		}
		if r.Header["Cookie"] != nil || r.Header["Authorization"] != nil {
			p.Ignored = fmt.Sprintf("Cookies and headers are ignored, because the origin %.100q does not match the Host %.100q:"+
				" list it in allowed_origins, or let the proxy forward Host", originOf(r), r.Host)
		}
		return p, http.StatusSwitchingProtocols, nil
	}
	p.Header = r.Header
	if p.Kind != Leaf {
		p.Cookies = r.Cookies()
	}
	return p, http.StatusSwitchingProtocols, nil
}

// hasToken tells whether a list in the header lines of that name has token, in upper or
// lower case.
func hasToken(h http.Header, name, token string) bool {
	for _, line := range h.Values(name) {
		for part := range strings.SplitSeq(line, ",") {
			if strings.EqualFold(strings.Trim(part, " \t"), token) {
				return true
			}
		}
	}
	return false
}

// mqttProtocol returns the subprotocol for MQTT that a client offers, or "".
func mqttProtocol(h http.Header) string {
	for _, name := range [...]string{"mqtt", "mqttv3.1"} {
		if hasToken(h, "Sec-Websocket-Protocol", name) {
			return name
		}
	}
	return ""
}

// origin is where a page comes from.
type origin struct{ scheme, host, port string }

// parseOrigin reads scheme, host and port of a URL; the port is that of the scheme if it
// names none.
func parseOrigin(text string) (o origin, err error) {
	u, err := url.ParseRequestURI(text)
	if err != nil {
		return o, err
	}
	o.scheme = u.Scheme
	o.host, o.port, err = splitHost(u.Host, u.Scheme == "https")
	return o, err
}

func splitHost(text string, secure bool) (host, port string, err error) {
	u, err := url.Parse("//" + text)
	if err != nil {
		return "", "", err
	}
	if port = u.Port(); port == "" {
		port = "80"
		if secure {
			port = "443"
		}
	}
	return strings.ToLower(u.Hostname()), port, nil
}

func originOf(r *http.Request) string {
	return cmp.Or(r.Header.Get("Origin"), r.Header.Get("Sec-Websocket-Origin"))
}

// isForeignPage reports whether a request that has passed checkOrigin comes from a page of another host that is not listed.
func (t *Terms) isForeignPage(r *http.Request) bool {
	from := originOf(r)
	if from == "" || t.SameOrigin || len(t.Origins) > 0 {
		return false
	}
	page, err := url.Parse(from)
	return err != nil || !strings.EqualFold(page.Host, r.Host) || (t.Secure && page.Scheme == "http")
}

func (t *Terms) checkOrigin(r *http.Request) error {
	from := originOf(r)
	if from == "" || (!t.SameOrigin && len(t.Origins) == 0) {
		return nil
	}
	o, err := parseOrigin(from)
	if err != nil {
		return err
	}
	if t.SameOrigin {
		host, port, err := splitHost(r.Host, t.Secure)
		if err != nil {
			return err
		}
		scheme := "http"
		if t.Secure {
			scheme = "https"
		}
		if o != (origin{scheme, host, port}) {
			return fmt.Errorf("not same origin")
		}
	}
	if len(t.Origins) > 0 && !slices.ContainsFunc(t.Origins, func(allowed string) bool {
		a, err := parseOrigin(allowed)
		return err == nil && a == o
	}) {
		return fmt.Errorf("not in the allowed list")
	}
	return nil
}

// acceptKey returns the value of Sec-WebSocket-Accept for the key of a client.
func acceptKey(key string) string {
	var sum [sha1.Size]byte
	// FIPS 140 forbids SHA-1 where it protects something. Here it does not.
	fips140.WithoutEnforcement(func() { sum = sha1.Sum([]byte(key + acceptGUID)) })
	return base64.StdEncoding.EncodeToString(sum[:])
}

// accept is the answer to a request that meets the terms.
func (t *Terms) accept(r *http.Request, p *Peer) []byte {
	b := append(make([]byte, 0, 192),
		"HTTP/1.1 101 Switching Protocols\r\nUpgrade: websocket\r\nConnection: Upgrade\r\nSec-WebSocket-Accept: "...)
	b = append(append(b, acceptKey(r.Header.Get("Sec-Websocket-Key"))...), "\r\n"...)
	if p.Packs {
		b = fmt.Appendf(b, "Sec-WebSocket-Extensions: %s\r\n", deflateAnswer(r.Header))
	}
	if p.Unmasked {
		b = append(b, "Nats-No-Masking: true\r\n"...)
	}
	if p.Kind == MQTT {
		b = fmt.Appendf(b, "Sec-Websocket-Protocol: %s\r\n", cmp.Or(mqttProtocol(r.Header), "mqtt"))
	}
	for _, name := range slices.Sorted(maps.Keys(t.Headers)) {
		b = fmt.Appendf(b, "%s: %s\r\n", name, t.Headers[name])
	}
	return append(b, "\r\n"...)
}

// malformed answers what is no request.
func malformed(status string) []byte {
	return fmt.Appendf(nil, "HTTP/1.1 %s\r\nContent-Type: text/plain; charset=utf-8\r\nConnection: close\r\n\r\n%s", status, status)
}

// keeps tells whether the connection stays open for another request. A body would have to
// be read first.
func keeps(r *http.Request) bool {
	return r.ProtoAtLeast(1, 1) && !r.Close && r.ContentLength == 0
}

// respond is the answer to a request that does not lead to frames.
func respond(r *http.Request, end, status int, headers, body string, now time.Time) Reply {
	open := keeps(r)
	if !open {
		headers += "Connection: close\r\n"
	}
	b := fmt.Appendf(nil, "HTTP/1.1 %d %s\r\n%sDate: %s\r\nContent-Length: %d\r\n\r\n", status, http.StatusText(status), headers,
		now.UTC().Format(http.TimeFormat), len(body))
	if r.Method != http.MethodHead {
		b = append(b, body...)
	}
	return Reply{Used: end, Answer: b, Close: !open}
}

func refuse(r *http.Request, end, status int, err error, now time.Time) Reply {
	reply := respond(r, end, status,
		"Content-Type: text/plain; charset=utf-8\r\nSec-Websocket-Version: 13\r\nX-Content-Type-Options: nosniff\r\n",
		http.StatusText(status)+"\n", now)
	reply.Reason = err.Error()
	return reply
}

// cleanPath returns the path without empty, "." and ".." parts.
func cleanPath(p string) string {
	if p == "" {
		return "/"
	}
	clean := path.Clean("/" + p)
	if strings.HasSuffix(p, "/") && clean != "/" {
		clean += "/"
	}
	return clean
}

func redirect(r *http.Request, end int, clean string, now time.Time) Reply {
	to := url.URL{Path: clean, RawQuery: r.URL.RawQuery}
	return respond(r, end, http.StatusTemporaryRedirect, "Content-Type: text/html; charset=utf-8\r\nLocation: "+to.String()+"\r\n",
		"<a href=\""+html.EscapeString(to.String())+"\">"+http.StatusText(http.StatusTemporaryRedirect)+"</a>.\n\n", now)
}

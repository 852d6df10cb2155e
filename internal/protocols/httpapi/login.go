package httpapi

import (
	"cmp"
	"crypto/tls"
	"net/http"
	"net/netip"
	"slices"
	"strings"
)

// Login describes the client of a session. It contains secrets, and does not change.
type Login struct {
	Credentials
	Peer    netip.AddrPort
	TLS     *tls.ConnectionState // nil: without TLS
	Headers map[string][]string  // for auth callout services
	// Shared is set if the session serves several requests. It then refuses messages beyond its rate, instead of pausing.
	Shared bool
}

// Credentials are the secrets of a request.
type Credentials struct{ User, Pass, Token, JWT string }

// Cookies are the names of the cookies with credentials; "" is none.
type Cookies Credentials

// credentials reads the header Authorization, or without it the given cookies.
func credentials(r *http.Request, cookies Cookies) (c Credentials, err error) {
	header := r.Header.Get("Authorization")
	scheme, token, _ := strings.Cut(header, " ")
	switch token = strings.TrimSpace(token); {
	case header == "":
		return Credentials{cookie(r, cookies.User), cookie(r, cookies.Pass), cookie(r, cookies.Token), cookie(r, cookies.JWT)}, nil
	case strings.EqualFold(scheme, "Bearer") && token != "":
		if c.Token = token; strings.HasPrefix(token, "eyJ") && strings.Count(token, ".") == 2 {
			c.JWT = token
		}
		return c, nil
	}
	var ok bool
	if c.User, c.Pass, ok = r.BasicAuth(); !ok {
		return c, failf(http.StatusUnauthorized, "the header Authorization must be Basic with a user and a password, or Bearer with a token")
	}
	return c, nil
}

// cookie returns the value of the last cookie with the name, which is also the one that logs in a WebSocket client.
func cookie(r *http.Request, name string) string {
	if all := r.CookiesNamed(name); len(all) > 0 {
		return all[len(all)-1].Value
	}
	return ""
}

// login describes the client of an exchange.
func (x *exchange) login(cookies Cookies) (l Login, err error) {
	if l.Credentials, err = credentials(x.r, cookies); err != nil {
		return l, err
	}
	l.Peer, _ = netip.ParseAddrPort(x.r.RemoteAddr) // a TCP listener gives no other form
	l.TLS = x.r.TLS
	for _, name := range x.settings.CalloutHeaders {
		if values := x.r.Header.Values(name); values != nil {
			if l.Headers == nil {
				l.Headers = make(map[string][]string)
			}
			l.Headers[http.CanonicalHeaderKey(name)] = values
		}
	}
	return l, nil
}

// loginKey has everything that the server's decision about a login may depend on.
type loginKey struct {
	Credentials
	address              netip.Addr
	certificate, headers string
}

func (l *Login) key() loginKey {
	k := loginKey{Credentials: l.Credentials, address: l.Peer.Addr()}
	if l.TLS != nil && len(l.TLS.PeerCertificates) > 0 {
		k.certificate = string(l.TLS.PeerCertificates[0].Raw)
	}
	if l.Headers != nil {
		k.headers = string(encode(l.Headers))
	}
	return k
}

// preflightAge is the time in seconds for which a browser may remember the answer to a preflight request.
const preflightAge = "600"

// checkOrigin refuses the requests of foreign pages, and lets browsers show the responses to allowed ones.
func (x *exchange) checkOrigin() error {
	origin := x.r.Header.Get("Origin")
	if origin == "" {
		// An image or a link of a foreign page sends cookies but no origin, and could take the messages of a queue group.
		if site := x.r.Header.Get("Sec-Fetch-Site"); site == "cross-site" || site == "same-site" {
			return failf(http.StatusForbidden, "a request from a page of another origin needs the header Origin")
		}
		return nil
	}
	h := x.w.Header()
	h.Set("Vary", "Origin")
	if !slices.Contains(x.settings.AllowedOrigins, strings.ToLower(origin)) {
		return failf(http.StatusForbidden, "origin %.200q is not in allowed_origins of the block http_api", origin)
	}
	h.Set("Access-Control-Allow-Origin", origin)
	h.Set("Access-Control-Allow-Credentials", "true")
	if x.r.Method == http.MethodOptions {
		h.Set("Access-Control-Allow-Methods", "GET, PUT, POST, DELETE")
		h.Set("Access-Control-Allow-Headers", cmp.Or(x.r.Header.Get("Access-Control-Request-Headers"), "Authorization"))
		h.Set("Access-Control-Max-Age", preflightAge)
	}
	return nil
}

// exposeHeaders lets the scripts of an allowed page read the headers of the response. With credentials, "*" would not do that.
func exposeHeaders(h http.Header) {
	if h["Access-Control-Allow-Origin"] == nil {
		return
	}
	var names []string
	for name := range h {
		if !strings.HasPrefix(name, "Access-Control-") {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	h.Set("Access-Control-Expose-Headers", strings.Join(names, ", "))
}

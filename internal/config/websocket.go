package config

import (
	"errors"
	"fmt"
	"maps"
	"net"
	"net/url"
	"slices"
	"strings"
	"time"

	"peregrine/internal/config/grammar"
)

// WebSocket has the options of WebSocket clients.
type WebSocket struct {
	Host                                           string
	Port                                           int // -1 is any free port, 0 is no listener
	Advertise                                      string
	NoTLS                                          bool
	TLS                                            *TLS
	SameOrigin                                     bool
	AllowedOrigins                                 []string
	HandshakeTimeout                               time.Duration
	Compression                                    bool
	Authorization                                  *SimpleAuth
	NoAuthUser                                     string
	JWTCookie, UserCookie, PassCookie, TokenCookie string
	Headers                                        map[string]string
	PingInterval                                   time.Duration
}

// SimpleAuth is an authorization block without users.
type SimpleAuth struct {
	User, Password, Token string
	Timeout               time.Duration
}

// simpleAuth makes the option for a SimpleAuth.
func simpleAuth[T any](at func(T) **SimpleAuth, part Part) entry[T] {
	fixed := func(s Spec) Spec {
		s.Part = part
		return s
	}
	b := &block[*SimpleAuth]{entries: []entry[*SimpleAuth]{
		credential("user", func(a *SimpleAuth) *string { return &a.User },
			fixed(Spec{Aliases: []string{"username"}, Unset: "none", Doc: "User name for all clients."})),
		credential("password", func(a *SimpleAuth) *string { return &a.Password },
			fixed(Spec{Aliases: []string{"pass"}, Unset: "none", Secret: true, Doc: "Password for all clients."})),
		credential("token", func(a *SimpleAuth) *string { return &a.Token },
			fixed(Spec{Unset: "none", Secret: true, Doc: "Token for all clients."})),
		custom("timeout", kindSeconds, func(r *reader, k key, a *SimpleAuth) {
			a.Timeout, _ = r.timeout(k.Value, "error parsing authorization config, 'timeout'")
		}, func(a *SimpleAuth) any { return a.Timeout },
			fixed(Spec{Use: "Timeout", Unset: "that of `authorization`", Range: "0 or more", Doc: "Client authentication timeout."})),
	}}
	return nested("authorization", notBlock, at, b,
		fixed(Spec{Aliases: []string{"authentication"}, Unset: "the top-level `authorization`", Doc: "Authentication for this listener."}))
}

// fixedWS makes the Spec of an option that a reload cannot change.
func fixedWS(s Spec) Spec {
	s.Part = PartWebSocket
	return s
}

var webSocketBlock = block[*WebSocket]{entries: []entry[*WebSocket]{
	address("listen", func(w *WebSocket) *string { return &w.Host }, func(w *WebSocket) *int { return &w.Port },
		fixedWS(Spec{Doc: "Listen address for WebSocket clients."})),
	text("host", func(w *WebSocket) *string { return &w.Host },
		fixedWS(Spec{Aliases: []string{"net"}, Default: "0.0.0.0", Range: "a host name or address", Doc: "Host for WebSocket clients."})),
	integer("port", func(w *WebSocket) *int { return &w.Port },
		fixedWS(Spec{Unset: "none", Range: "-1 (any free port) to 65535", Doc: "Port for WebSocket clients."})),
	text("advertise", func(w *WebSocket) *string { return &w.Advertise },
		fixedWS(Spec{Unset: "the listen address", Range: "host or host:port", Doc: "Address advertised to WebSocket clients."})),
	boolean("no_tls", func(w *WebSocket) *bool { return &w.NoTLS },
		fixedWS(Spec{Doc: "Allow plaintext connections. Otherwise `tls` is required."})),
	tlsBlockAs("tls", &wsTLSBlock, func(w *WebSocket) **TLS { return &w.TLS },
		Spec{Unset: "required without `no_tls`", Reload: Live, Part: PartWebSocket, Doc: "TLS for WebSocket clients."}),
	boolean("same_origin", func(w *WebSocket) *bool { return &w.SameOrigin },
		fixedWS(Spec{Doc: "Accept only web pages from the same host."})),
	texts("allowed_origins", "allowed origins", func(w *WebSocket) *[]string { return &w.AllowedOrigins },
		fixedWS(Spec{Aliases: []string{"allowed_origin", "allow_origins", "allow_origin", "origins", "origin"}, Unset: "all", Range: "http and https URLs", Doc: "Accept only web pages from these origins."})),
	custom("handshake_timeout", kindSeconds, func(r *reader, k key, w *WebSocket) {
		switch k.Kind {
		case grammar.Int:
			w.HandshakeTimeout = seconds(float64(k.Int))
		case grammar.String:
			d, err := time.ParseDuration(k.Str)
			if err != nil {
				r.errorf(k.Value, "%v", err)
				return
			}
			w.HandshakeTimeout = d
		default:
			r.errorf(k.Value, "error parsing handshake timeout: unsupported type %s", k.Kind)
		}
	}, func(w *WebSocket) any { return w.HandshakeTimeout },
		fixedWS(Spec{Use: "HandshakeTimeout", Unset: "1 minute", Range: "seconds must be whole", Doc: "Timeout for the TLS and WebSocket handshakes."})),
	boolean("compression", func(w *WebSocket) *bool { return &w.Compression },
		fixedWS(Spec{Aliases: []string{"compress"}, Doc: "Offer compression."})),
	simpleAuth(func(w *WebSocket) **SimpleAuth { return &w.Authorization }, PartWebSocket),
	text("no_auth_user", func(w *WebSocket) *string { return &w.NoAuthUser },
		fixedWS(Spec{Unset: "the top-level `no_auth_user`", Range: "a user or nkey that exists", Doc: "User for clients without credentials."})),
	text("jwt_cookie", func(w *WebSocket) *string { return &w.JWTCookie },
		fixedWS(Spec{Unset: "none", Range: "a name; needs operators or trusted keys", Doc: "Name of the cookie that holds the user JWT."})),
	text("user_cookie", func(w *WebSocket) *string { return &w.UserCookie },
		fixedWS(Spec{Unset: "none", Range: "a name", Doc: "Name of the cookie that holds the user name."})),
	text("pass_cookie", func(w *WebSocket) *string { return &w.PassCookie },
		fixedWS(Spec{Unset: "none", Range: "a name", Doc: "Name of the cookie that holds the password."})),
	text("token_cookie", func(w *WebSocket) *string { return &w.TokenCookie },
		fixedWS(Spec{Unset: "none", Range: "a name", Doc: "Name of the cookie that holds the token."})),
	custom("headers", "map of strings", func(r *reader, k key, w *WebSocket) {
		if k.Kind != grammar.Map {
			r.errorf(k.Value, "error parsing headers: unsupported type %s", k.Kind)
			return
		}
		w.Headers = make(map[string]string, k.Map.Len())
		for name, v := range k.Map.All() {
			if v.Kind != grammar.String {
				r.errorf(v, "error parsing header key %s: unsupported type %s", name, v.Kind)
				continue
			}
			w.Headers[name] = v.Str
		}
	}, func(w *WebSocket) any { return w.Headers },
		fixedWS(Spec{Use: "Headers", Unset: "none", Range: "headers that the handshake does not use itself", Doc: "Additional headers for the handshake response."})),
	duration("ping_interval", "", func(w *WebSocket) *time.Duration { return &w.PingInterval },
		fixedWS(Spec{Unset: "the top-level `ping_interval`", Doc: "Ping interval."})),
}}

// checkWebSocket checks the options of WebSocket against each other.
func (o *Options) checkWebSocket() error {
	w := o.WebSocket
	if w == nil || w.Port == 0 {
		return nil
	}
	if w.TLS == nil && !w.NoTLS {
		return errors.New("websocket requires TLS configuration")
	}
	for _, origin := range w.AllowedOrigins {
		if err := checkOrigin(origin); err != nil {
			return err
		}
	}
	if err := o.checkNoAuthUser(w.NoAuthUser); err != nil {
		return err
	}
	if a := w.Authorization; a != nil && len(o.AllUsers()) > 0 {
		if a.User != "" {
			return errors.New("websocket authentication username not compatible with presence of users/nkeys")
		}
		if a.Token != "" {
			return errors.New("websocket authentication token not compatible with presence of users/nkeys")
		}
	}
	if w.JWTCookie != "" && len(o.Operators) == 0 && len(o.TrustedKeys) == 0 {
		return fmt.Errorf("trusted operators or trusted keys configuration is required for JWT authentication via cookie %q", w.JWTCookie)
	}
	for _, name := range slices.Sorted(maps.Keys(w.Headers)) {
		lower := strings.ToLower(name)
		if contains([]string{"host", "content-length", "connection", "upgrade", "nats-no-masking"}, lower) {
			return fmt.Errorf("websocket: invalid header %q not allowed", name)
		}
		if strings.HasPrefix(lower, "sec-websocket-") {
			return fmt.Errorf("websocket: invalid header %q, \"Sec-WebSocket-\" prefix not allowed", name)
		}
	}
	return nil
}

func checkOrigin(origin string) error {
	u, err := url.ParseRequestURI(origin)
	switch {
	case err != nil:
		return fmt.Errorf("unable to parse allowed origin: %w", err)
	case u.Scheme != "http" && u.Scheme != "https":
		return fmt.Errorf("unable to parse allowed origin %q: allowed origins must be absolute URLs with http or https scheme", origin)
	case u.Host == "":
		return fmt.Errorf("unable to parse allowed origin %q: host is required", origin)
	case u.Port() != "":
		if _, _, err := net.SplitHostPort(u.Host); err != nil {
			return fmt.Errorf("unable to parse allowed origin: %w", err)
		}
	}
	return nil
}

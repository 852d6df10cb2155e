package server

import (
	"net/http"
	"strings"

	"peregrine/codec/websocket"
)

// request is the part of a WebSocket or HTTP client's request that counts for its login. It does not change.
type request struct {
	jwt, user, pass, token string              // cookies that stand for what a CONNECT leaves out
	headers                map[string][]string // for auth callout services; nil: none
	http                   *httpPipe           // nil unless the session belongs to the HTTP API
	ignored                string              // for the log: why the cookies of a foreign page do not count
}

// readRequest returns nil if nothing in the request counts.
func (o *Options) readRequest(p *websocket.Peer) *request {
	w := o.WebSocket
	if p.Ignored != "" && (w.JWTCookie+w.UserCookie+w.PassCookie+w.TokenCookie != "" || len(o.CalloutHeaders) > 0) {
		return &request{ignored: p.Ignored}
	}
	var r request
	any := false
	for _, c := range p.Cookies {
		var field *string
		switch c.Name {
		case "":
			continue
		case w.JWTCookie:
			field = &r.jwt
		case w.UserCookie:
			field = &r.user
		case w.PassCookie:
			field = &r.pass
		case w.TokenCookie:
			field = &r.token
		default:
			continue
		}
		*field, any = strings.Clone(c.Value), true // the rest of the request must not stay in memory
	}
	for _, name := range o.CalloutHeaders {
		name = http.CanonicalHeaderKey(name)
		for _, value := range p.Header[name] {
			if r.headers == nil {
				r.headers = make(map[string][]string)
				any = true
			}
			r.headers[name] = append(r.headers[name], strings.Clone(value))
		}
	}
	if !any {
		return nil
	}
	return &r
}

// fill gives a CONNECT what it leaves out.
func (r *request) fill(o *connectOptions) {
	if r == nil {
		return
	}
	for _, f := range []struct {
		field  *string
		cookie string
	}{{&o.JWT, r.jwt}, {&o.User, r.user}, {&o.Pass, r.pass}, {&o.Token, r.token}} {
		if *f.field == "" {
			*f.field = f.cookie
		}
	}
}

// shown returns the headers for auth callout services.
func (r *request) shown() map[string][]string {
	if r == nil {
		return nil
	}
	return r.headers
}

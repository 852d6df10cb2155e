package httpapi

import (
	"cmp"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"peregrine/internal/base/rebinding"
)

// This file keeps foreign pages out. A browser sends their requests with the user's cookies, and from inside the user's network.

// listenerKey finds the address of the listener in the context of a request.
type listenerKey struct{}

// checkHost refuses a name that is not the server's. A foreign page can point its own name at the server (DNS rebinding), and is
// then of the same origin.
func (x *exchange) checkHost() error {
	listener, _ := x.r.Context().Value(listenerKey{}).(net.Addr)
	if rebinding.Allows(x.r, listener, x.settings.AllowedHosts) {
		return nil
	}
	return failf(http.StatusForbidden, "host %.200q is not in allowed_hosts of the block http_api", x.r.Host)
}

var errForeignPage = failf(http.StatusForbidden, "a request from a page of another origin needs the header Origin")

// checkSite is checkOrigin for a request without an origin, such as that for an image or a link.
func (x *exchange) checkSite() error {
	site, referrer := x.r.Header.Get("Sec-Fetch-Site"), x.r.Referer()
	if site == "cross-site" || site == "same-site" {
		return errForeignPage
	}
	// Browsers send Sec-Fetch-Site only over TLS and to loopback addresses. Without allowed_hosts, the server does not know
	// its own name, because a proxy may have replaced it.
	if site != "" || referrer == "" || len(x.settings.AllowedHosts) == 0 {
		return nil
	}
	page, err := url.Parse(strings.ToLower(referrer))
	if err != nil || (!strings.EqualFold(page.Host, x.r.Host) && !slices.Contains(x.settings.AllowedOrigins, page.Scheme+"://"+page.Host)) {
		return errForeignPage
	}
	return nil
}

// checkSubscriber refuses a subscription from a page that hides its origin. The page could not read the messages, but it
// would take them from a queue group.
func (x *exchange) checkSubscriber() error {
	h := x.r.Header
	if h.Get("Origin") != "" || h.Get("Sec-Fetch-Site") != "" {
		return nil
	}
	accept := h.Get("Accept")
	for _, embedded := range []string{"image/", "audio/", "video/", "text/css"} {
		if strings.HasPrefix(accept, embedded) && !strings.Contains(accept, "text/event-stream") {
			return errForeignPage
		}
	}
	// A page can leave the referrer out, but without an origin it can neither change User-Agent nor send a token.
	if len(x.settings.AllowedHosts) > 0 && x.query.Has("queue") && x.r.Referer() == "" && strings.HasPrefix(x.r.UserAgent(), "Mozilla/") &&
		!strings.HasPrefix(strings.ToLower(h.Get("Authorization")), "bearer ") {
		return failf(http.StatusForbidden, "a browser that joins a queue group must send Origin, Referer or a bearer token")
	}
	return nil
}

// preflightAge is the time in seconds for which a browser may remember the answer to a preflight request.
const preflightAge = "600"

// checkOrigin refuses the requests of foreign pages, and lets browsers show the responses to allowed ones.
func (x *exchange) checkOrigin() error {
	origin := x.r.Header.Get("Origin")
	if origin == "" {
		return x.checkSite()
	}
	h := x.w.Header()
	h.Set("Vary", "Origin")
	if !slices.Contains(x.settings.AllowedOrigins, strings.ToLower(origin)) {
		return failf(http.StatusForbidden, "origin %.200q is not in allowed_origins of the block http_api", origin)
	}
	h.Set("Access-Control-Allow-Origin", origin)
	h.Set("Access-Control-Allow-Credentials", "true")
	if x.r.Method == http.MethodOptions {
		h.Set("Access-Control-Allow-Methods", "GET, HEAD, PUT, POST, DELETE")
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

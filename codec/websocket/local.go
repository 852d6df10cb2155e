package websocket

import (
	"net/http"
	"net/netip"
	"net/url"
	"strings"

	"peregrine/internal/base/rebinding"
)

// intrudes reports whether a page of another site, which is not listed, uses a browser to reach a server on the browser's own machine.
// from is the other end of the connection, and forwarded is the client that a proxy names. A page cannot add headers to this request.
func (t *Terms) intrudes(r *http.Request, from, forwarded netip.Addr) bool {
	text := originOf(r)
	if text == "" || len(t.Origins) > 0 {
		return false
	}
	target := (&url.URL{Host: r.Host}).Hostname()
	local := from.IsLoopback() || isLoopback(target) // the port of a container or a tunnel hides the address
	if rebinding.IsProxied(r.Header) {
		local = forwarded.IsLoopback()
	}
	if !local {
		return false
	}
	page, err := url.Parse(text)
	switch {
	case err != nil || page.Scheme == "": // any site can send "null" from a sandboxed frame
		return true
	case page.Scheme != "http" && page.Scheme != "https": // an installed application or a browser extension
		return false
	case strings.EqualFold(page.Hostname(), target):
		// A site can point its own name at this machine, but no listener or proxy here has a certificate for that name.
		secure := t.Secure || page.Scheme == "https" // such a page cannot connect without TLS
		return !secure && !rebinding.IsLocal(r) && !rebinding.IsProxied(r.Header)
	}
	return !isLoopback(page.Hostname())
}

// isLoopback reports whether a browser takes a host for its own machine.
func isLoopback(host string) bool {
	if address, err := netip.ParseAddr(host); err == nil {
		return address.IsLoopback() || address.IsUnspecified()
	}
	host = strings.TrimSuffix(strings.ToLower(host), ".")
	return host == "localhost" || strings.HasSuffix(host, ".localhost")
}

package rebinding

import (
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"strconv"
	"strings"
)

// Allows reports whether a server answers a request with its Host. listener is the address that the server listens on.
// named has the only accepted hosts, in small letters, with a port or without. If it is empty, only requests that could be the
// result of rebinding are refused.
func Allows(r *http.Request, listener net.Addr, named []string) bool {
	host := url.URL{Host: strings.ToLower(r.Host)}
	name := strings.TrimSuffix(host.Hostname(), ".")
	ports := []string{host.Port()}
	if host.Port() == "" {
		ports = []string{"80", "443"} // a proxy may have ended TLS
	}
	if len(named) > 0 {
		return slices.ContainsFunc(named, func(entry string) bool {
			allowed := url.URL{Host: entry}
			return allowed.Hostname() == name && (allowed.Port() == "" || slices.Contains(ports, allowed.Port()))
		})
	}
	if r.TLS != nil || isLocal(name) { // with TLS, the browser has compared the name with the certificate
		return true
	}
	own, _ := r.Context().Value(http.LocalAddrContextKey).(*net.TCPAddr)
	if own == nil || !own.IP.IsLoopback() {
		return true
	}
	// A listener on all addresses also gets loopback connections from scrapers and sidecars, which use the machine's name.
	if bound, _ := listener.(*net.TCPAddr); (bound == nil || !bound.IP.IsLoopback()) && r.Header["Accept-Language"] == nil {
		return true
	}
	// A page can forge a proxy's headers, but its browser names the port that it connects to.
	return IsProxied(r.Header) && !slices.Contains(ports, strconv.Itoa(own.Port))
}

// IsLocal reports whether the Host of a request is an address, or a name that no site can own.
func IsLocal(r *http.Request) bool {
	host := url.URL{Host: strings.ToLower(r.Host)}
	return isLocal(strings.TrimSuffix(host.Hostname(), "."))
}

// isLocal reports whether no site can own a name.
func isLocal(name string) bool {
	_, err := netip.ParseAddr(name)
	return err == nil || !strings.Contains(name, ".") || strings.HasSuffix(name, ".localhost")
}

// IsProxied reports whether a request has a header that proxies add.
func IsProxied(h http.Header) bool {
	return h["X-Forwarded-For"] != nil || h["X-Forwarded-Host"] != nil || h["X-Real-Ip"] != nil || h["Forwarded"] != nil || h["Via"] != nil
}

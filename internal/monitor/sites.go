package monitor

import (
	"fmt"
	"net"
	"net/http"
	"slices"
	"strings"

	"peregrine/internal/base/rebinding"
)

// forNamedSites lets the pages of a site read the answers of next only if the options name that site. listener is nil if another
// HTTP server listens; that server then decides about hosts, unless the options name some.
func (o *Options) forNamedSites(listener net.Addr, next http.Handler) http.Handler {
	hosts, origins := o.AllowedHosts, o.AllowedOrigins
	checksHost := listener != nil || len(hosts) > 0
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if checksHost && !rebinding.IsLocal(r) && !rebinding.Allows(r, listener, hosts) { // health checks use addresses
			http.Error(w, fmt.Sprintf("host %.200q is not in monitor_hosts of the block peregrine", r.Host), http.StatusForbidden)
			return
		}
		if len(origins) > 0 {
			w.Header().Add("Vary", "Origin")
		}
		if origin := r.Header.Get("Origin"); slices.Contains(origins, strings.ToLower(origin)) {
			w.Header().Set("Access-Control-Allow-Origin", origin)
		}
		next.ServeHTTP(w, r)
	})
}

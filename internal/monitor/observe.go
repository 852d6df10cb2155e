package monitor

import (
	"cmp"
	"net"
	"net/http"
	"net/url"
	"path"
	"strconv"
	"strings"
	"sync"

	"peregrine/internal/monitor/internal/dashboard"
	"peregrine/internal/monitor/internal/metrics"
)

// metricsLimitDefault stands for an Options.MetricsLimit of 0.
const metricsLimitDefault = 200

// withObservers adds /metrics and /dashboard/ to the pages, unless the options turn them off.
// Neither of them is made before its first request.
func (m *Monitor) withObservers(pages http.Handler) http.Handler {
	o := m.options
	metricsPath := path.Join(m.basePath(), "metrics")
	dashboardPath := m.dashboardPath()
	metricsPage := sync.OnceValue(func() http.Handler {
		return metrics.Handler(m.sampler, m.board, metrics.Options{Limit: cmp.Or(max(o.MetricsLimit, 0), metricsLimitDefault),
			Prefix: o.MetricsPrefix, Connections: o.MetricsConnections})
	})
	dashboardPages := sync.OnceValue(func() http.Handler { return http.StripPrefix(dashboardPath, dashboard.Handler(m.sampler, m.board)) })
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch p := r.URL.Path; {
		case !o.NoMetrics && p == metricsPath:
			metricsPage().ServeHTTP(w, r)
		case !o.NoDashboard && p+"/" == dashboardPath:
			w.Header().Set("Location", "dashboard/") // relative, because a proxy may have removed a part of the path
			w.WriteHeader(http.StatusTemporaryRedirect)
		case !o.NoDashboard && strings.HasPrefix(p, dashboardPath) && p == cleanPath(p):
			dashboardPages().ServeHTTP(w, r)
		default:
			pages.ServeHTTP(w, r)
		}
	})
}

func (m *Monitor) dashboardPath() string { return path.Join(m.basePath(), "dashboard") + "/" }

func (m *Monitor) dashboardURL(scheme, host string, port int) string {
	return (&url.URL{Scheme: scheme, Host: net.JoinHostPort(host, strconv.Itoa(port)), Path: m.dashboardPath()}).String()
}

// localHost returns the host at which a browser on this machine reaches a listener.
func localHost(host string) string {
	if host == "" || net.ParseIP(host).IsUnspecified() {
		return "localhost"
	}
	return host
}

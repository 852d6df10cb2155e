package monitor

import (
	"fmt"
	"html"
	"io"
	"net/http"
	"net/url"
	"path"
	"runtime/pprof"
	"strings"
)

// rootHead begins the index page for browsers. Its values are the server's name and its two versions.
const rootHead = `<!DOCTYPE html>
<html lang="en">
<head>
<meta charset="utf-8">
<meta name="viewport" content="width=device-width, initial-scale=1">
<title>%[1]s</title>
<style>
body { font-family: system-ui, sans-serif; margin: 2rem; color: #223; }
a { display: block; padding: .2rem 0; color: #1a5fb4; text-decoration: none; }
a:hover { text-decoration: underline; }
small { color: #667; }
</style>
</head>
<body>
<h1>%[1]s</h1>
<p><small>Peregrine %[2]s, speaking NATS %[3]s</small></p>
`

func (m *Monitor) serveRoot(w http.ResponseWriter, _ *http.Request) error {
	var page strings.Builder
	id, prefix := m.source.Identity(), ""
	if base := m.basePath(); base != "/" {
		prefix = html.EscapeString(url.PathEscape(path.Base(base))) + "/"
	}
	link := func(target, text string) { fmt.Fprintf(&page, "<a href=\"./%s%s\">%s</a>\n", prefix, target, text) }
	fmt.Fprintf(&page, rootHead, html.EscapeString(id.Name), html.EscapeString(id.OwnVersion), html.EscapeString(id.Version))
	if !m.options.NoDashboard {
		link("dashboard/", "Dashboard")
	}
	if !m.options.NoMetrics {
		link("metrics", "Metrics for Prometheus")
	}
	link("varz", "General")
	link("connz", "Connections")
	link("connz?state=closed", "Closed connections")
	link("accountz", "Accounts")
	link("accstatz", "Account statistics")
	link("subsz", "Subscriptions")
	link("routez", "Routes")
	link("leafz", "Leaf nodes")
	link("gatewayz", "Gateways")
	link("jsz", "JetStream")
	link("raftz", "Raft groups")
	link("healthz", "Health probe")
	link("statusz", "Status of the cluster")
	link("stacksz", "Goroutines")
	link("debug/vars", "Variables of the program")
	w.Header().Set("Content-Type", "text/html; charset=utf-8")
	_, _ = io.WriteString(w, page.String()+"</body>\n</html>\n") // fails only if the client has disconnected
	return nil
}

// serveStacksz writes the stacks of all goroutines as text. The content type is
// the one that nats-server gives all its endpoints.
func (m *Monitor) serveStacksz(w http.ResponseWriter, _ *http.Request) error {
	setJSONHeaders(w)
	_ = pprof.Lookup("goroutine").WriteTo(w, 2) // fails only if the client has disconnected
	return nil
}

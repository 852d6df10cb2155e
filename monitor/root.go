package monitor

import (
	"html/template"
	"net/http"
	"path"
	"runtime/pprof"
)

// rootPage is the index page for browsers.
var rootPage = template.Must(template.New("root").Parse(`<!DOCTYPE html>
<html lang="en">
<head>
<meta charset="utf-8">
<meta name="viewport" content="width=device-width, initial-scale=1">
<title>{{.Name}}</title>
<style>
body { font-family: system-ui, sans-serif; margin: 2rem; color: #223; }
a { display: block; padding: .2rem 0; color: #1a5fb4; text-decoration: none; }
a:hover { text-decoration: underline; }
small { color: #667; }
</style>
</head>
<body>
<h1>{{.Name}}</h1>
<p><small>Peregrine {{.OwnVersion}}, speaking NATS {{.Version}}</small></p>
{{if not .Options.NoDashboard}}<a href="./{{.Base}}dashboard/">Dashboard</a>
{{end}}{{if not .Options.NoMetrics}}<a href="./{{.Base}}metrics">Metrics for Prometheus</a>
{{end}}<a href="./{{.Base}}varz">General</a>
<a href="./{{.Base}}connz">Connections</a>
<a href="./{{.Base}}connz?state=closed">Closed connections</a>
<a href="./{{.Base}}accountz">Accounts</a>
<a href="./{{.Base}}accstatz">Account statistics</a>
<a href="./{{.Base}}subsz">Subscriptions</a>
<a href="./{{.Base}}routez">Routes</a>
<a href="./{{.Base}}leafz">Leaf nodes</a>
<a href="./{{.Base}}gatewayz">Gateways</a>
<a href="./{{.Base}}jsz">JetStream</a>
<a href="./{{.Base}}raftz">Raft groups</a>
<a href="./{{.Base}}healthz">Health probe</a>
<a href="./{{.Base}}stacksz">Goroutines</a>
<a href="./{{.Base}}debug/vars">Variables of the program</a>
</body>
</html>
`))

func (m *Monitor) serveRoot(w http.ResponseWriter, _ *http.Request) error {
	w.Header().Set("Content-Type", "text/html; charset=utf-8")
	page := struct {
		Identity
		Options Options
		Base    string // prefix of the links on this page: "" or "…/"
	}{m.source.Identity(), m.options, ""}
	if base := m.basePath(); base != "/" {
		page.Base = path.Base(base) + "/"
	}
	_ = rootPage.Execute(w, page) // fails only if the client has disconnected
	return nil
}

// serveStacksz writes the stacks of all goroutines as text. The content type is
// the one that nats-server gives all its endpoints.
func (m *Monitor) serveStacksz(w http.ResponseWriter, _ *http.Request) error {
	setJSONHeaders(w)
	_ = pprof.Lookup("goroutine").WriteTo(w, 2) // fails only if the client has disconnected
	return nil
}

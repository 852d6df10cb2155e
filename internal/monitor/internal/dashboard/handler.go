package dashboard

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"embed"
	"encoding/hex"
	"encoding/json"
	"net/http"
	"path"
	"strings"
	"time"

	"peregrine/internal/monitor/internal/findings"
	"peregrine/internal/monitor/internal/gzipped"
	"peregrine/internal/monitor/internal/sample"
)

//go:embed web
var web embed.FS

const policy = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; " +
	"base-uri 'none'; form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'; trusted-types 'none'"

// contentTypes does not depend on the tables of the operating system, as package mime does.
var contentTypes = map[string]string{
	".html": "text/html; charset=utf-8", ".css": "text/css; charset=utf-8", ".js": "text/javascript; charset=utf-8", ".svg": "image/svg+xml",
}

// surveyAge is the age of a survey that the dashboard accepts. Tables are refreshed every two seconds.
const surveyAge = 1500 * time.Millisecond

// handler serves the dashboard.
type handler struct {
	sampler *sample.Sampler
	board   *findings.Board
	api     http.Handler
}

// Handler returns the dashboard. The paths of its requests are relative to the dashboard's
// address: "" is the page.
func Handler(s *sample.Sampler, b *findings.Board) http.Handler {
	h := &handler{sampler: s, board: b}
	h.api = gzipped.Handler(http.HandlerFunc(h.serveAPI))
	return h
}

func (h *handler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	header := w.Header()
	header.Set("Content-Security-Policy", policy)
	header.Set("X-Content-Type-Options", "nosniff")
	header.Set("Referrer-Policy", "no-referrer")
	switch {
	case r.Method != http.MethodGet && r.Method != http.MethodHead:
		header.Set("Allow", "GET, HEAD")
		http.Error(w, "The dashboard only reads.", http.StatusMethodNotAllowed)
	case strings.HasPrefix(r.URL.Path, "api/"):
		header.Set("Cache-Control", "no-store")
		h.api.ServeHTTP(w, r)
	default:
		serveFile(w, r)
	}
}

// serveFile lets a browser keep a file, but makes it ask whether a new version has changed the file.
func serveFile(w http.ResponseWriter, r *http.Request) {
	name := cmp.Or(r.URL.Path, "index.html")
	content, err := web.ReadFile("web/" + name)
	if err != nil {
		http.NotFound(w, r)
		return
	}
	sum := sha256.Sum256(content)
	w.Header().Set("Content-Type", contentTypes[path.Ext(name)])
	w.Header().Set("Cache-Control", "no-cache")
	w.Header().Set("ETag", `"`+hex.EncodeToString(sum[:12])+`"`)
	http.ServeContent(w, r, name, time.Time{}, bytes.NewReader(content))
}

func (h *handler) serveAPI(w http.ResponseWriter, r *http.Request) {
	var body any
	var err error
	name, isTable := strings.CutPrefix(r.URL.Path, "api/table/")
	switch t := tables[name]; {
	case r.URL.Path == "api/status":
		body = h.status(r.Context())
	case r.URL.Path == "api/latency":
		body = h.latency()
	case r.URL.Path == "api/table/affected":
		body, err = h.affected(r.Context(), r.URL.Query())
	case r.URL.Path == "api/table/pending":
		body, err = h.pending(r.Context(), r.URL.Query())
	case isTable && t != nil:
		body, err = t.answer(r.Context(), h.sampler, r.URL.Query())
	default:
		http.NotFound(w, r)
		return
	}
	if err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	w.Header().Set("Content-Type", "application/json")
	_ = json.NewEncoder(w).Encode(body) // fails only if the client has disconnected
}

package monitor

import (
	"bufio"
	"encoding/json"
	"encoding/json/jsontext"
	jsonv2 "encoding/json/v2"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"path"
	"strings"
	"sync"
)

// request holds the options of an endpoint. They come from the query string of a page, or
// from the JSON of a request in the system account.
type request interface {
	// read takes the options from the query string of a page.
	read(p *params)
	// answer makes the body. The text of an error is sent to the client.
	answer(m *Monitor) (any, error)
}

// restricted is a request that can be limited to one account.
type restricted interface {
	request
	// restrict limits the request to one account, whatever its options say.
	restrict(account string)
}

// endpoint is one question with its answer. The HTTP page and the service in the system
// account share the same request.
type endpoint struct {
	path    string // path of the page; "": no page
	counted string // its name in http_req_stats; "": not counted
	// service is the last token of the subject for requests in the system
	// account; "": no service. With ofAccount, the subject names an account,
	// otherwise a server.
	service   string
	ofAccount bool
	request   func() request
	// serve writes a page that is not indented JSON. It returns an error only
	// if the parameters are invalid, and then it has written nothing.
	serve func(m *Monitor, w http.ResponseWriter, r *http.Request) error
}

var endpoints = []endpoint{
	{path: "/varz", counted: "/varz", service: "VARZ", request: of[varzRequest]},
	{path: "/connz", counted: "/connz", service: "CONNZ", request: of[connzRequest]},
	{path: "/subsz", counted: "/subsz", service: "SUBSZ", request: of[subszRequest]},
	{path: "/subscriptionsz", counted: "/subsz", request: of[subszRequest]},
	{path: "/accountz", counted: "/accountz", service: "ACCOUNTZ", request: of[accountzRequest]},
	{path: "/accstatz", counted: "/accstatz", request: of[accstatzRequest]},
	{path: "/healthz", counted: "/healthz", service: "HEALTHZ", request: of[healthzRequest], serve: (*Monitor).serveHealthz},
	{path: "/routez", counted: "/routez", service: "ROUTEZ", request: of[routezRequest]},
	{path: "/gatewayz", counted: "/gatewayz", service: "GATEWAYZ", request: of[gatewayzRequest]},
	{path: "/leafz", counted: "/leafz", service: "LEAFZ", request: of[leafzRequest]},
	{path: "/jsz", counted: "/jsz", service: "JSZ", request: of[jszRequest]},
	{path: "/ipqueuesz", service: "IPQUEUESZ", request: of[ipqueueszRequest]},
	{path: "/raftz", service: "RAFTZ", request: of[raftzRequest], serve: (*Monitor).serveRaftz},
	{path: "/statusz", request: of[statuszRequest]},
	{path: "/stacksz", serve: (*Monitor).serveStacksz},
	{path: "/debug/vars", serve: (*Monitor).serveVariables},

	{service: "STATSZ", request: of[statszRequest]},
	{service: "EXPVARZ", request: of[expvarzRequest]},
	{service: "PROFILEZ", request: of[profilezRequest]},

	{service: "CONNZ", ofAccount: true, request: of[connzRequest]},
	{service: "SUBSZ", ofAccount: true, request: of[subszRequest]},
	{service: "LEAFZ", ofAccount: true, request: of[leafzRequest]},
	{service: "STATZ", ofAccount: true, request: of[accstatzRequest]},
	{service: "INFO", ofAccount: true, request: of[accountInfoRequest]},
	{service: "JSZ", ofAccount: true, request: of[accountJszRequest]},
}

// of returns a function that makes requests of type P without options.
func of[T any, P interface {
	*T
	request
}]() request {
	return P(new(T))
}

// handler selects the endpoint by exact path. A path with empty or dotted parts is
// redirected to its short form, because scrapers append "/varz" to URLs that end
// in a slash.
func (m *Monitor) handler() http.Handler {
	base := m.basePath()
	byPath := map[string]endpoint{base: {counted: "/", serve: (*Monitor).serveRoot}}
	for _, e := range endpoints {
		if e.path != "" {
			byPath[path.Join(base, e.path)] = e
		}
	}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		e, ok := byPath[r.URL.Path]
		if short := cleanPath(r.URL.Path); !ok && short != r.URL.Path {
			http.Redirect(w, r, (&url.URL{Path: short, RawQuery: r.URL.RawQuery}).String(), http.StatusTemporaryRedirect)
			return
		}
		if !ok {
			http.NotFound(w, r)
			return
		}
		if e.counted != "" {
			m.mu.Lock()
			m.requests[e.counted]++
			m.mu.Unlock()
		}
		serve := e.serve
		if serve == nil {
			serve = e.serveJSON
		}
		if err := serve(m, w, r); err != nil {
			w.Header().Set("Content-Type", "text/plain; charset=utf-8")
			w.WriteHeader(http.StatusBadRequest)
			fmt.Fprint(w, err)
		}
	})
}

// cleanPath returns the short form of a path. It keeps a slash at the end.
func cleanPath(p string) string {
	short := path.Clean("/" + p)
	if strings.HasSuffix(p, "/") && short != "/" {
		short += "/"
	}
	return short
}

// basePath returns the beginning of all paths. It has no slash at the end, unless
// it is only a slash.
func (m *Monitor) basePath() string { return path.Clean("/" + m.options.BasePath) }

func (e *endpoint) serveJSON(m *Monitor, w http.ResponseWriter, r *http.Request) error {
	q, err := query(e.request(), r)
	if err != nil {
		return err
	}
	body, err := q.answer(m)
	if err != nil {
		return err
	}
	setJSONHeaders(w)
	out := pageBuffers.Get().(*bufio.Writer)
	defer pageBuffers.Put(out)
	out.Reset(w)
	defer out.Reset(nil)
	if jsonv2.MarshalWrite(out, body, pageFormat) != nil {
		panic(http.ErrAbortHandler) // the client must not take a part for the whole page
	}
	_ = out.Flush() // fails only if the client has disconnected
	return nil
}

// A page is indented while it is encoded, and goes out in pieces. So no copy of a large page is in memory.
var (
	pageFormat  = jsonv2.JoinOptions(json.DefaultOptionsV1(), jsontext.WithIndent("  "))
	pageBuffers = sync.Pool{New: func() any { return bufio.NewWriterSize(nil, 64<<10) }}
)

// query fills q with the parameters of r.
func query[Q request](q Q, r *http.Request) (Q, error) {
	p := params{values: r.URL.Query(), gone: r.Context().Done()}
	q.read(&p)
	return q, p.err
}

func setJSONHeaders(w http.ResponseWriter) { w.Header().Set("Content-Type", "application/json") }

// requestCounts returns a copy of http_req_stats.
func (m *Monitor) requestCounts() map[string]uint64 {
	m.mu.Lock()
	defer m.mu.Unlock()
	counts := make(map[string]uint64, len(m.requests))
	maps.Copy(counts, m.requests)
	return counts
}

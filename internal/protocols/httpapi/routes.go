package httpapi

import (
	_ "embed"
	"net/http"
	"net/url"
	"slices"
	"strings"
)

// route is one method on one path.
type route struct {
	method string
	// The path is prefix, a name, and suffix. The name may be empty or contain slashes; serve checks it.
	prefix, suffix string
	parameters     []string // of the query
	serve          func(x *exchange, name string) error
}

const (
	subjectsPath = "/v1/nats/subjects/"
	keyPath      = "/v1/kv/"
	bucketsPath  = "/v1/kvm/buckets/"
	inboxPrefix  = "inbox_prefix"

	lastEventID     = "lastEventId"
	lastEventHeader = "Last-Event-ID"
)

var routes = []route{
	{http.MethodPut, subjectsPath, "", []string{"reply"}, (*exchange).publish},
	{http.MethodPost, subjectsPath, "", []string{"timeout", "wait", "reply", inboxPrefix}, (*exchange).post},
	{http.MethodGet, subjectsPath, "", []string{"queue", "format", lastEventID}, (*exchange).subscribe},
	{http.MethodGet, "/v1/streams/", "/messages", []string{"filter", "from", "format", lastEventID, inboxPrefix}, (*exchange).followStream},
	{http.MethodGet, keyPath, "", []string{inboxPrefix}, (*exchange).getKey},
	{http.MethodPut, keyPath, "", []string{inboxPrefix}, (*exchange).putKey},
	{http.MethodDelete, keyPath, "", []string{inboxPrefix}, (*exchange).deleteKey},
	{http.MethodGet, bucketsPath, "/keys", []string{"filter", inboxPrefix}, (*exchange).listKeys},
	{http.MethodGet, bucketsPath, "/watch", []string{"filter", "format", lastEventID, inboxPrefix}, (*exchange).watchKeys},
	{http.MethodGet, "/v1/openapi.json", "", nil, (*exchange).describe},
	{http.MethodGet, "/v1/health", "", nil, (*exchange).health},
}

// ServeHTTP implements http.Handler.
func (a *API) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	x := &exchange{api: a, w: w, r: r, settings: a.host.Settings()}
	stop := x.outlastInput()
	defer stop()
	defer x.release()
	if err := x.serve(); err != nil {
		x.fail(err)
	}
}

func (x *exchange) serve() error {
	if err := x.reserveState(); err != nil {
		return err
	}
	if err := x.checkHost(); err != nil {
		return err
	}
	if err := x.checkOrigin(); err != nil {
		return err
	}
	if x.r.Method == http.MethodOptions {
		x.status(http.StatusNoContent)
		return nil
	}
	r, name, err := x.findRoute()
	if err != nil {
		return err
	}
	if x.r.URL.RawQuery != "" {
		if x.query, err = parseQuery(x.r.URL.RawQuery, r.parameters); err != nil {
			return err
		}
	}
	return r.serve(x, name)
}

var errNoRoute = failf(http.StatusNotFound, "no such path; /v1/openapi.json lists them")

// findRoute returns the route of the request, and the decoded name in its path. It never cleans a path, so a proxy that has
// checked the path has seen the same one.
func (x *exchange) findRoute() (*route, string, error) {
	path := x.r.URL.EscapedPath()
	if strings.Contains(path, "%2e") || strings.Contains(path, "%2E") {
		return nil, "", failf(http.StatusBadRequest, "a dot in a path must not be encoded")
	}
	var allowed []string
	for i := range routes {
		r := &routes[i]
		name, begins := strings.CutPrefix(path, r.prefix)
		name, ends := strings.CutSuffix(name, r.suffix)
		if !begins || !ends {
			continue
		}
		if r.method != x.r.Method && (r.method != http.MethodGet || x.r.Method != http.MethodHead) {
			allowed = append(allowed, r.method)
			if r.method == http.MethodGet {
				allowed = append(allowed, http.MethodHead)
			}
			continue
		}
		if bucket, _, _ := strings.Cut(name, "/"); r.prefix == keyPath && strings.Contains(bucket, "%") {
			return nil, "", checkBucket(bucket) // an encoded slash must not end the name of the bucket
		}
		name, err := url.PathUnescape(name)
		return r, name, err
	}
	if allowed == nil {
		return nil, "", errNoRoute
	}
	x.w.Header().Set("Allow", strings.Join(allowed, ", "))
	return nil, "", failf(http.StatusMethodNotAllowed, "this path takes %s", strings.Join(allowed, ", "))
}

// secretParameters are names under which other services take credentials.
var secretParameters = []string{"access_token", "token", "auth_token", "jwt", "user", "pass", "password"}

// parseQuery accepts each of the known parameters once. Its errors contain no values.
func parseQuery(raw string, known []string) (url.Values, error) {
	query, err := url.ParseQuery(raw)
	if err != nil {
		return nil, failf(http.StatusBadRequest, "the query is not encoded correctly")
	}
	if slices.ContainsFunc(secretParameters, query.Has) {
		return nil, failf(http.StatusUnauthorized, "credentials in a URL are not accepted: use the header Authorization")
	}
	for name, values := range query {
		if !slices.Contains(known, name) {
			return nil, failf(http.StatusBadRequest, "unknown parameter %.20q: this request takes %q", name, known)
		}
		if len(values) > 1 {
			return nil, failf(http.StatusBadRequest, "parameter %s is given twice", name)
		}
	}
	return query, nil
}

//go:embed openapi.json
var openAPI []byte

func (x *exchange) describe(rest string) error {
	if rest != "" {
		return errNoRoute
	}
	x.respond(http.StatusOK, typeJSON, openAPI)
	return nil
}

// health tells a load balancer whether this server takes requests.
func (x *exchange) health(rest string) error {
	switch a := x.api; {
	case rest != "":
		return errNoRoute
	case a.leaving.Load():
		return errLeaving
	case a.healthy != nil && !a.healthy():
		return errUnhealthy
	}
	x.respond(http.StatusOK, typeJSON, []byte(`{"status":"ok"}`+"\n"))
	return nil
}

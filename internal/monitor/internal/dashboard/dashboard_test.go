package dashboard

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"

	"peregrine/internal/monitor/internal/sample"
	"peregrine/internal/seams/survey"
)

// source is a server whose figures a test sets.
type source struct {
	sample.Source
	conns []survey.Conn
}

func (s *source) Conns(bool) []survey.Conn { return append([]survey.Conn{}, s.conns...) }

// request returns the answer to a method and a path with its query.
func request(h http.Handler, method, target string, header ...string) *httptest.ResponseRecorder {
	w, r := httptest.NewRecorder(), httptest.NewRequest(method, "/"+target, nil)
	if len(header) > 0 {
		r.Header.Set(header[0], header[1])
	}
	http.StripPrefix("/", h).ServeHTTP(w, r)
	return w
}

func tenThousand() http.Handler {
	s := new(source)
	for i := range 10_000 {
		s.conns = append(s.conns, survey.Conn{ID: uint64(i + 1), Name: fmt.Sprint("App-", i%100), User: fmt.Sprint("u", i%3),
			Pending: int64(i % 1000)})
	}
	return Handler(sample.New(s), nil)
}

func TestTables(t *testing.T) {
	h := tenThousand()
	for query, want := range map[string]string{
		"limit=2":                           "10000 10000 0 [1 2]",
		"limit=2&sort=-pending":             "10000 10000 0 [1000 2000]",
		"limit=2&sort=-name&offset=100":     "10000 10000 100 [99 199]",
		"limit=2&q=aPP-99+U1":               "10000 33 0 [200 500]",
		"limit=2&is.name=App-1":             "10000 100 0 [2 102]",
		"limit=3&is.name=App-1&offset=5000": "10000 100 99 [9902]",
		"q=nobody&offset=50":                "10000 0 0 []",
		"limit=501":                         "limit must be",
		"offset=-1":                         "offset must be",
		"sort=password":                     "the table has no column",
		"is.pending=1":                      "10000 10 0 [2 1002 2002 ",
		"is.pending=none":                   "10000 0 0 []",
		"is.password=1":                     "the table has no column",
		"q=a+b+c+d+e+f+g+h+i":               "a filter may have",
	} {
		w, p := request(h, "GET", "api/table/connections?"+query), new(page)
		got := w.Body.String()
		if json.Unmarshal(w.Body.Bytes(), p) == nil {
			ids := []any{}
			for _, row := range p.Rows {
				ids = append(ids, row["cid"])
			}
			got = fmt.Sprint(p.Total, p.Matched, p.Offset, ids)
		} else if w.Code != http.StatusBadRequest {
			t.Errorf("%s: status %d", query, w.Code)
		}
		if !strings.HasPrefix(got, want) {
			t.Errorf("%s: got %s, want %s", query, got, want)
		}
	}
}

func FuzzTable(f *testing.F) {
	h := Handler(sample.New(&source{conns: []survey.Conn{{ID: 1, Name: "a\xff"}, {ID: 2}}}), nil)
	f.Add("q=a&sort=-name&offset=9223372036854775807&limit=500&is.user=")
	f.Fuzz(func(t *testing.T, query string) {
		w := httptest.NewRecorder()
		h.ServeHTTP(w, &http.Request{Method: "GET", URL: &url.URL{Path: "api/table/connections", RawQuery: query}})
		if w.Code != http.StatusBadRequest && !json.Valid(w.Body.Bytes()) {
			t.Errorf("status %d: %s", w.Code, w.Body)
		}
	})
}

func BenchmarkTable(b *testing.B) {
	h := tenThousand()
	for _, query := range []string{"sort=-pending", "sort=name", "q=app-7"} {
		b.Run("rows=1e4/"+query, func(b *testing.B) {
			for b.Loop() {
				request(h, "GET", "api/table/connections?"+query)
			}
		})
	}
}

func TestFiles(t *testing.T) {
	h := Handler(sample.New(new(source)), nil)
	for target, want := range map[string]string{
		"GET ": "200 text/html", "GET pages/loops.js": "200 text/javascript", "HEAD style.css": "200 text/css",
		"GET icon.svg": "200 image/svg+xml",
		"GET pages":    "404", "GET ../handler.go": "404", "GET api/table/secrets": "404", "POST api/status": "405", "DELETE ": "405",
	} {
		method, path, _ := strings.Cut(target, " ")
		w := request(h, method, path)
		if got := fmt.Sprint(w.Code, " ", w.Header().Get("Content-Type")); !strings.HasPrefix(got, want) {
			t.Errorf("%s: got %s, want %s", target, got, want)
		}
		if w.Header().Get("Content-Security-Policy") != policy || w.Header().Get("Access-Control-Allow-Origin") != "" {
			t.Errorf("%s: %v", target, w.Header())
		}
	}
	if w := request(h, "GET", "main.js", "If-None-Match",
		request(h, "GET", "main.js").Header().Get("ETag")); w.Code != http.StatusNotModified {
		t.Errorf("an unchanged file has status %d", w.Code)
	}
}

package dashboard

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nats-io/nkeys"

	"peregrine/internal/monitor/internal/sample"
	"peregrine/internal/seams/survey"
)

// source is a server whose figures a test sets.
type source struct {
	sample.Source
	server survey.Server
	conns  []survey.Conn
	js     survey.JetStream
	hang   chan struct{} // JetStream waits for it, unless it is nil
}

func (s *source) Server() *survey.Server {
	server := s.server
	server.Now = time.Now()
	return &server
}

func (s *source) Conns(bool) []survey.Conn { return append([]survey.Conn{}, s.conns...) }

func (s *source) JetStream() *survey.JetStream {
	if s.hang != nil {
		<-s.hang
	}
	return new(s.js)
}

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
	return Handler(sample.New(s))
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
		"is.pending=1":                      "the table has no text column",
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
	h := Handler(sample.New(&source{conns: []survey.Conn{{ID: 1, Name: "a\xff"}, {ID: 2}}}))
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
	h := Handler(sample.New(new(source)))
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

func route(name string) survey.Link { return survey.Link{Kind: survey.Route, Remote: name} }

func serverID(t *testing.T) string {
	pair, _ := nkeys.CreateServer(nkeys.AlgEd25519)
	id, err := pair.PublicKey()
	if err != nil {
		t.Fatal(err)
	}
	return id
}

// TestFindings changes a healthy server between two requests. "!" marks a critical finding.
func TestFindings(t *testing.T) {
	finds := func(want string, change func(s *source)) {
		t.Helper()
		synctest.Test(t, func(t *testing.T) {
			s := &source{
				server: survey.Server{ConnectionsMax: 10, PendingMax: 100, OutboundLimit: 100, RouteURLs: 3,
					Links: []survey.Link{route("b"), route(serverID(t))}, Loops: []survey.Worker{{}}},
				js: survey.JetStream{StorageMax: 100, MemoryMax: 100, Disk: &survey.Disk{Size: 100, Free: 50}},
			}
			h := Handler(sample.New(s)).(*handler)
			if found := h.status(t.Context()).Findings; len(found) > 0 {
				t.Fatalf("a healthy server has %v", found)
			}
			time.Sleep(useSpan)
			change(s)
			got := ""
			for _, f := range h.status(t.Context()).Findings {
				got += map[bool]string{true: "!"}[f.Critical] + f.Title + ";"
			}
			if got != want {
				t.Errorf("got %q, want %q", got, want)
			}
			if s.hang != nil {
				close(s.hang)
			}
		})
	}
	finds("", func(*source) {})
	finds("!Stream A > S has no leader, and 1 more;", func(s *source) {
		s.js.Replication = &survey.Replication{Leaderless: []string{"A > S", "A > T"}}
	})
	finds("Stream T has a replica that is not current;", func(s *source) {
		s.js.Streams = []survey.Stream{{Name: "S", Replicas: []survey.Replica{{Current: true}}},
			{Name: "T", Replicas: []survey.Replica{{Current: true}, {}}}}
	})
	finds("", func(s *source) { s.server.Links[1] = route(serverID(t)) }) // a restart without a server_name
	finds("Server b has left the cluster;", func(s *source) { s.server.Links = s.server.Links[1:] })
	finds("Server a has left the cluster;", func(s *source) { // before the first request; b only hangs
		s.js.Replication = &survey.Replication{
			Meta: &survey.Meta{Replicas: []survey.Replica{{Name: "a", Offline: true}, {Name: "b", Offline: true}, {Name: "c"}}},
		}
	})
	finds("The cluster has 3 of the 5 servers in its configured routes;", func(s *source) { s.server.RouteURLs = 5 })
	finds("!The disk hangs;JetStream does not answer;", func(s *source) {
		s.server.Health.Errors, s.hang = []string{"The disk hangs"}, make(chan struct{})
	})
	finds("The disk is 95 % full;", func(s *source) { s.js.Disk = &survey.Disk{Size: 100, Free: 5} })
	finds("Streams use 91 % of max_file_store;Streams use 92 % of max_memory_store;", func(s *source) { s.js.Storage, s.js.Memory = 91, 92 })
	finds("Stream ALL copies nothing from shop OUT, and 1 more sources have an error;", func(s *source) {
		s.js.Streams = []survey.Stream{{Name: "ALL",
			Origins: []survey.Origin{{Name: "OUT", API: "$JS.shop.API", Error: "full"}, {}, {Error: "x"}}}}
	})
	finds("Stream M hears nothing from its origin;", func(s *source) {
		s.js.Streams = []survey.Stream{{Name: "M", Origins: []survey.Origin{{Silent: time.Minute}}}}
	})
	finds("Client #4 reads too slowly: its queue is at 30 % of max_pending;", func(s *source) {
		s.conns = []survey.Conn{{ID: 3}, {ID: 4, Pending: 30}}
	})
	finds("!The server has reached max_connections;There was a slow consumer in the last minutes;", func(s *source) {
		s.server.SlowConsumers, s.server.Connections = 1, 10
	})
	finds("Client shop of user ann is slowed by a limit of rate;", func(s *source) {
		s.conns = []survey.Conn{{ID: 3, RatePauses: 9}, {ID: 4, Name: "shop", User: "ann", Slowed: true}}
	})
	finds("!There are no keys of OIDC issuer a;The keys of OIDC issuer b cannot be fetched;", func(s *source) {
		s.server.ClientAccess.Issuers = []survey.Issuer{{URL: "a"}, {URL: "b", Keys: 1}, {URL: "c", Keys: 1, Up: true}}
	})
	finds("Waiting messages use 80 % of outbound_limit;", func(s *source) { s.server.Outbound = 80 })
	finds("Publishers are being slowed down;An event loop is busy 100 % of the time;", func(s *source) {
		s.server.Loops = []survey.Worker{{Stalls: 1, Turns: survey.Histogram{Sum: useSpan}}}
	})
	finds("!The certificate for cluster connections has expired;The certificate for client connections expires on 2000-01-03;",
		func(s *source) {
			s.server.Certificates = []survey.Certificate{{Listener: "client", NotAfter: time.Now().AddDate(0, 0, 2)},
				{Listener: "cluster", NotAfter: time.Now()}, {Listener: "gateway", NotAfter: time.Now().AddDate(1, 0, 0)}}
		})
}

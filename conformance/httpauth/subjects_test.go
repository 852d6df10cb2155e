package httpauth

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"peregrine/conformance/harness"
)

func TestPublish(t *testing.T) {
	t.Parallel()
	s := start(t, onlyAPI+`mappings { "old.name": "new.name" }`)
	sub := subscribe(t, s.connect(), ">")

	s.want(204, "PUT "+subjects+"a.b?reply=back.here", "\x00\xff\r\n", "NatsH-Colour: red", "NatsH-Colour: blue", "NatsH-Nats-Msg-Id: 7",
		"Cookie: secret=1")
	m := next(t, sub)
	same(t, "message", fmt.Sprint(m.Subject, " ", m.Reply, " ", m.Header, m.Data),
		"a.b back.here map[Colour:[red blue] Nats-Msg-Id:[7]] [0 255 13 10]")

	s.want(204, "PUT "+subjects+"old.name", "")
	same(t, "mapped subject", next(t, sub).Subject, "new.name")
	s.want(204, "PUT "+subjects+"gr%C3%BC%C3%9Fe.a%2Fb", "")
	same(t, "decoded subject", next(t, sub).Subject, "grüße.a/b")
	large := strings.Repeat("0123456789abcdef", 1<<16)
	s.want(204, "PUT "+subjects+"large", large)
	same(t, "a message of max_payload is whole", string(next(t, sub).Data) == large, true)
	same(t, "responses", s.metric(`peregrine_http_requests_total{code="204"}`), 4)
}

// Requests with the same credentials share a session. Each must get its own outcome.
func TestConcurrentRequestsGetTheirOwnOutcomes(t *testing.T) {
	t.Parallel()
	s := start(t, onlyAPI+`authorization { timeout: 50, users: [ { user: u, password: p, permissions: { publish: { deny: "no" } } } ] }`)
	nc := s.connect(nats.UserInfo("u", "p"))
	harness.Value(nc.Subscribe("echo", func(m *nats.Msg) { _ = m.Respond(m.Data) }))
	harness.Flush(t, nc)
	var all sync.WaitGroup
	for i := range 12 {
		all.Go(func() {
			for n := range 50 {
				body := fmt.Sprint(i, "-", n)
				switch i % 3 {
				case 0:
					same(t, "answer", s.do("POST "+subjects+"echo?timeout=2m", body, basic("u", "p")).body, body)
				case 1:
					same(t, "denied", s.do("PUT "+subjects+"no", body, basic("u", "p")).StatusCode, 403)
				default:
					same(t, "allowed", s.do("PUT "+subjects+"yes", body, basic("u", "p")).StatusCode, 204)
				}
			}
		})
	}
	all.Wait()
}

func TestRequest(t *testing.T) {
	t.Parallel()
	s := start(t, onlyAPI+withStore)
	nc := s.connect()
	harness.Value(nc.Subscribe("page", func(m *nats.Msg) {
		_ = m.RespondMsg(&nats.Msg{Data: []byte("<script>"), Header: nats.Header{"Content-Type": {"text/html"}, "Asked": {string(m.Data)}}})
	}))
	subscribe(t, nc, "silent")

	r := s.want(200, "POST "+subjects+"page?timeout=2m", "why")
	same(t, "answer", r.body, "<script>")
	same(t, "headers", fmt.Sprint(r.Header["Content-Type"], r.Header["X-Content-Type-Options"], r.Header["Natsh-Asked"],
		r.Header["Natsh-Content-Type"]),
		"[application/octet-stream] [nosniff] [why] [text/html]")
	s.want(503, "POST "+subjects+"nobody", "")
	s.want(504, "POST "+subjects+"silent?timeout=50ms", "")
	s.want(504, "POST "+subjects+"silent", "")

	harness.Value(jetStream(nc).CreateStream(t.Context(),
		jetstream.StreamConfig{Name: "S", Subjects: []string{"s"}, MaxMsgs: 1, Discard: jetstream.DiscardNew}))
	const store = "POST " + subjects + "s?timeout=2m"
	contains(t, s.want(200, store, "1", "Idempotency-Key: k").body, `"stream":"S"`, `"seq":1`)
	contains(t, s.want(200, store, "1", "Idempotency-Key: k").body, `"seq":1`, `"duplicate"`)
	contains(t, s.want(400, store, "2", "NatsH-Nats-Expected-Stream: T").body, "expected stream does not match")
	contains(t, s.want(503, store, "2").body, "maximum messages exceeded")
}

func TestEventsOfASubject(t *testing.T) {
	t.Parallel()
	s := start(t, onlyAPI)
	nc := s.connect()
	asJSON, asText := s.listen(subjects+"a.*"), s.listen(subjects+"a.%3E?format=text")
	const forged = "one\r\rid: 9\n\nevent: end\r\ndata: x"
	harness.Must(t, nc.PublishMsg(&nats.Msg{Subject: "a.b", Reply: "back", Header: nats.Header{"K": {"v"}}, Data: []byte(forged)}))
	harness.Must(t, nc.Publish("a.c", nil))

	m := asJSON.message()
	same(t, "message", fmt.Sprint(m.Subject, " ", m.Reply, " ", m.Header, " ", string(m.Data)), "a.b back map[K:[v]] "+forged)
	asJSON.expect(`msg {"subject":"a.c","data":""}`)
	asText.expect("msg one\n\nid: 9\n\nevent: end\ndata: x", "msg ")
	same(t, "id", asText.lastID, "")

	page := string(harness.Value(json.Marshal(harness.Page(t, s.Server, "/connz?subs=1"))))
	contains(t, page, `"subscriptions_list":["a.*"]`, `"type":"websocket"`, `"lang":"http"`, `"ip":"127.0.0.1"`)
	same(t, "open events", s.metric("peregrine_http_open_events"), 2)
	asJSON.close()
	asText.close()
	harness.Poll(t, "the end of the sessions", func() bool {
		return harness.Page(t, s.Server, "/connz")["num_connections"] == 1.0 && s.metric("peregrine_http_open_events") == 0
	})
}

func TestEventsOfAQueueGroup(t *testing.T) {
	t.Parallel()
	s := start(t, onlyAPI)
	nc, got := s.connect(), make(chan string, 200)
	for range 2 {
		e := s.listen(subjects + "work?queue=q&format=text")
		go func() {
			for v := e.next(); v.name == "msg"; v = e.next() {
				got <- v.data
			}
		}()
	}
	for i := range 100 {
		harness.Must(t, nc.Publish("work", []byte(strconv.Itoa(i))))
	}
	seen := make(map[string]bool)
	for range 100 {
		seen[<-got] = true
	}
	same(t, "different messages", len(seen), 100)
	same(t, "deliveries", harness.Page(t, s.Server, "/varz")["out_msgs"], any(100.0))
}

// The server's PINGs are answered, too: the session would otherwise be stale long before the comment.
func TestIdleEventsGetComments(t *testing.T) {
	t.Parallel()
	e := start(t, onlyAPI+"ping_interval: 3").listen(subjects + "quiet")
	for line := ""; line != ":\n"; {
		var err error
		line, err = e.lines.ReadString('\n')
		harness.Must(t, err)
	}
}

func TestSlowReaderIsASlowConsumer(t *testing.T) {
	t.Parallel()
	s := start(t, onlyAPI+`write_deadline: "500ms", max_pending: 4MB`)
	s.listen(subjects + "flood")
	nc := s.connect()
	harness.Poll(t, "a slow consumer", func() bool {
		for range 4 {
			harness.Must(t, nc.Publish("flood", make([]byte, 256<<10)))
		}
		harness.Flush(t, nc)
		return harness.Page(t, s.Server, "/varz")["slow_consumers"] == 1.0
	})
	harness.Poll(t, "the end of the events", func() bool { return s.metric("peregrine_http_open_events") == 0 })
}

func TestCurlWithTLSAndHTTP2(t *testing.T) {
	t.Parallel()
	cert, key := harness.Certificate(t)
	s := start(t, fmt.Sprintf(`authorization { token: secret, timeout: 50 }
		peregrine { http_api { listen: "127.0.0.1:-1", tls { cert_file: %q, key_file: %q } } }`, cert, key))
	sub := subscribe(t, s.connect(nats.Token("secret")), "a")
	out, err := exec.CommandContext(t.Context(), "curl", "-sS", "--noproxy", "*", "--cacert", cert, "-X", "PUT", "-d", "hello", "-H",
		bearer("secret"),
		"-w", "%{http_version} %{http_code}", s.url+subjects+"a").CombinedOutput()
	same(t, "curl", fmt.Sprint(string(out), err), "2 204<nil>")
	same(t, "message", string(next(t, sub).Data), "hello")

	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(harness.Value(os.ReadFile(cert)))
	s.client.Transport = &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}, ForceAttemptHTTP2: true}
	e := s.listen(subjects+"b?format=text", bearer("secret"))
	same(t, "protocol", s.want(204, "PUT "+subjects+"b", "again", bearer("secret")).Proto, "HTTP/2.0")
	e.expect("msg again")

	s.Signal(syscall.SIGTERM)
	same(t, "open events do not delay the stop", e.next().name, "closed")
	same(t, "exit code", s.Exit(), 0)
}

func TestOpenAPIDescribesWhatIsServed(t *testing.T) {
	t.Parallel()
	s := start(t, onlyAPI+withStore)
	var spec struct {
		OpenAPI string
		Paths   map[string]map[string]any
	}
	harness.Must(t, json.Unmarshal([]byte(s.want(200, "GET /v1/openapi.json", "").body), &spec))
	served := 0
	for path, methods := range spec.Paths {
		for method := range methods {
			if method != "parameters" {
				request := strings.ToUpper(method) + " " + strings.NewReplacer("{", "", "}", "").Replace(path)
				if r := s.do(request, ""); r.StatusCode == 405 || strings.Contains(r.body, "no such path") {
					t.Errorf("%s: %s", request, r.body)
				}
				served++
			}
		}
	}
	same(t, "operations", served, 11)
}

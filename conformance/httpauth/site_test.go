package httpauth

import (
	"bufio"
	"context"
	"encoding/base64"
	"encoding/json"
	"io"
	"net/http"
	"os"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"peregrine/conformance/harness"
)

func TestMain(m *testing.M) {
	harness.ParallelAtLeast(8) // several tests wait for timeouts of the server
	os.Exit(m.Run())
}

// Parts of configurations.
const (
	api            = `http_api { listen: "127.0.0.1:-1", no_tls: true, allowed_origins: ["https://Shop.example.com:443"] }`
	onlyAPI        = "peregrine { " + api + " }\n"
	withStore      = "jetstream { store_dir: STORE }\n"
	otherListeners = "server_name: S\n" + withStore + `websocket { listen: "127.0.0.1:-1", no_tls: true, token_cookie: t }
		mqtt { listen: "127.0.0.1:-1" }` + "\n"
	subjects = "/v1/nats/subjects/"
)

// example returns a configuration file of the manual's page about security. Each pair of texts is a replacement.
func example(t *testing.T, name string, replacements ...string) string {
	t.Helper()
	_, text, found := strings.Cut(string(harness.Value(os.ReadFile("../../docs/security.md"))), "# "+name+"\n")
	text, _, _ = strings.Cut(text, "```")
	if !found {
		t.Fatalf("the manual has no %s", name)
	}
	return strings.NewReplacer(append(replacements, "peregrine {", "peregrine { "+api+"\n")...).Replace(text)
}

// site is a server with the HTTP API.
type site struct {
	*harness.Server
	t      *testing.T
	url    string
	client *http.Client
}

func start(t *testing.T, config string) *site {
	t.Helper()
	text := "authorization { timeout: 50 }\n" + config // for a busy machine
	if strings.Contains(config, "authorization") || strings.Contains(config, "operator") {
		text = config
	}
	return siteOf(t, harness.Start(t, harness.Peregrine, "-m", "-1", "-c", harness.File(t, "server.conf", text)))
}

func siteOf(t *testing.T, s *harness.Server) *site {
	client := &http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: 64}, Timeout: harness.Patience}
	t.Cleanup(client.CloseIdleConnections)
	return &site{s, t, s.Await(`Listening for HTTP requests on (\S+)`)[1], client}
}

// in returns the site for a subtest.
func (s *site) in(t *testing.T) *site { return &site{s.Server, t, s.url, s.client} }

func same[T comparable](t *testing.T, what string, got, want T) {
	t.Helper()
	if got != want {
		t.Errorf("%s: got %v, want %v", what, got, want)
	}
}

func contains(t *testing.T, got string, parts ...string) {
	t.Helper()
	for _, part := range parts {
		if !strings.Contains(got, part) {
			t.Errorf("no %q in %q", part, got)
		}
	}
}

func basic(user, password string) string {
	return "Authorization: Basic " + base64.StdEncoding.EncodeToString([]byte(user+":"+password))
}

func bearer(token string) string { return "Authorization: Bearer " + token }

// open sends a request such as "PUT /path". Each header has the form "Name: value".
func (s *site) open(ctx context.Context, request, body string, headers []string) *http.Response {
	s.t.Helper()
	method, path, _ := strings.Cut(request, " ")
	r := harness.Value(http.NewRequestWithContext(ctx, method, s.url+path, strings.NewReader(body)))
	for _, line := range headers {
		name, value, _ := strings.Cut(line, ": ")
		r.Header.Add(name, value)
	}
	response, err := s.client.Do(r)
	harness.Must(s.t, err)
	return response
}

type reply struct {
	*http.Response
	body string
}

func (s *site) do(request, body string, headers ...string) reply {
	s.t.Helper()
	response := s.open(s.t.Context(), request, body, headers)
	defer response.Body.Close()
	if response.Header.Get("Content-Type") == "text/event-stream" {
		return reply{response, "events"}
	}
	text, err := io.ReadAll(response.Body)
	harness.Must(s.t, err)
	return reply{response, string(text)}
}

// want is do with an expected status. An error must be JSON with a cause.
func (s *site) want(status int, request, body string, headers ...string) reply {
	s.t.Helper()
	r := s.do(request, body, headers...)
	if r.StatusCode != status {
		s.t.Fatalf("%.200s: status %d, want %d: %s", request, r.StatusCode, status, r.body)
	}
	var v struct{ Error struct{ Description string } }
	if status >= 400 && (json.Unmarshal([]byte(r.body), &v) != nil || v.Error.Description == "" ||
		r.Header.Get("Content-Type") != "application/json") {
		s.t.Errorf("%.200s: the error has no cause in JSON: %s", request, r.body)
	}
	return r
}

// events reads server-sent events as the HTML standard describes it.
type events struct {
	t      *testing.T
	lines  *bufio.Reader
	close  func()
	lastID string
}

type event struct{ name, data string }

// listen returns when the events have begun.
func (s *site) listen(path string, headers ...string) *events {
	s.t.Helper()
	e, status := s.tryListen(path, headers...)
	if e == nil {
		s.t.Fatalf("%s: status %d", path, status)
	}
	return e
}

func (s *site) tryListen(path string, headers ...string) (*events, int) {
	s.t.Helper()
	response := s.open(context.Background(), "GET "+path, "", headers)
	s.t.Cleanup(func() { response.Body.Close() })
	if response.StatusCode != http.StatusOK {
		return nil, response.StatusCode
	}
	same(s.t, "type", response.Header.Get("Content-Type"), "text/event-stream")
	return &events{t: s.t, lines: bufio.NewReader(response.Body), close: func() { response.Body.Close() }}, http.StatusOK
}

// next returns the next event; one with the name "closed" after the last.
func (e *events) next() (v event) {
	for hasData := false; ; {
		line, err := e.lines.ReadString('\n')
		if err != nil {
			return event{"closed", err.Error()}
		}
		switch field, value, _ := strings.Cut(strings.TrimSuffix(line, "\n"), ": "); {
		case strings.Contains(line, "\r"):
			e.t.Errorf("a browser would end the line %q early", line)
		case field == "event":
			v.name = value
		case field == "id":
			e.lastID = value
		case field == "data":
			v.data, hasData = v.data+value+"\n", true
		case field == "" && hasData:
			return event{v.name, strings.TrimSuffix(v.data, "\n")}
		}
	}
}

// expect reads events, each given as its name, a blank and its data.
func (e *events) expect(all ...string) {
	e.t.Helper()
	for _, want := range all {
		if got := e.next(); got.name+" "+got.data != want {
			e.t.Fatalf("event %q, want %q", got, want)
		}
	}
}

// message is the data of an event msg.
type message struct {
	Subject, Reply, Key, Operation string
	Header                         map[string][]string
	Data                           []byte
	Seq, Revision                  uint64
}

func (e *events) message() (m message) {
	e.t.Helper()
	v := e.next()
	if v.name != "msg" || json.Unmarshal([]byte(v.data), &m) != nil {
		e.t.Fatalf("event %q, want a message", v)
	}
	return m
}

func (s *site) connect(options ...nats.Option) *nats.Conn {
	return harness.Connect(s.t, s.Server, options...)
}

// subscribe returns when the server knows the subscription.
func subscribe(t *testing.T, nc *nats.Conn, subject string) *nats.Subscription {
	t.Helper()
	sub := harness.Subscribe(t, nc, subject, "")
	harness.Flush(t, nc)
	return sub
}

func next(t *testing.T, sub *nats.Subscription) *nats.Msg {
	t.Helper()
	m, err := sub.NextMsg(harness.Patience)
	harness.Must(t, err)
	return m
}

func jetStream(nc *nats.Conn) jetstream.JetStream {
	return harness.Value(jetstream.New(nc, jetstream.WithDefaultTimeout(harness.Patience)))
}

// metric returns the value of a series; 0 if there is none.
func (s *site) metric(series string) float64 {
	s.t.Helper()
	page := (&site{s.Server, s.t, "http://" + s.Monitor, s.client}).want(200, "GET /metrics", "").body
	if m := regexp.MustCompile(`(?m)^` + regexp.QuoteMeta(series) + ` (\S+)$`).FindStringSubmatch(page); m != nil {
		return harness.Value(strconv.ParseFloat(m[1], 64))
	}
	return 0
}

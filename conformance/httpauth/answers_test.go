package httpauth

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"peregrine/conformance/harness"
)

// A client closes its sending side after the request, as nc -N does.
func TestHalfClosedClientGetsTheTrueStatus(t *testing.T) {
	t.Parallel()
	s := start(t, onlyAPI+withStore+oneUser)
	nc := s.connect(nats.UserInfo("u", "hush-hush"))
	harness.Value(harness.Value(jetStream(nc).CreateKeyValue(t.Context(), jetstream.KeyValueConfig{Bucket: "b"})).
		PutString(t.Context(), "k", "value"))
	subscribe(t, nc, "silent")
	ask := func(request, header, body string) (string, error) {
		c := s.raw("%s HTTP/1.1\r\nHost: h\r\n%s\r\n\r\n%s", request, header, body)
		defer c.Close()
		harness.Must(t, c.(*net.TCPConn).CloseWrite())
		response, err := http.ReadResponse(bufio.NewReader(c), nil)
		if err != nil {
			return "", err
		}
		text, err := io.ReadAll(response.Body)
		return fmt.Sprint(response.StatusCode, " ", string(text)), err
	}
	wrong, three := basic("u", "wrong"), asUser+"\r\nContent-Length: 3"
	for _, c := range []struct{ request, header, body, want string }{
		{"GET /v1/kv/b/k", asUser, "", "200 value"},
		{"GET /v1/kv/b/none", asUser, "", "404"},
		{"PUT /v1/kv/b/other", three, "new", "204"},
		{"PUT /v1/kv/b/k", three, "ne", "400"},
		{"PUT /v1/kv/b/k", three + "\r\nIf-None-Match: *", "new", "412"},
		{"PUT /v1/kv/none/k", three, "new", "404"},
		{"DELETE /v1/kv/b/k", wrong, "", "401"},
		{"PUT " + subjects + "a", three, "new", "204"},
		{"POST " + subjects + "nobody", three, "new", "503"},
		{"POST " + subjects + "silent?timeout=10ms", three, "new", "504"},
		{"GET " + subjects + "a", wrong, "", "401"},
		{"GET /v1/streams/none/messages", asUser, "", "404"},
		{"GET /v1/kvm/buckets/b/keys?filter=k", asUser, "", `200 ["k"]`},
		{"GET /v1/kvm/buckets/none/watch", asUser, "", "404"},
		{"GET /none", asUser, "", "404"},
	} {
		for range 3 {
			if got, err := ask(c.request, c.header, c.body); err != nil || !strings.HasPrefix(got, c.want) {
				t.Errorf("%s: got %q and %v, want %s", c.request, got, err, c.want)
			}
		}
	}
	for _, path := range []string{subjects + "a", "/v1/kvm/buckets/b/watch"} {
		if got, err := ask("GET "+path, asUser, ""); err == nil {
			t.Errorf("%s: the events look complete: %q", path, got)
		}
	}
}

// The server itself causes these errors. The tests of the package httpapi have the forms that are hard to cause.
func TestErrorsInAnswersHaveAStatus(t *testing.T) {
	t.Parallel()
	s := start(t, onlyAPI+withStore+`accounts { A { jetstream: true, users: [ { user: a, password: p } ] }
		SYS { users: [ { user: sys, password: p } ] } }, system_account: SYS, no_auth_user: a`)
	nc := s.connect()
	js, config := jetStream(nc), streamS
	config.AllowDirect = true
	harness.Value(harness.Value(js.CreateStream(t.Context(), config)).
		CreateConsumer(t.Context(), jetstream.ConsumerConfig{Durable: "c", FilterSubject: "s.0"}))
	failed := nats.Header{"Nats-Service-Error": {"no such order"}, "Nats-Service-Error-Code": {"404"}}
	harness.Value(js.PublishMsg(t.Context(), &nats.Msg{Subject: "s.1", Header: failed, Data: []byte(`{"error":{"code":400,"err_code":1}}`)}))
	harness.Value(nc.Subscribe("service", func(m *nats.Msg) { _ = m.RespondMsg(&nats.Msg{Header: failed, Data: []byte("why")}) }))
	harness.Flush(t, nc)

	const pull = "$JS.API.CONSUMER.MSG.NEXT.S.c"
	for _, c := range []struct {
		subject, body string
		status        int
		want          string
	}{
		{"service", "", 404, `{"error":{"code":404,"description":"no such order","data":"d2h5"}}`},
		{"$JS.API.STREAM.INFO.none", "", 404, `"err_code":10059`},
		{"$JS.API.DIRECT.GET.S", `{"seq":1}`, 200, `"err_code":1`},
		{"$JS.API.DIRECT.GET.S", `{"seq":9}`, 404, "Message Not Found"},
		{"$JS.API.DIRECT.GET.S", "", 400, "Empty Request"},
		{pull, `{"batch":1,"no_wait":true}`, 404, "No Messages"},
		{pull, `{"batch":1,"expires":300000000,"idle_heartbeat":100000000}`, 504, "Request Timeout"},
	} {
		contains(t, s.want(c.status, "POST "+subjects+c.subject+"?timeout=2m", c.body).body, c.want)
	}
	s.want(400, "POST "+subjects+"$SYS.REQ.SERVER.PING.CONNZ?timeout=2m", "no JSON", basic("sys", "p"))
}

func TestHeadConditionsAndRanges(t *testing.T) {
	t.Parallel()
	s := start(t, onlyAPI+withStore)
	js := jetStream(s.connect())
	harness.Value(js.CreateKeyValue(t.Context(), jetstream.KeyValueConfig{Bucket: "b"}))
	const key = " /v1/kv/b/k"
	tag := s.want(204, "PUT"+key, "value").Header.Get("ETag")

	r := s.want(200, "HEAD"+key, "")
	same(t, "HEAD of a key", fmt.Sprint(r.Header.Get("ETag"), r.ContentLength, r.body), tag+"5")
	for path, status := range map[string]int{
		"/v1/health": 200, "/v1/openapi.json": 200, subjects + "a": 200, subjects + "a?queue=q": 200, "/v1/streams/KV_b/messages": 200,
		"/v1/kvm/buckets/b/keys": 200, "/v1/kvm/buckets/b/watch": 200, "/v1/kv/b/none": 404, "/v1/streams/none/messages": 404,
	} {
		c := s.raw("HEAD %s HTTP/1.1\r\nHost: h\r\nConnection: close\r\n\r\n", path)
		head, body, _ := strings.Cut(string(harness.Value(io.ReadAll(c))), "\r\n\r\n")
		contains(t, head, fmt.Sprint("HTTP/1.1 ", status))
		same(t, "the body for "+path, body, "")
	}
	same(t, "consumers", harness.Value(js.Stream(t.Context(), "KV_b")).CachedInfo().State.Consumers, 0)
	same(t, "methods", s.want(405, "POST"+key, "").Header.Get("Allow"), "GET, HEAD, PUT, DELETE")

	s.want(200, "GET"+key, "", `If-Match: "7", "1"`)
	s.want(200, "GET"+key, "", `If-Match: "7"`, `If-Match: "1"`)
	s.want(412, "GET"+key, "", `If-Match: "7", "8"`)
	s.want(304, "GET"+key, "", `If-None-Match: "7", W/"1"`)
	s.want(200, "GET"+key, "", `If-None-Match: "7", "8"`)
	s.want(400, "PUT"+key, "x", "If-Match: ")
	s.want(400, "PUT"+key, "x", "Content-Range: bytes 0-0/5")
	s.want(400, "PUT "+subjects+"$KV.b.k", "x", "Content-Range: bytes 0-0/5")
	same(t, "the value", s.want(200, "GET"+key, "").body, "value")
}

package httpauth

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"peregrine/conformance/harness"
)

const oneUser = "authorization { user: u, password: hush-hush, timeout: 50 }\n"

var asUser = basic("u", "hush-hush")

func TestBadRequestsAreRefusedAndPublishNothing(t *testing.T) {
	t.Parallel()
	s := start(t, onlyAPI+withStore+oneUser+"max_payload: 1000, debug: true, trace: true")
	nc := s.connect(nats.UserInfo("u", "hush-hush"))
	sub := subscribe(t, nc, ">")
	for request, status := range map[string]int{
		"PUT " + subjects:                               400,
		"PUT " + subjects + "a..b":                      400,
		"PUT " + subjects + "a.*":                       400,
		"PUT " + subjects + "a%2Eb":                     400,
		"PUT " + subjects + "a%20b":                     400,
		"PUT " + subjects + "a%09b":                     400,
		"PUT " + subjects + "a%00":                      400,
		"PUT " + subjects + "%FF":                       400,
		"PUT " + subjects + "a%200%0D%0A%0D%0APUB%20b":  400,
		"PUT " + subjects + "a?reply=b%0D%0APUB":        400,
		"PUT " + subjects + "a?reply=b&reply=c":         400,
		"PUT " + subjects + "a?replay=b":                400,
		"PUT " + subjects + strings.Repeat("a", 5000):   400,
		"PUT " + subjects + "../../kv/b/k":              400,
		"POST " + subjects + "a?timeout=5":              400,
		"POST " + subjects + "a?timeout=1h":             400,
		"POST " + subjects + "a?inbox_prefix=%3E":       400,
		"GET " + subjects + "a?queue=q%0D%0ASUB":        400,
		"GET " + subjects + "a.%3E.b":                   400,
		"GET " + subjects + "a?format=xml":              400,
		"GET " + subjects + "a?access_token=hush-hush":  401,
		"GET /v1/streams/S.T/messages":                  400,
		"GET /v1/streams/S%2FT/messages":                400,
		"GET /v1/streams/*/messages":                    400,
		"GET /v1/streams/S/messages?filter=a%20b":       400,
		"GET /v1/kv/b/*":                                400,
		"GET /v1/kv/b/%2e%2e/c":                         400,
		"GET /v1/kv/b%2Fc/k":                            400,
		"GET /v1/kv/b.c/k":                              400,
		"PUT /v1/kv/b":                                  400,
		"PUT /v1/kv/b/k%0A":                             400,
		"GET /v1/kvm/buckets/b/keys?filter=a%0D%0APING": 400,
		"GET /v1/kvm/buckets/" + "%3E/watch":            400,
		"GET /":                                         404,
		"PUT /v1/../v1/nats/subjects/a":                 404,
		"PATCH " + subjects + "a":                       405,
	} {
		s.want(status, request, "", asUser)
	}
	const put = "PUT " + subjects + "a"
	s.want(413, put, strings.Repeat("x", 1001), asUser)
	s.want(413, put, strings.Repeat("x", 990), asUser, "NatsH-Too: much")
	s.want(400, put, "", asUser, "NatsH-: nameless")
	for _, login := range []string{"X: none", basic("u", "wrong"), bearer("hush-hush"), "Authorization: Digest x", "Authorization: Basic ?"} {
		contains(t, s.want(401, put, "", login).Header.Get("WWW-Authenticate"), "Bearer")
		s.want(401, "GET "+subjects+"a", "", login)
	}
	s.want(204, put, "end", asUser)
	for _, m := range harness.Take(t, sub) {
		contains(t, m, "$SYS.ACCOUNT.CLIENT.AUTH.ERR")
	}
	same(t, "log lines with the password", s.Log.Count("hush-hush"), 0)
}

func TestHeadersOfAMessageCannotEndTheResponseEarly(t *testing.T) {
	t.Parallel()
	s := start(t, onlyAPI)
	service := harness.Dial(t, s.Addr)
	service.Connect(`"headers":true`)
	service.Send("SUB ask 1\r\n")
	service.Flush()
	go func() {
		const block = "NATS/1.0\r\nA: 1\nSet-Cookie: x=1\r\nB\rC: 2\r\nD: \x00\x7f\r\n\r\n"
		service.Send("HPUB %s %d %d\r\n%sok\r\n", strings.Fields(service.Await("MSG"))[3], len(block), len(block)+2, block)
	}()
	r := s.want(200, "POST "+subjects+"ask?timeout=2m", "")
	same(t, "response", r.body+r.Header.Get("Set-Cookie"), "ok")
}

func TestCookieNeedsNoWebSocketPort(t *testing.T) {
	t.Parallel()
	s := start(t, onlyAPI+"websocket { token_cookie: t }\nauthorization { token: secret, timeout: 50 }")
	s.want(200, "GET "+subjects+"a", "", "Cookie: t=secret")
	s.want(401, "GET "+subjects+"a", "", "Cookie: t=wrong")
}

func TestOriginsAndCookies(t *testing.T) {
	t.Parallel()
	s := start(t, onlyAPI+otherListeners+"authorization { token: secret, timeout: 50 }")
	const put, shop = "PUT " + subjects + "a", "Origin: https://shop.example.com"
	for _, foreign := range []string{
		"Origin: https://evil.example.com", "Origin: http://shop.example.com", "Origin: https://shop.example.com.evil.example", "Origin: null",
		"Origin: " + s.url, "Sec-Fetch-Site: cross-site",
	} {
		for _, request := range []string{put, "GET " + subjects + "a", "OPTIONS " + subjects + "a"} {
			same(t, "permission", s.want(403, request, "", bearer("secret"), foreign).Header.Get("Access-Control-Allow-Origin"), "")
		}
	}
	r := s.want(204, "OPTIONS "+subjects+"a", "", shop, "Access-Control-Request-Headers: authorization,natsh-k")
	same(t, "preflight", r.Header.Get("Access-Control-Allow-Origin")+" "+r.Header.Get("Access-Control-Allow-Headers"),
		"https://shop.example.com authorization,natsh-k")
	s.want(204, put, "", bearer("secret"), shop)

	s.want(200, "GET "+subjects+"a", "", "Cookie: t=secret", shop)
	s.want(401, "GET "+subjects+"a", "", "Cookie: t=wrong", shop)
	s.want(401, put, "", "Cookie: t=secret", shop)

	harness.Reload(t, s.Server, `, allowed_origins: ["https://Shop.example.com:443"]`, "")
	s.want(403, put, "", bearer("secret"), shop)
}

// raw sends bytes on a connection of its own.
func (s *site) raw(format string, args ...any) net.Conn {
	s.t.Helper()
	c, err := net.Dial("tcp", strings.TrimPrefix(s.url, "http://"))
	harness.Must(s.t, err)
	s.t.Cleanup(func() { c.Close() })
	harness.Must(s.t, c.SetDeadline(time.Now().Add(harness.Patience)))
	_, _ = fmt.Fprintf(c, format, args...) // the server may refuse before the end
	return c
}

// statusOn returns the status of the next response; 0 if the server closes the connection instead.
func statusOn(t *testing.T, c net.Conn) int {
	t.Helper()
	response, err := http.ReadResponse(bufio.NewReader(c), nil)
	if err == nil {
		return response.StatusCode
	} else if timeout, ok := err.(net.Error); ok && timeout.Timeout() {
		t.Fatal("the server neither answers nor closes")
	}
	return 0
}

func TestSlowAndOversizedRequests(t *testing.T) {
	t.Parallel()
	s := start(t, onlyAPI+oneUser)
	before := s.RSS()
	const head = "PUT " + subjects + "a HTTP/1.1\r\nHost: h\r\n"
	slowBody := s.raw(head+"%s\r\nContent-Length: 10\r\n\r\nhalf", asUser)
	same(t, "an announced size", statusOn(t, s.raw(head+"%s\r\nContent-Length: 99999999999\r\n\r\n", asUser)), 413)
	same(t, "a body without a login", statusOn(t, s.raw(head+"Content-Length: 1000000\r\n\r\n")), 401)
	same(t, "large headers", statusOn(t, s.raw(head+"X: %s\r\n\r\n", strings.Repeat("x", 40<<10))), 431)
	same(t, "the protocol of NATS", statusOn(t, s.raw("CONNECT {}\r\nPING\r\n")), 400)

	endless := s.raw(head+"%s\r\nTransfer-Encoding: chunked\r\n\r\n", asUser)
	go func() {
		for err := error(nil); err == nil; {
			_, err = io.WriteString(endless, "10000\r\n"+strings.Repeat("x", 1<<16)+"\r\n")
		}
	}()
	if status := statusOn(t, endless); status != 413 && status != 0 { // the reset may overtake the response
		t.Errorf("an endless body: status %d", status)
	}

	// More clients than may wait for a login begin a request and never end it. Others are served meanwhile.
	var slow []net.Conn
	for range 1500 {
		slow = append(slow, s.raw(head+"X: %s", strings.Repeat("x", 30<<10)))
	}
	s.want(204, "PUT "+subjects+"a", "", asUser)
	for _, c := range slow {
		if status := statusOn(t, c); status != 0 && status != 400 {
			t.Fatalf("slow headers: status %d", status)
		}
	}
	same(t, "a slow body", statusOn(t, slowBody), 408)
	if grown := s.PeakRSS() - before; grown > 160<<20 && !harness.IsRaceBuild(t, harness.Peregrine) {
		t.Errorf("memory has grown by %d MiB", grown>>20)
	}
}

func TestLimitsOfAnAccount(t *testing.T) {
	t.Parallel()
	s := start(t, onlyAPI+`accounts { A { users: [ { user: u, password: hush-hush } ], limits { max_connections: 1, max_payload: 10 } } }`)
	s.want(413, "PUT "+subjects+"a", "eleven byte", asUser)
	harness.Poll(t, "the end of the shared session", func() bool {
		e, _ := s.tryListen(subjects+"a", asUser)
		return e != nil
	})
	contains(t, s.want(429, "GET "+subjects+"a", "", asUser).Header.Get("Retry-After"), "1")
}

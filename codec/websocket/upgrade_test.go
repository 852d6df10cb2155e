package websocket

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"
	"time"
)

// key and its answer are a known pair.
const (
	testKey    = "AAAAAAAAAAAAAAAAAAAAAA=="
	testAccept = "ICX+Yqv66kxgM0FcWaLWlFLwTAI="
)

var now = time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)

var remote = netip.MustParseAddr("192.0.2.1")

// request is a good request with some header lines replaced or, if empty, removed.
func request(first string, changed ...string) string {
	lines := []string{"Host: localhost", "Upgrade: websocket", "Connection: Upgrade", "Sec-WebSocket-Key: " + testKey,
		"Sec-WebSocket-Version: 13"}
	for _, c := range changed {
		name, value, _ := strings.Cut(c, ":")
		at := len(lines)
		for i, line := range lines {
			if strings.HasPrefix(line, name+":") {
				at = i
			}
		}
		switch {
		case at == len(lines):
			lines = append(lines, c)
		case value == "":
			lines = append(lines[:at], lines[at+1:]...)
		default:
			lines[at] = c
		}
	}
	return first + "\r\n" + strings.Join(lines, "\r\n") + "\r\n\r\n"
}

const get = "GET / HTTP/1.1"

func TestAccepted(t *testing.T) {
	terms := &Terms{Packs: true, Headers: map[string]string{"X-B": "2", "X-A": "1"}, MQTT: true}
	for _, c := range []struct {
		in   string
		want string // behind the three standard headers
		peer Peer
	}{
		{request(get), "", Peer{}},
		{request("GET /any/path?x=y HTTP/1.0"), "", Peer{}},
		{request(get, "Connection: keep-alive, upgrade", "Upgrade: h2c, WebSocket"), "", Peer{}},
		{strings.ReplaceAll(request(get), "\r\n", "\n"), "", Peer{}},
		{request(get, "Sec-WebSocket-Extensions: x, permessage-deflate; client_max_window_bits"),
			"Sec-WebSocket-Extensions: permessage-deflate; server_no_context_takeover; client_no_context_takeover\r\n", Peer{Packs: true}},
		{request("GET /leafnode HTTP/1.1", "Nats-No-Masking: true"), "Nats-No-Masking: true\r\n", Peer{Kind: Leaf, Unmasked: true}},
		{request("GET /mqtt HTTP/1.1"), "Sec-Websocket-Protocol: mqtt\r\n", Peer{Kind: MQTT}},
		{request(get, "Sec-WebSocket-Protocol: mqttv3.1, mqtt"), "Sec-Websocket-Protocol: mqtt\r\n", Peer{Kind: MQTT}},
		{request("GET /mqtt HTTP/1.1", "Sec-WebSocket-Protocol: mqttv3.1"), "Sec-Websocket-Protocol: mqttv3.1\r\n", Peer{Kind: MQTT}},
		{request(get, "Sec-WebSocket-Protocol: nats"), "", Peer{}},
	} {
		for cut := 1; cut < len(c.in); cut++ {
			if r := terms.Answer([]byte(c.in[:cut]), remote, now); r.Used != 0 || r.Answer != nil || r.Close {
				t.Fatalf("%q is answered with %q", c.in[:cut], r.Answer)
			}
		}
		want := "HTTP/1.1 101 Switching Protocols\r\nUpgrade: websocket\r\nConnection: Upgrade\r\nSec-WebSocket-Accept: " + testAccept + "\r\n" +
			c.want + "X-A: 1\r\nX-B: 2\r\n\r\n"
		r := terms.Answer([]byte(c.in), remote, now)
		if string(r.Answer) != want || r.Used != len(c.in) || r.Close || r.Peer == nil {
			t.Errorf("%q:\n got %q\nwant %q", c.in, r.Answer, want)
			continue
		}
		if p := r.Peer; p.Kind != c.peer.Kind || p.Packs != c.peer.Packs || p.Unmasked != c.peer.Unmasked {
			t.Errorf("%q: peer %+v", c.in, *p)
		}
	}
}

func TestIdentity(t *testing.T) {
	terms := new(Terms)
	for lines, want := range map[string]string{
		"X-Forwarded-For: 1.2.3.4":                                "1.2.3.4",
		"x-forwarded-for: ::1":                                    "::1",
		"X-Forwarded-For: 1.2.3.4\r\nX-Forwarded-For: 5.6.7.8":    "1.2.3.4",
		"X-Forwarded-For: 1.2.3.4, 5.6.7.8":                       "invalid IP",
		"X-Forwarded-For:":                                        "invalid IP",
		"X-Other: y\r\nCookie: a=1; b=\"two\"; bad\r\nCookie: c=": "invalid IP",
	} {
		r := terms.Answer([]byte(request(get, lines)), remote, now)
		if r.Peer == nil || r.Peer.Forwarded.String() != want {
			t.Errorf("%q: %+v", lines, r)
			continue
		}
		if strings.Contains(lines, "Cookie") && fmt.Sprint(r.Peer.Cookies) != `[a=1 b="two" bad= c=]` {
			t.Errorf("cookies: %v", r.Peer.Cookies)
		}
	}
}

func TestRefused(t *testing.T) {
	for _, c := range []struct {
		in, status, reason string
	}{
		{request("POST / HTTP/1.1"), "405 Method Not Allowed", "request method must be GET"},
		{request("GET / HTTP/1.0", "Host:"), "400 Bad Request", "'Host' missing in request"},
		{request(get, "Upgrade: h2c"), "400 Bad Request", "invalid value for header 'Upgrade'"},
		{request(get, "Connection: close"), "400 Bad Request", "invalid value for header 'Connection'"},
		{request(get, "Sec-WebSocket-Key:"), "400 Bad Request", "key missing"},
		{request(get, "Sec-WebSocket-Key: not base64"), "400 Bad Request", "invalid websocket key"},
		{request(get, "Sec-WebSocket-Key: AAAA"), "400 Bad Request", "invalid websocket key"},
		{request(get, "Sec-WebSocket-Version: 12"), "400 Bad Request", "invalid version"},
		{request("GET /x/mqtt HTTP/1.1"), "404 Not Found", "mqtt websocket endpoint not enabled"},
		{request(get, "Origin: http://elsewhere"), "403 Forbidden", "origin not allowed: not same origin"},
	} {
		r := (&Terms{SameOrigin: true}).Answer([]byte(c.in), remote, now)
		text := strings.SplitN(c.status, " ", 2)[1] + "\n"
		want := "HTTP/1.1 " + c.status +
			"\r\nContent-Type: text/plain; charset=utf-8\r\nSec-Websocket-Version: 13\r\nX-Content-Type-Options: nosniff\r\n"
		if r.Close {
			want += "Connection: close\r\n"
		}
		want += fmt.Sprintf("Date: Fri, 02 Jan 2026 03:04:05 GMT\r\nContent-Length: %d\r\n\r\n%s", len(text), text)
		if string(r.Answer) != want || r.Reason != c.reason || r.Peer != nil || r.Used != len(c.in) {
			t.Errorf("%q:\n got %q, %q\nwant %q, %q", c.in, r.Answer, r.Reason, want, c.reason)
		}
	}
}

// TestMalformed: what is no request, or one that never ends, closes the connection.
func TestMalformed(t *testing.T) {
	terms := new(Terms)
	for in, status := range map[string]string{
		"INFO\r\n":                      "400 Bad Request",
		"HELLO WORLD\r\n":               "400 Bad Request",
		"GET / FTP/1.1\r\n":             "400 Bad Request",
		"GET / HTTP/x\r\n\r\n":          "400 Bad Request",
		"GET / HTTP/1.1\r\na b\r\n\r\n": "400 Bad Request",
		request(get, "Host:"):           "400 Bad Request: missing required Host header",
		"GET / HTTP/1.1\r\nA: " + strings.Repeat("a", RequestMax):                                      "431 Request Header Fields Too Large",
		"GET / HTTP/1.1\r\nA: " + strings.Repeat("a", RequestMax) + "\r\n\r\n":                         "431 Request Header Fields Too Large",
		"GET /" + strings.Repeat("a", 2*RequestMax):                                                    "431 Request Header Fields Too Large",
		request(get, "Cookie: "+strings.Repeat("c", RequestMax-len(request(get))-len("Cookie: \r\n"))): "",
	} {
		r := terms.Answer([]byte(in), remote, now)
		if status == "" {
			if r.Peer == nil {
				t.Errorf("a request of %d bytes is refused: %.80q", len(in), r.Answer)
			}
			continue
		}
		if !strings.HasPrefix(string(r.Answer), "HTTP/1.1 "+status+"\r\n") || !strings.HasSuffix(string(r.Answer), status) || !r.Close ||
			r.Used != len(in) {
			t.Errorf("%.60q is answered with %q, close %v", in, r.Answer, r.Close)
		}
	}
	r := terms.Answer([]byte(request(get)+"x"), remote, now)
	if r.Answer != nil || !r.Close || r.Reason != "client sent data before handshake is complete" {
		t.Errorf("data behind the request: %+v", r)
	}
}

// TestKeepsOpen: a client may try again on the connection of a refused request, unless a
// body follows.
func TestKeepsOpen(t *testing.T) {
	for in, open := range map[string]bool{
		request(get, "Upgrade:"):                                  true,
		request(get, "Upgrade:", "Connection: close"):             false,
		request("GET / HTTP/1.0", "Upgrade:"):                     false,
		request("POST / HTTP/1.1", "Content-Length: 5") + "hello": false,
		request("POST / HTTP/1.1", "Transfer-Encoding: chunked"):  false,
	} {
		if r := new(Terms).Answer([]byte(in), remote, now); r.Close == open {
			t.Errorf("%q: close %v", in, r.Close)
		}
	}
}

func TestRedirects(t *testing.T) {
	for from, to := range map[string]string{
		"//leafnode": "/leafnode", "/a/./b": "/a/b", "/a/../b/": "/b/", "/../x?y=/../z": "/x?y=/../z",
	} {
		r := new(Terms).Answer([]byte(request("GET "+from+" HTTP/1.1")), remote, now)
		if !strings.HasPrefix(string(r.Answer), "HTTP/1.1 307 Temporary Redirect\r\n") ||
			!strings.Contains(string(r.Answer), "\r\nLocation: "+to+"\r\n") {
			t.Errorf("%s: %q", from, r.Answer)
		}
	}
}

func TestOrigins(t *testing.T) {
	list := []string{"http://host1.com", "http://host2.com:1234", "http://both.com", "https://both.com"}
	for _, c := range []struct {
		terms        Terms
		host, origin string
		want         string // the reason; "": allowed
	}{
		{Terms{SameOrigin: true}, "host.com", "http://host.com:80", ""},
		{Terms{SameOrigin: true}, "HOST.com", "http://host.COM", ""},
		{Terms{SameOrigin: true}, "host.com", "http://host.com:81", "not same origin"},
		{Terms{SameOrigin: true}, "host.com", "https://host.com:80", "not same origin"},
		{Terms{SameOrigin: true, Secure: true}, "host.com", "http://host.com", "not same origin"},
		{Terms{SameOrigin: true, Secure: true}, "host.com:443", "http://host.com:443", "not same origin"},
		{Terms{SameOrigin: true, Secure: true}, "host.com", "https://host.com", ""},
		{Terms{SameOrigin: true}, "host.com", "", ""},
		{Terms{SameOrigin: true}, "host.com", "null", `parse "null": invalid URI for request`},
		{Terms{SameOrigin: true}, "host:x", "http://host", `parse "//host:x": invalid port ":x" after host`},
		{Terms{Origins: list}, "x", "http://host1.com/some/path", ""},
		{Terms{Origins: list}, "x", "http://host2.com:1234", ""},
		{Terms{Origins: list}, "x", "https://host2.com:1234", "not in the allowed list"},
		{Terms{Origins: list}, "x", "http://host1.com:1234", "not in the allowed list"},
		{Terms{Origins: list}, "x", "http://host3.com", "not in the allowed list"},
		{Terms{Origins: list}, "x", "http://both.com", ""},
		{Terms{Origins: list}, "x", "https://both.com", ""},
		{Terms{Origins: list}, "x", "", ""},
		{Terms{Origins: list, SameOrigin: true}, "x", "http://host1.com", "not same origin"},
		{Terms{Origins: list, SameOrigin: true}, "y.com", "http://y.com", "not in the allowed list"},
		{Terms{}, "x", "http://anything", ""},
	} {
		for _, header := range []string{"Origin", "Sec-WebSocket-Origin"} {
			r := c.terms.Answer([]byte(request(get, "Host: "+c.host, header+": "+c.origin)), remote, now)
			if got := strings.TrimPrefix(r.Reason, "origin not allowed: "); got != c.want || (r.Peer != nil) != (c.want == "") {
				t.Errorf("%+v, host %q, %s %q: %q, want %q", c.terms, c.host, header, c.origin, got, c.want)
			}
		}
	}
}

func FuzzAnswer(f *testing.F) {
	f.Add([]byte(request(get)))
	f.Add([]byte(request("POST //x HTTP/1.0", "Origin: http://a:b")))
	f.Fuzz(func(t *testing.T, b []byte) {
		r := (&Terms{SameOrigin: true, Packs: true}).Answer(b, remote, now)
		if r.Used > len(b) || (r.Used == 0 && len(b) > 2*RequestMax) {
			t.Errorf("%d of %d bytes used", r.Used, len(b))
		}
	})
}

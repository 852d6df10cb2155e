package websocket

import (
	"bufio"
	"crypto/tls"
	"encoding/json"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"strings"
	"syscall"
	"testing"
	"testing/iotest"
	"time"

	"peregrine/conformance/harness"
	"peregrine/internal/testworld/stall"
)

const hello = "CONNECT {\"verbose\":false,\"protocol\":1}\r\nPING\r\n"

// TestRequests: the answers to all kinds of requests.
func TestRequests(t *testing.T) {
	without := func(name string) string {
		var lines []string
		for line := range strings.SplitSeq(request("/"), "\r\n") {
			if !strings.HasPrefix(line, name+":") {
				lines = append(lines, line)
			}
		}
		return strings.Join(lines, "\r\n")
	}
	replaced := func(old, new string) string { return strings.Replace(request("/"), old, new, 1) }
	compare(t, `same_origin: true, headers { X-One: "1" }`, "", func(s *seat) {
		for _, r := range []string{
			request("/"), request("/any/path?a=b"), request("/mqtt"), request("//leafnode"), request("/a/../b/"), request("/./"),
			without("Host"), without("Upgrade"), without("Connection"), without("Sec-WebSocket-Key"), without("Sec-WebSocket-Version"),
			replaced("Connection: Upgrade", "Connection: keep-alive, upgrade"), replaced("websocket", "h2c"), replaced(testKey, "x"),
			replaced(testKey, "AAAA"),
			replaced("Version: 13", "Version: 12"), replaced("GET", "POST"), replaced("HTTP/1.1", "HTTP/1.0"), replaced("HTTP/1.1", "HTTP/9"),
			request("/", "Origin: http://localhost"), request("/", "Origin: http://localhost:81"), request("/", "Origin: http://other"),
			request("/", "Origin: null"),
			request("/", "Nats-No-Masking: true"), request("/", "Sec-WebSocket-Protocol: nats"),
			request("/", "Sec-WebSocket-Extensions: permessage-deflate"),
			"INFO\r\n", "HELLO\r\n\r\n", "GET / HTTP/1.1\r\n\r\n",
			replaced("Host: localhost", "Host: a:b:c\r\nOrigin: http://localhost"),
		} {
			c, answer := s.open(r)
			s.note("%q:\n%s", r, answer)
			_ = c.Close()
		}
		c, answer := s.open(request("/") + "too early")
		s.note("data behind the request: %s", answer)
		_ = c.Close()
		// After a refusal, the next request on the connection counts.
		c, _ = s.open(without("Upgrade"))
		body := make([]byte, len("Bad Request\n"))
		_, err := io.ReadFull(c.r, body)
		harness.Must(t, err)
		_, err = io.WriteString(c, request("/"))
		harness.Must(t, err)
		s.note("%q, then %s", body, c.answer())
	})
}

// TestOrigins: the list of origins may have a host twice, with different schemes.
func TestOrigins(t *testing.T) {
	compare(t, `allowed_origins: ["http://a", "https://a", "http://b:1234"]`, "", func(s *seat) {
		for _, origin := range []string{"http://a", "https://a", "http://A/path", "http://a:81", "http://b", "http://b:1234", "https://b:1234",
			"http://c", "a"} {
			_, answer := s.open(request("/", "Origin: "+origin))
			s.note("%s: %s", origin, answer)
		}
		_, answer := s.open(request("/"))
		s.note("none: %s", answer)
	})
}

// TestRefusalsAreLogged: the log says why a request was refused.
func TestRefusalsAreLogged(t *testing.T) {
	compare(t, "", "", func(s *seat) {
		c, _ := s.open(strings.Replace(request("/"), "13", "12", 1))
		s.note("%s", s.Await(regexpQuote(c.LocalAddr().String()) + ` - (websocket handshake error: .*)`)[1])
	})
}

func regexpQuote(s string) string { return strings.ReplaceAll(s, ".", `\.`) }

// TestFrames: what clients send and get, frame by frame.
func TestFrames(t *testing.T) {
	compare(t, "", "max_payload: 4096, max_control_line: 512", func(s *seat) {
		for _, c := range []struct {
			what string
			raw  [][]byte
		}{
			{"text", [][]byte{frame(0x81, hello)}},
			{"binary", [][]byte{frame(0x82, hello)}},
			{"old protocol", [][]byte{frame(0x82, harness.ConnectLine()+"PING\r\n")}},
			{"verbose", [][]byte{frame(0x82, "CONNECT {\"verbose\":true}\r\nPING\r\n")}},
			{"fragments with a ping between", [][]byte{frame(0x02, "PI"), frame(0x89, "a"), frame(0x8a, "x"), frame(0x80, "NG\r\n")}},
			{"empty fragments", [][]byte{frame(0x02, ""), frame(0x00, "PING\r\n"), frame(0x80, ""), frame(0x82, "")}},
			{"larger than the largest payload",
				[][]byte{frame(0x82, hello+"SUB a 1\r\n"+strings.Repeat("PUB a 1000\r\n"+strings.Repeat("x", 1000)+"\r\n", 6)+"PING\r\n")}},
			{"too large", [][]byte{frame(0x82, "PUB foo 99999999\r\n")}},
			{"close", [][]byte{frame(0x88, "\x03\xe8bye")}},
			{"empty close", [][]byte{frame(0x88, "")}},
			{"close with a text that is no UTF-8", [][]byte{frame(0x88, "\x03\xe8\xff\xff")}},
		} {
			k, _ := s.open(request("/"))
			first, payload, err := k.read()
			harness.Must(t, err)
			if c.what == "text" {
				s.note("%02x %s", first, s.plainInfo(string(payload)))
			}
			k.talk(c.what, c.raw...)
			_ = k.Close()
		}
	})
}

// TestViolations: a client that breaks the protocol is closed, and what it sent before has
// its effect.
func TestViolations(t *testing.T) {
	compare(t, "", "", func(s *seat) {
		sub, _ := s.open(request("/"))
		sub.talk("subscriber", frame(0x82, hello+"SUB a 1\r\n"))
		for what, raw := range map[string][]byte{
			"RSV2": frame(0xa2, "x"), "packed": frame(0xc2, "x"), "no mask": []byte("\x82\x01x"), "long ping": frame(0x89, strings.Repeat("a", 126)),
			"ping in fragments": frame(0x09, ""), "continuation first": frame(0x80, "x"), "opcode 3": frame(0x83, ""),
			"message in a message": append(frame(0x02, ""), frame(0x82, "")...),
			"long length":          []byte("\x82\xff\xff\xff\xff\xff\xff\xff\xff\xffaaaa"),
			"close of one byte":    frame(0x88, "a"), "status 1005": frame(0x88, "\x03\xed"), "no operation": frame(0x82, "XXXX\r\n"),
		} {
			k, _ := s.open(request("/"))
			_, err := k.Write(append(frame(0x82, hello+"PUB a 1\r\n1\r\n"), raw...))
			harness.Must(t, err)
			if heard := k.hear(); !strings.HasSuffix(heard, "<end>") {
				s.note("%s is no reason to close: %s", what, heard)
			}
			first, payload, err := sub.read()
			harness.Must(t, err)
			if first != 0x82 || string(payload) != "MSG a 1 1\r\n1\r\n" {
				s.note("%s: the subscriber received %02x %q", what, first, payload)
			}
		}
	})
}

// TestCompression: compressed and plain messages in both directions.
func TestCompression(t *testing.T) {
	const deflate = "Sec-WebSocket-Extensions: permessage-deflate; client_max_window_bits"
	compare(t, "compression: true", "max_payload: 4096", func(s *seat) {
		text := strings.Repeat("text ", 40)
		_, answer := s.open(request("/", deflate))
		s.note("%s", answer)
		for _, c := range []struct {
			what string
			raw  [][]byte
		}{
			{"packed", [][]byte{frame(0xc2, packed(hello))}},
			{"in fragments", [][]byte{frame(0x42, packed("PING\r\n")[:3]), frame(0x89, "between"), frame(0x80, packed("PING\r\n")[3:])}},
			{"echoes", [][]byte{frame(0xc2, packed(hello+"SUB a 1\r\nPUB a 200\r\n"+text+"\r\n")), frame(0x82, "PUB a 1\r\nx\r\n")}},
			{"64 messages", [][]byte{frame(0xc2, packed(strings.Repeat("PUB a 1\r\nx\r\n", 64))), frame(0xc2, packed("PING\r\n"))}},
			{"payload over the limit", [][]byte{frame(0xc2, packed("PUB a 5000\r\n"+strings.Repeat("x", 5000)+"\r\n"))}},
		} {
			k, _ := s.open(request("/", deflate))
			_, _, err := k.read()
			harness.Must(t, err)
			k.talk(c.what, c.raw...)
			_ = k.Close()
		}
		k, _ := s.open(request("/", deflate))
		_, err := k.Write(frame(0xc2, "\xff\xff\xff\xff"))
		harness.Must(t, err)
		if heard := k.hear(); !strings.HasSuffix(heard, "<end>") {
			s.note("not closed: %s", heard)
		}
		s.Await(`wid:\d+ - read error: .*corrupt`)
	})
}

// Compression changes no limit: a compressed message may contain several payloads of the largest size.
func TestCompressionKeepsMaxPayload(t *testing.T) {
	s := start(t, harness.Peregrine, "compression: true", "")
	k, _ := s.open(request("/", "Sec-WebSocket-Extensions: permessage-deflate"))
	_, _, err := k.read()
	harness.Must(t, err)
	k.talk("login", frame(0x82, hello))
	largest := "PUB a 1048576\r\n" + strings.Repeat("x", 1<<20) + "\r\n"
	k.talk("largest messages", frame(0xc2, packed(strings.Repeat(largest, 3)+"PING\r\n")))
	if heard := s.out.String(); strings.Count(heard, "PONG") != 2 {
		t.Errorf("the client hears %s", heard)
	}
}

// browser is the beginning of what browsers say of themselves.
const browser = "User-Agent: Mozilla/5.0 Chrome/120 Safari/537"

// stream reads size bytes of the stream in the frames for a browser. These have at most 4096
// bytes.
func (c *client) stream(size int) string {
	c.s.t.Helper()
	var got strings.Builder
	var message []byte
	for got.Len() < size {
		first, payload, err := c.read()
		harness.Must(c.s.t, err)
		if len(payload) > 4096 {
			c.s.t.Fatalf("a frame has %d bytes", len(payload))
		}
		if first&0x40 == 0 && len(message) == 0 && first&0x0f == 2 {
			got.Write(payload)
			continue
		}
		message = append(message, payload...)
		if first&0x80 != 0 {
			got.WriteString(unpacked(message))
			message = nil
		}
	}
	return got.String()
}

// TestBrowserFrames: a browser gets frames of at most 4096 bytes, and its message whole.
func TestBrowserFrames(t *testing.T) {
	harness.Each(t, func(t *testing.T, which harness.Seat) {
		s := start(t, which, "compression: true", "")
		for _, extension := range []string{"X: y", "Sec-WebSocket-Extensions: permessage-deflate"} {
			k, _ := s.open(request("/", browser, extension))
			_, _, err := k.read() // INFO
			harness.Must(t, err)
			content := strings.Repeat("x", 204813) + "\r\n"
			_, err = k.Write(frame(0x82, harness.ConnectLine()+"SUB a 1\r\nPUB a 204813\r\n"+content))
			harness.Must(t, err)
			want := "MSG a 1 204813\r\n" + content
			if got := k.stream(len(want)); got != want {
				t.Errorf("the message begins with %.40q and has %d bytes", got, len(got))
			}
		}
	})
}

// TestCloseReasons: what a client hears when a limit ends its connection.
func TestCloseReasons(t *testing.T) {
	compare(t, "", "max_connections: 2, max_subscriptions: 1, max_control_line: 200", func(s *seat) {
		first, _ := s.open(request("/"))
		first.talk("one", frame(0x82, hello))
		limited, _ := s.open(request("/"))
		limited.talk("two", frame(0x82, hello+"SUB a 1\r\nSUB b 2\r\n"), frame(0x82, "SUB "+strings.Repeat("a", 300)+" 3\r\n"))
		harness.Poll(s.t, "there is room again", func() bool { return len(s.connections()) == 1 })
		next, _ := s.open(request("/"))
		next.talk("another one", frame(0x82, hello))
		full, _ := s.open(request("/"))
		s.note("too many: %s", full.hear())
	})
}

// letIn returns a connection that was open in time. A stall may cause another attempt.
func (s *seat) letIn() (c *client) {
	s.t.Helper()
	harness.Must(s.t, stall.Retry(s.t, 500*time.Millisecond, func(int) error {
		c = &client{Conn: s.dial(), s: s}
		c.r = bufio.NewReader(c.Conn)
		if _, err := io.WriteString(c, request("/")); err != nil {
			return err
		}
		if answer := c.answer(); !strings.Contains(answer, " 101 ") {
			return fmt.Errorf("the handshake is answered with %q", answer)
		}
		return nil
	}))
	return c
}

// TestHandshakeTimeout: a client that sends no request is closed, without a word, and one
// that has sent it is not.
func TestHandshakeTimeout(t *testing.T) {
	compare(t, `handshake_timeout: "1s"`, "", func(s *seat) {
		in := s.letIn()
		for _, part := range []string{"", "GET / HTTP/1.1\r\n"} {
			nc := s.dial()
			_, err := io.WriteString(nc, part)
			harness.Must(t, err)
			b, err := io.ReadAll(nc)
			s.note("%q: %q %s", part, b, ended(err))
		}
		in.talk("still there", frame(0x82, hello))
	})
	block, client := certificate(t)
	compare(t, "handshake_timeout: \"1s\"\n"+block, "", func(s *seat) {
		s.secure = client
		in := s.letIn()
		s.secure = nil
		for _, part := range []string{"", "\x16\x03\x01"} {
			nc := s.dial()
			_, err := io.WriteString(nc, part)
			harness.Must(t, err)
			b, err := io.ReadAll(nc)
			s.note("TLS, %q: %q %s", part, b, ended(err))
			s.Await(`websocket: .*` + regexpQuote(nc.LocalAddr().String()) + `.*timeout`)
		}
		in.talk("still there", frame(0x82, hello))
	})
}

// TestProxyHeader: a proxy may name its client before the request, with TLS and without.
// nats-server has this for other clients only.
func TestProxyHeader(t *testing.T) {
	secured, secure := certificate(t)
	for _, block := range []string{"", secured} {
		s := start(t, harness.Peregrine, block, "proxy_protocol: true, peregrine { proxy_addresses: 127.0.0.1 }")
		for _, header := range []string{"", "PROXY TCP4 1.2.3.4 5.6.7.8 80 4222\r\n"} {
			k := &client{Conn: s.dial(), s: s}
			_, err := io.WriteString(k, header)
			harness.Must(t, err)
			if block != "" {
				k.Conn = tls.Client(k.Conn, secure)
			}
			k.r = bufio.NewReader(k.Conn)
			_, err = io.WriteString(k, request("/"))
			harness.Must(t, err)
			k.answer()
			k.talk("", frame(0x82, hello))
			from := k.LocalAddr().String()
			if header != "" {
				from = "1.2.3.4:80"
			}
			s.Await(regexpQuote(from) + ` - wid:\d+ - Client connection created`)
		}
	}
}

// TestPayloadLimit: a compressed message with a payload that is one byte too long.
func TestPayloadLimit(t *testing.T) {
	for limit, option := range map[int]string{1 << 20: "", 2 << 20: "max_payload: 2MB", 4 << 10: "max_payload: 4KB"} {
		compare(t, "compression: true", option, func(s *seat) {
			k, _ := s.open(request("/", "Sec-WebSocket-Extensions: permessage-deflate"))
			_, _, err := k.read()
			harness.Must(t, err)
			k.talk("one byte too many", frame(0xc2, packed(fmt.Sprintf("PUB a %d\r\n%s\r\n", limit+1, strings.Repeat("x", limit+1)))))
		})
	}
}

// TestSlowReader: a client reads a few bytes at a time. It receives all messages whole, and
// the answer to its ping between two frames.
func TestSlowReader(t *testing.T) {
	random := rand.New(rand.NewPCG(harness.Seed(t), 0))
	var want strings.Builder
	publish := []byte(harness.ConnectLine())
	for range 100 {
		data := make([]byte, random.IntN(20_000))
		for i := range data {
			data[i] = byte(random.IntN(1 << random.IntN(9)))
		}
		publish = fmt.Appendf(publish, "PUB a %d\r\n%s\r\n", len(data), data)
		fmt.Fprintf(&want, "MSG a 1 %d\r\n%s\r\n", len(data), data)
	}
	for _, block := range []string{"", "compression: true"} {
		harness.Each(t, func(t *testing.T, which harness.Seat) {
			s := start(t, which, block, `write_deadline: "100s"`)
			k, _ := s.open(request("/", "Sec-WebSocket-Extensions: permessage-deflate"))
			harness.Must(t, k.Conn.(*net.TCPConn).SetReadBuffer(16<<10))
			k.talk("subscribe", frame(0x82, hello+"SUB a 1\r\n"))
			publisher, _ := s.open(request("/"))
			publisher.talk("publish", frame(0x82, string(publish)))
			_, err := k.Write(frame(0x89, "between"))
			harness.Must(t, err)
			k.r = bufio.NewReaderSize(iotest.OneByteReader(bufio.NewReaderSize(k.Conn, 1000)), 16)
			var got strings.Builder
			pongs := 0
			for got.Len() < want.Len() || pongs == 0 {
				first, payload, err := k.read()
				harness.Must(t, err)
				switch first {
				case 0x82:
					got.Write(payload)
				case 0xc2:
					got.WriteString(unpacked(payload))
				case 0x8a:
					pongs++
				default:
					t.Fatalf("unexpected frame %02x", first)
				}
			}
			if got.String() != want.String() {
				t.Error("the messages are damaged")
			}
			harness.Poll(t, "nothing waits for the client", func() bool { return s.pending() == 0 })
		})
	}
}

// connection is what /connz shows of a client.
type connection struct {
	Pending int `json:"pending_bytes"`
}

func (s *seat) connections() []connection {
	s.t.Helper()
	r, err := http.Get("http://" + s.Monitor + "/connz")
	harness.Must(s.t, err)
	defer r.Body.Close()
	var v struct{ Connections []connection }
	harness.Must(s.t, json.NewDecoder(r.Body).Decode(&v))
	return v.Connections
}

// pending returns the number of bytes that wait for all clients.
func (s *seat) pending() (n int) {
	s.t.Helper()
	for _, c := range s.connections() {
		n += c.Pending
	}
	return n
}

// TestPingInterval: WebSocket clients are asked more often than others, and closed if they
// do not answer.
func TestPingInterval(t *testing.T) {
	compare(t, `ping_interval: "150ms"`, "ping_max: 2", func(s *seat) {
		k, _ := s.open(request("/"))
		k.pings = true
		_, err := k.Write(frame(0x82, harness.ConnectLine()))
		harness.Must(t, err)
		_, _, err = k.read()
		harness.Must(t, err)
		s.note("%s", k.hear())
	})
}

// TestLameDuck: clients are told to go elsewhere, and are closed after a while.
func TestLameDuck(t *testing.T) {
	compare(t, "", `lame_duck_grace_period: "1s", lame_duck_duration: "30s"`, func(s *seat) {
		k, _ := s.open(request("/"))
		k.talk("open", frame(0x82, hello))
		s.Signal(syscall.SIGUSR2)
		s.note("%s", k.hear())
	})
}

// TestShutdown: clients are told that the server ends.
func TestShutdown(t *testing.T) {
	compare(t, "", "", func(s *seat) {
		k, _ := s.open(request("/"))
		k.talk("open", frame(0x82, hello))
		s.Stop()
		s.note("%s", k.hear())
		nc, err := net.DialTimeout("tcp", s.web, time.Second)
		if err == nil {
			_ = nc.Close()
			s.t.Error("the listener is still there")
		}
	})
}

package websocket

import (
	"bufio"
	"bytes"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/binary"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"math/big"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/klauspost/compress/flate"

	"peregrine/conformance/harness"
)

// seat is a server with a listener for WebSocket and a diary of what clients saw.
type seat struct {
	*harness.Server
	t      *testing.T
	web    string // address of the listener
	secure *tls.Config
	out    strings.Builder
}

// compare runs fn with a server of each kind and compares the diaries. block is the
// content of websocket { }, more the rest of the configuration.
func compare(t *testing.T, block, more string, fn func(s *seat)) {
	t.Helper()
	harness.Compare(t, func(t *testing.T, which harness.Seat) string {
		s := start(t, which, block, more)
		fn(s)
		return s.out.String()
	})
}

func start(t *testing.T, which harness.Seat, block, more string) *seat {
	t.Helper()
	if !strings.Contains(block, "tls") {
		block += "\nno_tls: true"
	}
	file := filepath.Join(t.TempDir(), "server.conf")
	harness.Must(t, os.WriteFile(file, []byte("websocket { host: 127.0.0.1, port: -1\n"+block+"\n}\n"+more), 0o600))
	s := &seat{t: t, Server: harness.Start(t, which, "-c", file, "-m", "-1", "-D")}
	s.web = s.Await(`Listening for websocket clients on wss?://(\S+)$`)[1]
	return s
}

func (s *seat) note(format string, args ...any) { fmt.Fprintf(&s.out, format+"\n", args...) }

// dial opens a connection to the listener, with TLS if the seat has it.
func (s *seat) dial() net.Conn {
	s.t.Helper()
	nc, err := net.Dial("tcp", s.web)
	harness.Must(s.t, err)
	s.t.Cleanup(func() { _ = nc.Close() })
	_ = nc.SetDeadline(time.Now().Add(harness.Patience))
	if s.secure != nil {
		nc = tls.Client(nc, s.secure)
	}
	return nc
}

const testKey = "AAAAAAAAAAAAAAAAAAAAAA=="

// request is a request for path that the listener accepts, with further lines.
func request(path string, lines ...string) string {
	return "GET " + path + " HTTP/1.1\r\nHost: localhost\r\nUpgrade: websocket\r\nConnection: Upgrade\r\nSec-WebSocket-Key: " + testKey +
		"\r\nSec-WebSocket-Version: 13\r\n" + strings.Join(append(lines, ""), "\r\n") + "\r\n"
}

// client is a connection that speaks in frames.
type client struct {
	net.Conn
	s     *seat
	r     *bufio.Reader
	packs bool // the server packs messages of more than 64 bytes
	pings bool // read returns what the server asks by itself
}

// serverPing is what a server says to a client some seconds after the login: a slow run sees it.
const serverPing = "PING\r\n"

// open sends a request and reads the answer, which it returns without the date.
func (s *seat) open(request string) (*client, string) {
	s.t.Helper()
	c := &client{Conn: s.dial(), s: s}
	c.r = bufio.NewReaderSize(c.Conn, 1<<20)
	_, err := io.WriteString(c.Conn, request)
	harness.Must(s.t, err)
	answer := c.answer()
	c.packs = strings.Contains(answer, "permessage-deflate")
	return c, answer
}

var date = regexp.MustCompile(`Date: [^\r]*\r\n`)

// answer reads an answer's head.
func (c *client) answer() string {
	var head strings.Builder
	for {
		line, err := c.r.ReadString('\n')
		head.WriteString(line)
		if err != nil {
			return head.String() + ended(err)
		}
		if line == "\r\n" {
			return date.ReplaceAllString(head.String(), "")
		}
	}
}

// ended words an error of a connection that the server has closed.
func ended(err error) string {
	if e := net.Error(nil); errors.As(err, &e) && e.Timeout() {
		return "<no answer>"
	}
	return "<end>"
}

// frame is a masked frame.
func frame(first byte, payload string) []byte {
	b := []byte{first}
	switch n := len(payload); {
	case n <= 125:
		b = append(b, 0x80|byte(n))
	case n <= 0xffff:
		b = binary.BigEndian.AppendUint16(append(b, 0x80|126), uint16(n))
	default:
		b = binary.BigEndian.AppendUint64(append(b, 0x80|127), uint64(n))
	}
	key := [4]byte{1, 2, 3, 0xfe}
	b = append(b, key[:]...)
	for i := range len(payload) {
		b = append(b, payload[i]^key[i&3])
	}
	return b
}

// packed is payload as a client compresses it.
func packed(payload string) string {
	var b strings.Builder
	w, _ := flate.NewWriter(&b, 1)
	_, _ = io.WriteString(w, payload)
	_ = w.Flush()
	return strings.TrimSuffix(b.String(), "\x00\x00\xff\xff")
}

// read returns the next frame of the server, without a PING.
func (c *client) read() (first byte, payload []byte, err error) {
	for {
		first, payload, err = c.any()
		if err != nil || c.pings || first&0x40 != 0 || first&0x0f > 2 || !bytes.Contains(payload, []byte(serverPing)) {
			return first, payload, err
		}
		if payload = bytes.ReplaceAll(payload, []byte(serverPing), nil); len(payload) > 0 {
			return first, payload, nil
		}
	}
}

// any returns the next frame of the server.
func (c *client) any() (first byte, payload []byte, err error) {
	var head [2]byte
	if _, err = io.ReadFull(c.r, head[:]); err != nil {
		return 0, nil, err
	}
	n := uint64(head[1])
	if size := map[byte]int{126: 2, 127: 8}[head[1]]; size > 0 {
		var long [8]byte
		if _, err = io.ReadFull(c.r, long[8-size:]); err != nil {
			return 0, nil, err
		}
		n = binary.BigEndian.Uint64(long[:])
	}
	payload = make([]byte, n)
	_, err = io.ReadFull(c.r, payload)
	return head[0], payload, err
}

// unpacked is the content of a compressed message, without a PING.
func unpacked(b []byte) string {
	out, _ := io.ReadAll(flate.NewReader(io.MultiReader(strings.NewReader(string(b)),
		strings.NewReader("\x00\x00\xff\xff\x01\x00\x00\xff\xff"))))
	return strings.ReplaceAll(string(out), serverPing, "")
}

var infoLine = regexp.MustCompile(`INFO (\{.*?\}) \r\n`)

// plainInfo leaves in an INFO what both servers have in common.
func (s *seat) plainInfo(text string) string {
	return infoLine.ReplaceAllStringFunc(text, func(line string) string {
		var info map[string]any
		if err := json.Unmarshal([]byte(infoLine.FindStringSubmatch(line)[1]), &info); err != nil {
			return err.Error()
		}
		for _, name := range []string{"server_id", "server_name", "git_commit", "go", "client_id", "xkey", "nonce"} {
			if _, there := info[name]; there {
				info[name] = "?"
			}
		}
		if _, port, _ := net.SplitHostPort(s.web); fmt.Sprint(info["port"]) == port {
			info["port"] = "that of the listener"
		}
		b, _ := json.Marshal(info)
		return "INFO " + string(b) + "\r\n"
	})
}

// talk sends raw bytes at once, because what a server reads together it answers together. It
// notes the frames that answer them.
func (c *client) talk(what string, raw ...[]byte) {
	c.s.t.Helper()
	_, _ = c.Write(bytes.Join(append(raw, frame(0x89, "nearly")), nil)) // the server may have closed the connection
	c.s.note("%s: %s", what, c.hear())
}

// hear describes the frames up to the answer to the ping "last", or to the end. That ping
// is sent when "nearly" was answered: a pong may overtake the data before it once.
func (c *client) hear() string {
	var out []string
	for {
		first, payload, err := c.read()
		if err != nil {
			return strings.Join(append(out, ended(err)), ", ")
		}
		text := string(payload)
		if first == 0x8a && text == "nearly" {
			_, _ = c.Write(frame(0x89, "last"))
			continue
		}
		if first == 0x8a && text == "last" {
			return strings.Join(out, ", ")
		}
		if first&0x40 != 0 {
			text = unpacked(payload)
		}
		if first&0xbf == 0x82 {
			if packed := first&0x40 != 0; packed != (c.packs && len(text) > 64) {
				out = append(out, fmt.Sprintf("a frame of %d bytes, packed: %v", len(text), packed))
			}
			first = 0x82
		}
		if n := len(out); first == 0x82 && n > 0 && strings.HasPrefix(out[n-1], "82 ") {
			// How many frames the stream comes in depends on when it is written.
			out[n-1] = strings.TrimSuffix(out[n-1], `"`) + strings.TrimPrefix(fmt.Sprintf("%q", c.s.plainInfo(text)), `"`)
			continue
		}
		out = append(out, fmt.Sprintf("%02x %q", first, c.s.plainInfo(text)))
	}
}

// certificate makes a certificate for 127.0.0.1 that is its own authority, and returns the
// block tls of a configuration and what a client needs.
func certificate(t *testing.T) (block string, client *tls.Config) {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	harness.Must(t, err)
	c := &x509.Certificate{
		SerialNumber: big.NewInt(1), Subject: pkix.Name{CommonName: "web", OrganizationalUnit: []string{"NATS.io"}},
		IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)}, DNSNames: []string{"localhost"},
		NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().Add(time.Hour), IsCA: true, BasicConstraintsValid: true,
		KeyUsage:    x509.KeyUsageDigitalSignature | x509.KeyUsageCertSign,
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
	}
	der, err := x509.CreateCertificate(rand.Reader, c, c, &key.PublicKey, key)
	harness.Must(t, err)
	raw, err := x509.MarshalPKCS8PrivateKey(key)
	harness.Must(t, err)
	folder := t.TempDir()
	certFile, keyFile := filepath.Join(folder, "cert.pem"), filepath.Join(folder, "key.pem")
	harness.Must(t, os.WriteFile(certFile, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}), 0o600))
	harness.Must(t, os.WriteFile(keyFile, pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: raw}), 0o600))
	leaf, err := x509.ParseCertificate(der)
	harness.Must(t, err)
	pool := x509.NewCertPool()
	pool.AddCert(leaf)
	own := tls.Certificate{Certificate: [][]byte{der}, PrivateKey: key}
	return fmt.Sprintf("tls { cert_file: %q, key_file: %q, ca_file: %q }", certFile, keyFile, certFile),
		&tls.Config{RootCAs: pool, ServerName: "127.0.0.1", Certificates: []tls.Certificate{own}}
}

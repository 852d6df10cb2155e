package logins

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"encoding/base64"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"strings"
	"time"

	"github.com/gorilla/websocket"

	"peregrine/conformance/harness"
)

// way is a kind of connection.
type way struct {
	name     string
	listener string // whose port it uses
	path     string // of the request for WebSocket; "": none
	speaks   protocol
}

type protocol uint8

const (
	speaksClient protocol = iota
	speaksMQTT
	speaksLeaf
	speaksRoute
	speaksGateway
	speaksHTTP
)

var (
	byClient    = way{"client", "client", "", speaksClient}
	byWebSocket = way{"websocket", "websocket", "/", speaksClient}
	byHTTP      = way{"http", "http", "", speaksHTTP}
	inProcess   = way{"in-process", "", "", speaksClient}

	userWays = []way{
		byClient, byWebSocket, byHTTP,
		{"mqtt", "mqtt", "", speaksMQTT}, {"mqtt-ws", "websocket", "/mqtt", speaksMQTT},
		{"leaf", "leafnodes", "", speaksLeaf}, {"leaf-ws", "websocket", "/leafnode", speaksLeaf},
	}
	serverWays = []way{{"route", "cluster", "", speaksRoute}, {"gateway", "gateway", "", speaksGateway}}
)

// carries reports whether the way can express the caller. secure tells whether its listener has TLS.
func (w way) carries(c caller, secure bool) bool {
	switch {
	case c.cert != "" && !secure, c.cookies && w.path == "", c.silent && w.speaks != speaksClient:
		return false
	case w.speaks == speaksMQTT && c.user == "sys": // MQTT needs JetStream, which the system account cannot have
		return false
	case w.speaks == speaksMQTT, w.speaks == speaksHTTP:
		return c.key == nil && c.nkey == "" && c.proxy == nil && (c.token+c.jwt == "" || c.user == "")
	}
	return true
}

// visit is a connection that has tried to log in. The error of each step means a refusal, unless it is a timeout.
type visit struct {
	way  way
	name string // unique; the name of the client or server, MQTT's client id, or the subject of an HTTP subscription
	id   uint64 // from INFO

	conn    net.Conn
	in      *bufio.Reader
	account string // of a leaf node
}

// info is the part of an INFO line that a login needs.
type info struct {
	ID           uint64 `json:"client_id"`
	Nonce        string `json:"nonce"`
	TLSRequired  bool   `json:"tls_required"`
	TLSAvailable bool   `json:"tls_available"`
	Account      string `json:"remote_account"`
}

func (v *visit) use(conn net.Conn) {
	v.conn, v.in = conn, bufio.NewReader(conn)
	v.extend()
}

func (v *visit) extend() { _ = v.conn.SetDeadline(time.Now().Add(harness.Patience)) } // a closed connection fails in its next step

// serverTimeout is the value of all timeouts in the configurations.
const serverTimeout = time.Minute

// timedLogin tells a refusal from a connection that the server has closed at a timeout. nats-server does that without a CONNACK if
// the setup of MQTT's streams gets no answer.
func (v *visit) timedLogin(s *site, c caller) error {
	begun := time.Now()
	err := v.login(s, c)
	if err != nil && time.Since(begun) >= serverTimeout {
		return fmt.Errorf("%w: %w", os.ErrDeadlineExceeded, err)
	}
	return err
}

func (v *visit) login(s *site, c caller) error {
	if v.way.speaks == speaksHTTP {
		return v.subscribe(s, c)
	}
	if err := v.dial(s, c); err != nil {
		return err
	}
	if v.way.speaks == speaksMQTT {
		return v.connectMQTT(c)
	}
	greeting, err := v.info()
	if err != nil {
		return err
	}
	v.id = greeting.ID
	lateTLS := v.way == byClient || (v.way.speaks == speaksLeaf && v.way.path == "")
	if lateTLS && (greeting.TLSRequired || (greeting.TLSAvailable && c.cert != noCertificate)) {
		v.use(tls.Client(v.conn, s.keys.clientTLS(c.cert)))
	}
	if !c.silent {
		if _, err := io.WriteString(v.conn, v.connectLines(c, greeting.Nonce)); err != nil {
			return err
		}
	}
	for v.way.speaks == speaksLeaf && v.account == "" {
		answer, err := v.info()
		if err != nil {
			return err
		}
		v.account = answer.Account
	}
	return v.ping()
}

// errUnreachable is no refusal: the test cannot reach its case.
var errUnreachable = errors.New("cannot reach the server")

func (v *visit) dial(s *site, c caller) (err error) {
	var conn net.Conn
	if v.way == inProcess {
		conn, err = s.inProcess()
		conn = &queuedConn{Conn: conn}
	} else {
		conn, err = net.Dial("tcp", s.address[v.way.listener])
	}
	if err != nil {
		return fmt.Errorf("%w: %w", errUnreachable, err)
	}
	if s.setting.secure(v.way) && v.way.listener != "client" && v.way.listener != "leafnodes" {
		conn = tls.Client(conn, s.keys.clientTLS(c.cert))
	}
	v.use(conn)
	if v.way.path == "" {
		return nil
	}
	dialer := websocket.Dialer{NetDial: func(string, string) (net.Conn, error) { return conn, nil }}
	if v.way.speaks == speaksMQTT {
		dialer.Subprotocols = []string{"mqtt"}
	}
	header := http.Header{}
	if c.cookies {
		header.Set("Cookie", fmt.Sprintf("u=%s; p=%s; t=%s; j=%s", c.user, c.pass, c.token, c.jwt))
	}
	ws, _, err := dialer.Dial("ws://"+s.address["websocket"]+v.way.path, header)
	if err == nil {
		v.use(&webConn{Conn: conn, ws: ws})
	}
	return err
}

// connectLines returns CONNECT, and the INFO of a route or gateway.
func (v *visit) connectLines(c caller, nonce string) string {
	fields := map[string]any{"verbose": false, "name": v.name}
	sign := func(field string, key *harness.Key) {
		if key != nil {
			fields[field] = base64.RawURLEncoding.EncodeToString(harness.Value(key.Sign([]byte(nonce))))
		}
	}
	sign("sig", c.key)
	sign("proxy_sig", c.proxy)
	if !c.cookies {
		fields["user"], fields["pass"], fields["auth_token"], fields["jwt"], fields["nkey"] = c.user, c.pass, c.token, c.jwt, c.nkey
	}
	about := ""
	switch v.way.speaks {
	case speaksRoute:
		fields["cluster"] = clusterName
		about = fmt.Sprintf(`INFO {"server_id":%[1]q,"server_name":%[1]q,"cluster":%q}`+"\r\n", v.name, clusterName)
	case speaksGateway:
		fields["gateway"] = v.name
		about = fmt.Sprintf(`INFO {"server_id":%[1]q,"server_name":%[1]q,"gateway":%[1]q}`+"\r\n", v.name)
	}
	return "CONNECT " + string(harness.Value(json.Marshal(fields))) + "\r\n" + about
}

// await returns the rest of the next line that begins with verb.
func (v *visit) await(verb string) (string, error) {
	for {
		line, err := v.in.ReadString('\n')
		if err != nil {
			return "", err
		}
		if strings.HasPrefix(line, "-ERR") {
			return "", errors.New(strings.TrimSpace(line))
		}
		if rest, found := strings.CutPrefix(line, verb); found {
			return rest, nil
		}
	}
}

func (v *visit) info() (i info, err error) {
	text, err := v.await("INFO")
	if err == nil {
		err = json.Unmarshal([]byte(text), &i)
	}
	return i, err
}

// ping makes two round trips. A server reads nothing while it decides, and may answer the first in the turn that closes the connection.
func (v *visit) ping() (err error) {
	v.extend()
	for i := 0; i < 2 && err == nil; i++ {
		if v.way.speaks == speaksMQTT {
			err = v.pingMQTT()
		} else if _, err = io.WriteString(v.conn, "PING\r\n"); err == nil {
			_, err = v.await("PONG")
		}
	}
	return err
}

// pingMQTT accepts only a PINGRESP. nats-server sends a second CONNACK before it closes a connection that a reload has revoked.
func (v *visit) pingMQTT() error {
	answer, err := v.exchange([]byte{0xc0, 0}, 2)
	if err == nil && answer[0] != 0xd0 {
		return fmt.Errorf("answer %x to PINGREQ", answer)
	}
	return err
}

func (v *visit) exchange(packet []byte, size int) (answer []byte, err error) {
	answer = make([]byte, size)
	if _, err = v.conn.Write(packet); err == nil {
		_, err = io.ReadFull(v.in, answer)
	}
	return answer, err
}

// connectMQTT logs in with MQTT 3.1.1. A token or JWT is the password, which needs some user name.
func (v *visit) connectMQTT(c caller) error {
	text := func(b []byte, s string) []byte { return append(binary.BigEndian.AppendUint16(b, uint16(len(s))), s...) }
	flags, payload := byte(0x02), text(nil, v.name)
	if secret := cmp.Or(c.pass, c.token, c.jwt); !c.cookies && c.user+secret != "" {
		flags, payload = flags|0x80, text(payload, cmp.Or(c.user, "device"))
		if secret != "" {
			flags, payload = flags|0x40, text(payload, secret)
		}
	}
	body := append(append(text(nil, "MQTT"), 4, flags, 0, 0), payload...)
	answer, err := v.exchange(append(binary.AppendUvarint([]byte{0x10}, uint64(len(body))), body...), 4)
	switch {
	case err != nil:
		return err
	case answer[0] != 0x20 || (answer[3] != 0 && answer[3] != 5):
		return fmt.Errorf("%w: answer %x to CONNECT", errUnreachable, answer)
	case answer[3] == 5:
		return errors.New("not authorized")
	}
	return nil
}

// subscribe opens a stream of events in the HTTP API.
func (v *visit) subscribe(s *site, c caller) error {
	if err := v.dial(s, c); err != nil {
		return err
	}
	r := harness.Value(http.NewRequestWithContext(context.Background(), http.MethodGet, "http://localhost/v1/nats/subjects/"+v.name, nil))
	if secret := c.token + c.jwt; secret != "" {
		r.Header.Set("Authorization", "Bearer "+secret)
	} else if c.user+c.pass != "" {
		r.SetBasicAuth(c.user, c.pass)
	}
	if err := r.Write(v.conn); err != nil {
		return err
	}
	response, err := http.ReadResponse(v.in, r)
	switch {
	case err != nil:
		return err
	case response.StatusCode == http.StatusUnauthorized:
		return errors.New(response.Status)
	case response.StatusCode != http.StatusOK:
		return fmt.Errorf("%w: %s", errUnreachable, response.Status)
	}
	v.in = bufio.NewReader(response.Body)
	return nil
}

// awaitEnd waits for the end of a stream of events, but not for long. The list of connections then tells whether it has come.
func (v *visit) awaitEnd() {
	_ = v.conn.SetDeadline(time.Now().Add(harness.Patience / 4))
	_, _ = io.Copy(io.Discard, v.in)
}

// undecided reports whether err is neither an admission nor a refusal.
func undecided(err error) bool {
	timeout, ok := errors.AsType[net.Error](err)
	return (ok && timeout.Timeout()) || errors.Is(err, os.ErrDeadlineExceeded) || errors.Is(err, errUnreachable) ||
		(err != nil && strings.Contains(err.Error(), "Timeout"))
}

// webConn is a stream of bytes in WebSocket messages.
type webConn struct {
	net.Conn
	ws   *websocket.Conn
	rest []byte
}

func (c *webConn) Write(b []byte) (int, error) {
	return len(b), c.ws.WriteMessage(websocket.BinaryMessage, b)
}

func (c *webConn) Read(b []byte) (n int, err error) {
	for len(c.rest) == 0 && err == nil {
		_, c.rest, err = c.ws.ReadMessage()
	}
	n = copy(b, c.rest)
	c.rest = c.rest[n:]
	return n, err
}

// queuedConn writes in the background. The in-process connections of nats-server have no buffer,
// and it reads nothing while it sends a refusal.
type queuedConn struct {
	net.Conn
	written chan struct{} // closed after the last write; nil before the first
}

func (c *queuedConn) Write(b []byte) (int, error) {
	earlier, written, own := c.written, make(chan struct{}), bytes.Clone(b)
	c.written = written
	go func() {
		if earlier != nil {
			<-earlier
		}
		_, _ = c.Conn.Write(own) // the reader sees the end of the connection
		close(written)
	}()
	return len(b), nil
}

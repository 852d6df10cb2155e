package contract

import (
	"bufio"
	"bytes"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/gorilla/websocket"

	"peregrine/conformance/harness"
)

type transport int

const (
	overTCP transport = iota
	overTLS
	overWebSocket
)

func (t transport) String() string { return [...]string{"TCP", "TLS", "WebSocket"}[t] }

// A client speaks the protocol itself, because a library hides the messages that follow a drain. A failed connection ends its round.
type client struct {
	place
	transport transport
	round     *round
	conn      io.ReadWriteCloser
	writing   sync.Mutex

	mu     sync.Mutex // guards the rest, and the histories of the subscriptions
	subs   []*subscription
	pongs  []func() // for the unanswered PINGs, oldest first
	closed bool
}

func (r *round) connect(at place, via transport) *client {
	c := &client{place: at, transport: via, round: r}
	conn, err := r.dial(at.server, via)
	if err != nil {
		r.abort(fmt.Errorf("%v: %w", c, err))
		return c
	}
	c.conn = conn
	r.mu.Lock()
	r.clients = append(r.clients, c)
	r.mu.Unlock()
	r.readers.Go(c.read)
	c.roundTrip(fmt.Sprintf(`CONNECT {"verbose":false,"headers":true,"user":%[1]q,"pass":%[1]q}`+"\r\n", at.account), nil)
	return c
}

func (c *client) String() string {
	return fmt.Sprintf("account %s on server %d over %v", c.account, c.server, c.transport)
}

func (n *network) dial(server int, via transport) (io.ReadWriteCloser, error) {
	if via == overWebSocket {
		dialer := websocket.Dialer{HandshakeTimeout: harness.Patience}
		conn, _, err := dialer.Dial("ws://"+n.ports[server].web, nil)
		return &webStream{Conn: conn, frame: strings.NewReader("")}, err
	}
	conn, err := net.DialTimeout("tcp", n.running[server].Addr, harness.Patience)
	if err != nil || via == overTCP {
		return conn, err
	}
	_ = conn.SetReadDeadline(time.Now().Add(harness.Patience))
	if _, err := bufio.NewReader(conn).ReadString('\n'); err != nil { // INFO precedes the handshake
		conn.Close()
		return nil, err
	}
	_ = conn.SetReadDeadline(time.Time{})
	return tls.Client(conn, n.tls), nil
}

// webStream is the byte stream in the frames of a WebSocket connection.
type webStream struct {
	*websocket.Conn
	frame io.Reader
}

func (s *webStream) Read(b []byte) (int, error) {
	for {
		n, err := s.frame.Read(b)
		if err != io.EOF {
			return n, err
		}
		if n > 0 {
			return n, nil
		}
		if _, s.frame, err = s.NextReader(); err != nil {
			s.frame = strings.NewReader("")
			return 0, err
		}
	}
}

func (s *webStream) Write(b []byte) (int, error) {
	return len(b), s.WriteMessage(websocket.BinaryMessage, b)
}

func (c *client) send(text string) {
	if c.conn == nil {
		return
	}
	c.writing.Lock()
	defer c.writing.Unlock()
	if _, err := io.WriteString(c.conn, text); err != nil {
		c.fail(err)
	}
}

// roundTrip sends text and a PING, and waits for the PONG. atPong may be nil. It runs under c.mu, before the next message is read.
func (c *client) roundTrip(text string, atPong func()) {
	answered := make(chan struct{})
	c.mu.Lock()
	c.pongs = append(c.pongs, func() {
		if atPong != nil {
			atPong()
		}
		close(answered)
	})
	c.mu.Unlock()
	limit := time.AfterFunc(harness.Patience, func() { c.round.abort(fmt.Errorf("%v: no PONG", c)) })
	defer limit.Stop()
	c.send(text + "PING\r\n")
	select {
	case <-answered:
	case <-c.round.ctx.Done():
	}
}

func (c *client) close() {
	c.mu.Lock()
	c.closed = true
	c.mu.Unlock()
	if c.conn != nil {
		c.conn.Close()
	}
}

func (c *client) fail(err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.closed {
		c.round.abort(fmt.Errorf("%v: %w", c, err))
	}
}

func (c *client) read() {
	in := bufio.NewReaderSize(c.conn, 2*paddingMax)
	for {
		if err := c.readFrame(in); err != nil {
			c.fail(err)
			return
		}
	}
}

func (c *client) readFrame(in *bufio.Reader) error {
	line, err := in.ReadSlice('\n')
	if err != nil {
		return err
	}
	words := bytes.Fields(line)
	switch {
	case len(words) == 0:
	case string(words[0]) == "INFO":
		return nil
	case string(words[0]) == "PING":
		c.send("PONG\r\n")
		return nil
	case string(words[0]) == "PONG":
		return c.takePong()
	case len(words) >= 4 && (string(words[0]) == "MSG" || string(words[0]) == "HMSG"):
		return c.readMessage(in, words)
	}
	return fmt.Errorf("unexpected line %.200q", line)
}

func (c *client) takePong() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.pongs) == 0 {
		return errors.New("a PONG without a PING")
	}
	c.pongs[0]()
	c.pongs = c.pongs[1:]
	return nil
}

// readMessage reads the payload that follows a line. The words of the line die with the next read.
func (c *client) readMessage(in *bufio.Reader, words [][]byte) error {
	subject := string(words[1])
	sid, size, header := number(words[2]), number(words[len(words)-1]), 0
	if string(words[0]) == "HMSG" {
		header = number(words[len(words)-2])
	}
	if header < 0 || size < header {
		return fmt.Errorf("invalid sizes in %q", words)
	}
	payload, err := in.Peek(size + len("\r\n"))
	if err != nil {
		return err
	}
	defer in.Discard(len(payload))
	m, ok := parseMessage(payload[header:])
	if !ok || subject != c.round.subject(topicNames[m.topic]) {
		return fmt.Errorf("a message on %s has the content %.200q", subject, payload)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if sid < 0 || sid >= len(c.subs) {
		return fmt.Errorf("a message for the unknown sid %d", sid)
	}
	c.subs[sid].record(m)
	return nil
}

// number returns -1 for anything but a number.
func number(b []byte) int {
	n, err := strconv.Atoi(string(b))
	if err != nil {
		return -1
	}
	return n
}

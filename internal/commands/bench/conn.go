package bench

import (
	"bytes"
	"cmp"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"peregrine/internal/base/machine/rawsock"
)

// defaultPatience is the time for which a server may send nothing, or take
// nothing, before the run fails. It holds for each step of opening a
// connection, and during a run.
const defaultPatience = 10 * time.Second

// conn is a raw client connection with a blocking descriptor, so that a read or
// a write is one system call without the Go scheduler. Its write side has one
// owner at a time: the publisher's goroutine, or the reader thread if there is
// no publisher. Its read side belongs to a reader thread after watch.
type conn struct {
	fd       rawsock.Socket // -1 if raw is set
	tls      *tls.Conn
	raw      net.Conn      // the connection below tls, one that speaks WebSocket, or any without package rawsock
	patience time.Duration // over TLS: time limit of a write, and of an expected answer
	info     serverInfo

	feed    feeder
	writer  bool        // a publisher owns the write side
	pongDue atomic.Bool // the owner of the write side must send a PONG
	closing atomic.Bool // from now on the end of the stream is no error
	mu      sync.Mutex  // guards closed, because the system reuses the number of a closed descriptor at once
	closed  bool
}

// serverInfo holds the fields of INFO that the generator uses.
type serverInfo struct {
	Version     string `json:"version"`
	JetStream   bool   `json:"jetstream"`
	TLSRequired bool   `json:"tls_required"`
}

// login holds the credentials for CONNECT; the zero value sends none.
type login struct{ user, pass, token string }

const connectFormat = `CONNECT {"verbose":false,"pedantic":false,"headers":true,"no_responders":true,` +
	`"lang":"peregrine-bench","version":"1","protocol":1,"echo":true,"name":"bench"%s}` + "\r\nPING\r\n"

func (l login) connectLine() []byte {
	extra := ""
	add := func(key, value string) {
		if value != "" {
			quoted, _ := json.Marshal(value)
			extra += fmt.Sprintf(",%q:%s", key, quoted)
		}
	}
	add("user", l.user)
	add("pass", l.pass)
	add("auth_token", l.token)
	return fmt.Appendf(nil, connectFormat, extra)
}

// dial connects to t, logs in and waits for the answer to a first PING, so the
// returned connection is fully established.
func dial(t *Target) (*conn, error) {
	c, err := open(t)
	if err != nil {
		return nil, err
	}
	if err := c.greet(t.login); err != nil {
		c.close()
		return nil, fmt.Errorf("connect to %s: %w", t.Addr, err)
	}
	return c, nil
}

// open connects and reads INFO. It starts TLS if the target wants it.
func open(t *Target) (*conn, error) {
	address := t.Addr
	if t.web != "" {
		address = t.web
	}
	dialer := net.Dialer{Timeout: t.patience()}
	if t.segment > 0 {
		dialer.Control = rawsock.LimitSegment(t.segment)
	}
	nc, err := dialer.Dial("tcp", address)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", errUnreachable, err)
	}
	if t.web != "" {
		c := &conn{fd: -1, patience: t.patience()}
		return c, c.openWeb(nc)
	}
	if t.TLS != nil {
		c := &conn{fd: -1, patience: t.patience()}
		return c, c.openTLS(nc, t.TLS)
	}
	c, err := adopt(nc, t.patience())
	if err != nil {
		return nil, err
	}
	line, err := c.readLine()
	if err == nil {
		err = c.readInfo(line)
	}
	if err != nil {
		c.close()
		return nil, fmt.Errorf("%s: %w", t.Addr, err)
	}
	if c.info.TLSRequired {
		c.close()
		return nil, fmt.Errorf("%s: the server wants TLS; use a tls:// address", t.Addr)
	}
	return c, nil
}

// adopt makes a connection without TLS of nc. A patience of 0 is no limit.
func adopt(nc net.Conn, patience time.Duration) (*conn, error) {
	if !rawsock.Available {
		if patience > 0 {
			nc.SetReadDeadline(time.Now().Add(patience))
		}
		return &conn{fd: -1, raw: nc, patience: cmp.Or(patience, time.Hour)}, nil
	}
	fd, err := rawsock.Adopt(nc)
	if err != nil {
		return nil, err
	}
	fd.SetTimeouts(patience)
	return &conn{fd: fd}, nil
}

func (c *conn) openTLS(nc net.Conn, conf *tls.Config) error {
	c.raw = nc
	nc.SetDeadline(time.Now().Add(c.patience))
	line, err := c.readLine()
	if err == nil {
		err = c.readInfo(line)
	}
	if err == nil {
		c.tls = tls.Client(nc, conf)
		err = c.tls.Handshake()
	}
	if errors.Is(err, os.ErrDeadlineExceeded) {
		err = errSilent
	}
	if err != nil {
		nc.Close()
		return fmt.Errorf("tls: %w", err)
	}
	return nil
}

func (c *conn) openWeb(nc net.Conn) error {
	w, err := dialWeb(nc, c.patience)
	if err != nil {
		nc.Close()
		return fmt.Errorf("WebSocket: %w", err)
	}
	c.raw = w
	line, err := c.readLine()
	if err == nil {
		err = c.readInfo(line)
	}
	return err
}

func (c *conn) readInfo(line []byte) error {
	rest, ok := bytes.CutPrefix(line, []byte("INFO "))
	if !ok {
		return fmt.Errorf("not a NATS server: first line %.60q", line)
	}
	if err := json.Unmarshal(rest, &c.info); err != nil {
		return fmt.Errorf("INFO: %w", err)
	}
	return nil
}

func (c *conn) greet(l login) error {
	if err := c.write(l.connectLine()); err != nil {
		return err
	}
	return c.awaitPong()
}

// roundTrip sends b and a PING and waits for the PONG. Then the server has
// processed everything in b. It must not be used after watch.
func (c *conn) roundTrip(b []byte) error {
	if err := c.write(append(b, "PING\r\n"...)); err != nil {
		return err
	}
	return c.awaitPong()
}

func (c *conn) awaitPong() error {
	if c.raw != nil { // without TLS, setTimeouts bounds each read
		c.raw.SetReadDeadline(time.Now().Add(c.patience))
		defer c.raw.SetReadDeadline(time.Time{}) // a watched connection may be silent
	}
	for {
		line, err := c.readLine()
		switch {
		case err != nil:
			return err
		case bytes.HasPrefix(line, []byte("PONG")):
			return nil
		case bytes.HasPrefix(line, []byte("-ERR")):
			return fmt.Errorf("server answered %s", bytes.TrimSpace(line))
		case bytes.HasPrefix(line, []byte("PING")):
			if err := c.write([]byte("PONG\r\n")); err != nil {
				return err
			}
		}
	}
}

// readLine reads one line of at most 64 KiB, and not a byte more, because the
// next bytes belong to the reader thread or to TLS.
func (c *conn) readLine() ([]byte, error) {
	var line []byte
	var ahead [4096]byte
	for len(line) < 64<<10 {
		n, err := c.peek(ahead[:])
		if err != nil {
			return nil, err
		}
		end := bytes.IndexByte(ahead[:n], '\n')
		if end >= 0 {
			n = end + 1
		}
		if n, err = c.read(ahead[:n]); err != nil {
			return nil, err
		}
		if n == 0 {
			return nil, errClosed
		}
		line = append(line, ahead[:n]...)
		if line[len(line)-1] == '\n' {
			return line, nil
		}
	}
	return nil, errors.New("line longer than 64 KiB")
}

// peek returns the next bytes without consuming them. It waits for the first
// byte. Over TLS it returns one byte at a time.
func (c *conn) peek(b []byte) (int, error) {
	if c.raw != nil {
		return 1, nil
	}
	n, err := c.fd.Peek(b)
	return max(n, 1), timedOut(err, errSilent) // at the end of the stream, read reports it
}

var (
	errUnreachable = errors.New("no connection to the server")

	errClosed = errors.New("the server closed a connection")
	errSilent = errors.New("timed out waiting for the server")
	errFull   = errors.New("write: the server took nothing for too long")
)

// read returns 0 and no error at the end of the stream.
func (c *conn) read(b []byte) (int, error) {
	if c.raw != nil {
		return c.readTLS(b)
	}
	n, err := c.fd.Read(b)
	return n, timedOut(err, errSilent)
}

// timedOut replaces the error of a timeout by instead.
func timedOut(err, instead error) error {
	if errors.Is(err, os.ErrDeadlineExceeded) {
		return instead
	}
	return err
}

func (c *conn) readTLS(b []byte) (int, error) {
	var r net.Conn = c.raw
	if c.tls != nil {
		r = c.tls
	}
	n, err := r.Read(b)
	return n, timedOut(err, errSilent)
}

// write sends all of b, which is borrowed.
func (c *conn) write(b []byte) error {
	if c.raw != nil {
		w := c.raw
		if c.tls != nil {
			w = c.tls
		}
		c.raw.SetWriteDeadline(time.Now().Add(c.patience))
		_, err := w.Write(b)
		return timedOut(err, errFull)
	}
	for len(b) > 0 {
		n, err := c.fd.Write(b)
		if err != nil {
			return timedOut(err, errFull)
		}
		b = b[n:]
	}
	return nil
}

// setTimeouts limits the duration of each system call; 0 is no limit.
func (c *conn) setTimeouts(d time.Duration) {
	if c.fd >= 0 {
		c.fd.SetTimeouts(d)
	}
}

// hangUp closes both directions and wakes goroutines that are blocked on c. The
// descriptor stays valid until close.
func (c *conn) hangUp() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.closing.Store(true)
	switch {
	case c.closed:
	case c.raw != nil:
		c.raw.Close()
	default:
		c.fd.Shutdown()
	}
}

// close releases the descriptor. No goroutine may still read or write.
func (c *conn) close() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed {
		return
	}
	c.closed = true
	c.closing.Store(true)
	if c.raw != nil {
		c.raw.Close()
	}
	if c.fd >= 0 {
		c.fd.Close()
	}
}

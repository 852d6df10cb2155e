package loop

import (
	"crypto/tls"
	"errors"
	"io"
	"net"
	"net/netip"
	"sync"
	"time"
)

// TLS lies between the socket and the handler of a connection:
//
//	socket ─▶ ciphertext ─▶ tls.Conn.Read ─▶ Handler.Data        on the loop
//	socket ◀─ secure.out ◀─ tls.Conn.Write ◀─ Conn.out           on the loop
//	                  ▲ ▼
//	              handshake (bytes in, bytes out, a lock)
//	                  ▲ ▼
//	              tls.Conn.Handshake                              on a worker
//
// The tls.Conn belongs to the worker until the handshake is done, then to the
// loop. The loop never waits in it: the wire under it answers "no more for now"
// with a temporary error, which a tls.Conn forgets.
//
// The owner keeps the baton of a connection from StartTLS on, so no other loop
// writes to its socket: what they queue comes through the mailbox.

// TLS contains the settings for secure connections. Connections share it, and
// it does not change. Its Config must not have GetConfigForClient.
type TLS struct {
	Config *tls.Config
	// Client is true for the side that begins the handshake.
	Client bool
	// Timeout limits the duration of the handshake. 0 means no limit.
	Timeout time.Duration
	// Verify, if set, is called at the end of the handshake and may reject the peer by
	// returning an error. It runs on a worker and may wait, for instance for the
	// network. Other handshakes continue in the meantime. The same holds for
	// Config.VerifyConnection, which is called before it.
	Verify func(tls.ConnectionState) error
	// Review, if set, lets a handler apply these settings to a connection that has made its handshake with earlier ones. It must not
	// wait. It refuses the peer by returning an error, or by calling refuse later on any goroutine. The loop does not call it.
	Review func(state tls.ConnectionState, refuse func()) error

	once   sync.Once // guards the initialization of shared
	shared *tls.Config
}

// SecureHandler is the handler of a connection that uses TLS.
type SecureHandler interface {
	Handler
	// Secured is called when the handshake has ended. If err is nil, input
	// follows. Otherwise err comes from crypto/tls or the socket, or is
	// ErrHandshakeTimeout, and Secured must close the connection; Close sends
	// an alert first.
	Secured(c *Conn, err error)
}

var (
	// ErrHandshakeTimeout is passed to Secured if the handshake takes longer
	// than TLS.Timeout.
	ErrHandshakeTimeout = errors.New("loop: TLS handshake timeout")

	errUpgrade = errors.New("loop: TLS cannot start while another loop writes")
)

// secure is the layer between a connection's handler and its socket: TLS, frames, or
// frames in TLS. Owned by the loop.
type secure struct {
	c      *Conn
	conn   *tls.Conn // owned by the worker while hs is not nil; nil without TLS
	frames *framing  // nil if there are no frames
	wire   wire
	out    Queue // bytes for the socket as they are: ciphertext, frames, and data queued before TLS began
	hs     *handshake
	roots  bool  // the handshake had authorities of its own, instead of the system's
	open   bool  // the handshake succeeded
	bye    bool  // close_notify was sent
	mute   bool  // an alert was sent, after which nothing can be encrypted
	end    error // how the socket's input ended, if it ended during the handshake

	rest *Timer // fires when doze must check again whether the peer is silent; nil until it is needed
	kept int    // bytes of input that TLS and frames keep; counted only under a hard limit
	said int    // number of reads since the last check
}

// StartTLS secures the connection from here on: what is queued already is sent
// in clear, what follows is encrypted. early, which is borrowed, is what the
// handler has seen of the peer's bytes and not used: the handler must take them
// as consumed. Handshakes take turns by from, which is the peer's address or network. The
// handler must be a SecureHandler. Owner only, once, and
// before any other loop may queue for the connection.
func (c *Conn) StartTLS(o *TLS, from netip.Addr, early []byte) {
	l := c.loop
	if c.closing || c.tls != nil {
		return
	}
	if !c.takeBaton() {
		c.Abort(errUpgrade)
		return
	}
	c.socket.Charge(tlsBytes)
	s := &secure{c: c, roots: o.Config.RootCAs != nil}
	s.wire.s = s
	s.out.conn = c
	s.adopt(l, &s.out, &c.out)
	c.tls = s
	s.begin(o, from, early)
	s.countInput()
	l.markDirty(c)
}

// adopt moves the queued data of q to the empty queue to.
func (s *secure) adopt(l *Loop, to, q *Queue) {
	if q.lent > 0 {
		q.keep(l)
	}
	to.segs, to.head, to.bytes, to.tail, to.class = q.segs, q.head, q.bytes, q.tail, q.class
	q.segs, q.head, q.bytes, q.tail, q.class = nil, 0, 0, nil, 0
}

// TLSState returns the result of the handshake, or false if the connection is
// not secure, or not yet. Owner only.
func (c *Conn) TLSState() (tls.ConnectionState, bool) {
	if c.tls == nil || c.tls.conn == nil || !c.tls.open {
		return tls.ConnectionState{}, false
	}
	return c.tls.conn.ConnectionState(), true
}

// HadRootCAs reports whether the handshake was made with a configuration that has RootCAs. Owner only.
func (c *Conn) HadRootCAs() bool { return c.tls != nil && c.tls.roots }

// shut releases all memory when the descriptor is closed.
func (s *secure) shut(l *Loop) {
	if s.hs != nil {
		s.endHandshake(net.ErrClosed)
	}
	if s.rest != nil {
		l.Cancel(s.rest)
	}
	s.out.drop(l)
	if s.frames != nil {
		if s.frames.out != nil {
			s.frames.out.drop(l)
		}
		s.frames.Free()
	}
	s.wire.left = nil
	l.chunks.held -= int64(s.kept)
	s.kept = 0
}

// wire is the net.Conn that the tls.Conn uses. It consists of memory, which the
// loop fills and empties.
type wire struct {
	s *secure
	// shake holds the input and output of the handshake. It is nil after the
	// handshake.
	shake *handshake
	left  []byte // bytes that the handshake has not read
	in    []byte // borrowed from the read buffer
}

// noMore is the temporary error that tells a tls.Conn to try again later,
// because there are no more bytes now.
type noMore struct{}

func (noMore) Error() string   { return "loop: no more input for now" }
func (noMore) Timeout() bool   { return true }
func (noMore) Temporary() bool { return true }

var errNoMore net.Error = noMore{}

func (w *wire) Read(p []byte) (int, error) {
	if w.shake != nil {
		return w.shake.read(p)
	}
	if len(w.left) > 0 {
		n := copy(p, w.left)
		if w.left = w.left[n:]; len(w.left) == 0 {
			w.left = nil
		}
		return n, nil
	}
	if len(w.in) == 0 {
		return 0, errNoMore
	}
	n := copy(p, w.in)
	w.in = w.in[n:]
	return n, nil
}

func (w *wire) Write(p []byte) (int, error) {
	if w.shake != nil {
		return w.shake.write(p)
	}
	if w.s.c.fd < 0 {
		return 0, io.ErrClosedPipe
	}
	w.s.out.append(w.s.c.loop, p)
	return len(p), nil
}

// The remaining methods of net.Conn. Deadlines do nothing, because the loop has
// its own.
func (w *wire) Close() error                     { return nil }
func (w *wire) LocalAddr() net.Addr              { return wireAddr{} }
func (w *wire) RemoteAddr() net.Addr             { return wireAddr{} }
func (w *wire) SetDeadline(time.Time) error      { return nil }
func (w *wire) SetReadDeadline(time.Time) error  { return nil }
func (w *wire) SetWriteDeadline(time.Time) error { return nil }

type wireAddr struct{}

func (wireAddr) Network() string { return "tcp" }
func (wireAddr) String() string  { return "memory" }

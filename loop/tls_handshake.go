package loop

import (
	"crypto/tls"
	"io"
	"net"
	"net/netip"
	"runtime"
	"sync"
	"sync/atomic"
)

const (
	// handshakeAhead is the number of the peer's bytes that may wait for the
	// worker. When there are more, the loop stops reading the socket.
	handshakeAhead = 64 << 10
	// recordHeader is the length of the header of a TLS record.
	recordHeader = 5
	// recordHandshake is the type of the first record that a client sends.
	recordHandshake = 22
)

// handshakeSlots is how many handshakes may compute at the same time.
func handshakeSlots() int { return max(1, runtime.GOMAXPROCS(0)/2) }

// handshake connects a loop with the worker that computes the handshake.
type handshake struct {
	c       *Conn
	verify  func(tls.ConnectionState) error
	slots   *shakes
	from    netip.Addr    // peers of one address share the slots that fall to it
	turn    chan bool     // from slots
	over    atomic.Bool   // err is set and nothing is left to compute
	working bool          // worker's: it has a slot
	wrote   bool          // worker's: the peer has something to answer
	wake    chan struct{} // holds one token when in or err may have changed
	timer   Timer         // used by the loop only
	fed     int           // bytes of the peer so far; used by the loop only
	started bool          // the worker was started; used by the loop only
	end     error         // how the input ended; used by the loop only

	mu     sync.Mutex // guards the fields below
	in     []byte     // bytes from the peer that the worker has not read
	out    []byte     // bytes for the peer that the loop has not queued
	err    error      // error for the worker's next read
	posted bool       // the loop was already asked to send out
	starve bool       // the loop does not read the socket because in is full
}

// begin starts the handshake. On the server's side, it waits for the first
// record of the client.
func (s *secure) begin(o *TLS, from netip.Addr, early []byte) {
	c := s.c
	hs := &handshake{
		c: c, verify: o.check(), slots: c.loop.group.shaking, from: from, turn: make(chan bool, 1), wake: make(chan struct{}, 1),
	}
	s.hs, s.wire.shake = hs, hs
	switch {
	case o.Client && hs.verify != nil:
		config := o.Config.Clone()
		config.VerifyConnection = hs.verifyOutside
		s.conn = tls.Client(&s.wire, config)
	case o.Client:
		s.conn = tls.Client(&s.wire, o.Config)
	default:
		s.conn = tls.Server(&s.wire, o.accepting())
	}
	if o.Timeout > 0 {
		c.loop.AfterFunc(&hs.timer, o.Timeout, func() { c.handshakeDone(hs, ErrHandshakeTimeout) })
	}
	if o.Client {
		hs.start(s.conn)
	}
	if len(early) > 0 {
		c.feedHandshake(early)
	}
}

// check returns what decides about the peer at the end of the handshake, or nil.
func (o *TLS) check() func(tls.ConnectionState) error {
	own := o.Config.VerifyConnection
	if own == nil {
		return o.Verify
	}
	if o.Verify == nil {
		return own
	}
	return func(state tls.ConnectionState) error {
		if err := own(state); err != nil {
			return err
		}
		return o.Verify(state)
	}
}

// accepting returns the configuration for an accepted connection. If Verify is
// set, each connection needs its own copy, which crypto/tls requests through
// GetConfigForClient. The copies use the keys for session tickets of the shared
// configuration, so that clients can resume sessions.
func (o *TLS) accepting() *tls.Config {
	if o.check() == nil {
		return o.Config
	}
	o.once.Do(func() {
		o.shared = o.Config.Clone()
		o.shared.GetConfigForClient = func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
			own := o.Config.Clone()
			own.VerifyConnection = hello.Conn.(*wire).shake.verifyOutside
			return own, nil
		}
	})
	return o.shared
}

// verifyOutside calls Verify without holding a slot.
func (hs *handshake) verifyOutside(state tls.ConnectionState) error {
	hs.rest()
	err := hs.verify(state)
	hs.work()
	return err
}

func (hs *handshake) start(conn *tls.Conn) {
	hs.started = true
	go func() {
		var err error
		if hs.work() && !hs.over.Load() {
			err = conn.Handshake()
		} else {
			err = hs.ended()
		}
		hs.rest()
		hs.c.loop.Post(func() { hs.c.handshakeDone(hs, err) })
	}()
}

// work waits for a slot, without which the worker may not compute. It returns false if
// the handshake has ended meanwhile.
func (hs *handshake) work() bool {
	hs.working = hs.slots.take(hs)
	return hs.working
}

// rest returns the slot.
func (hs *handshake) rest() {
	if hs.working {
		hs.working = false
		hs.slots.give()
	}
}

// ended returns why nothing is left to compute.
func (hs *handshake) ended() error {
	hs.mu.Lock()
	defer hs.mu.Unlock()
	return hs.err
}

// read returns bytes of the peer to the worker. If there are none, it gives up
// the slot and waits.
func (hs *handshake) read(p []byte) (int, error) {
	for {
		hs.mu.Lock()
		if len(hs.in) > 0 {
			n := copy(p, hs.in)
			hs.in = hs.in[:copy(hs.in, hs.in[n:])]
			hs.mu.Unlock()
			return n, nil
		}
		err, starve := hs.err, hs.starve
		hs.starve = false
		hs.mu.Unlock()
		if err != nil {
			return 0, err
		}
		if starve {
			hs.c.loop.Post(func() {
				if hs.c.tls.hs == hs && hs.end == nil {
					hs.c.resume(pauseTLS)
				}
			})
		}
		hs.rest()
		<-hs.wake
		if !hs.work() {
			return 0, hs.ended()
		}
	}
}

// write accepts bytes of the worker for the peer.
func (hs *handshake) write(p []byte) (int, error) {
	hs.wrote = true
	hs.mu.Lock()
	hs.out = append(hs.out, p...)
	post := !hs.posted
	hs.posted = true
	hs.mu.Unlock()
	if post {
		hs.c.loop.Post(func() { hs.c.sendHandshake(hs) })
	}
	return len(p), nil
}

// signal wakes the worker.
func (hs *handshake) signal() {
	select {
	case hs.wake <- struct{}{}:
	default:
	}
}

// feedHandshake passes bytes of the peer, which are borrowed, to the worker. It
// starts the worker when the first record is complete, or when the bytes are
// not a handshake record.
func (c *Conn) feedHandshake(b []byte) {
	hs := c.tls.hs
	hs.fed += len(b)
	hs.mu.Lock()
	hs.in = append(hs.in, b...)
	ready := hs.started || firstRecord(hs.in)
	full := len(hs.in) >= handshakeAhead
	hs.starve = hs.starve || full
	hs.mu.Unlock()
	if full {
		c.pause(pauseTLS)
	}
	if ready && !hs.started {
		hs.start(c.tls.conn)
	}
	hs.signal()
}

// firstRecord reports whether b begins with a whole record, or with something else than
// a record of a handshake.
func firstRecord(b []byte) bool {
	return len(b) >= recordHeader && (b[0] != recordHandshake || wholeHello(b))
}

// wholeHello reports whether b begins with a whole record of a handshake.
func wholeHello(b []byte) bool {
	return len(b) >= recordHeader && b[0] == recordHandshake && len(b) >= recordHeader+int(b[3])<<8+int(b[4])
}

// endOfHandshakeInput tells the worker that there will be no more input,
// because of the peer or an error of the socket.
func (c *Conn) endOfHandshakeInput(err error) {
	hs := c.tls.hs
	c.pause(pauseTLS)
	hs.end = err
	hs.mu.Lock()
	hs.err = err
	none := len(hs.in) == 0
	// No handshake ends with its first record, so a peer that leaves behind a whole one
	// costs no signature. crypto/tls finds out what is wrong with others.
	hs.over.Store(err != io.EOF || wholeHello(hs.in))
	hs.mu.Unlock()
	switch {
	case hs.started:
		hs.signal()
	case none:
		c.handshakeDone(hs, err)
	default:
		hs.start(c.tls.conn)
	}
}

// sendHandshake queues the worker's bytes for the peer.
func (c *Conn) sendHandshake(hs *handshake) {
	hs.mu.Lock()
	out := hs.out
	hs.out, hs.posted = nil, false
	hs.mu.Unlock()
	if c.fd < 0 || c.tls.hs != hs {
		return
	}
	c.tls.out.append(c.loop, out)
	c.loop.markDirty(c)
}

// endHandshake ends the worker's use of the connection. The worker may still be
// running.
func (s *secure) endHandshake(err error) {
	hs := s.hs
	s.hs = nil
	s.c.loop.Cancel(&hs.timer)
	hs.mu.Lock()
	if hs.err == nil {
		hs.err = err
	}
	hs.over.Store(true)
	hs.mu.Unlock()
	hs.signal()
}

// handshakeDone ends the handshake. After a success, the loop owns the
// tls.Conn. If the handshake has already ended because of a timeout or a close,
// the worker's result is ignored.
func (c *Conn) handshakeDone(hs *handshake, err error) {
	l, s := c.loop, c.tls
	if s.hs != hs || c.fd < 0 {
		return
	}
	c.sendHandshake(hs)
	s.endHandshake(net.ErrClosed)
	if c.closing {
		return
	}
	if err == nil {
		// No other goroutine uses hs any more.
		s.open = true
		s.wire.shake, s.end = nil, hs.end
		if len(hs.in) > 0 { // otherwise the memory, which is as large as the client's hello, would be kept
			s.wire.left = hs.in
		}
		s.heard(c.loop)
		if hs.end == nil {
			c.resume(pauseTLS)
		}
	} else {
		c.pause(pauseTLS)
	}
	before := l.current
	l.current = c
	c.h.(SecureHandler).Secured(c, err)
	switch {
	case c.closing:
	case err != nil:
		c.Close(err)
	default:
		c.readTLS(0)
	}
	l.current = before
}

package harness

import (
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

// Wire passes the bytes of connections on to a server. A test can count and cut them, or break them into pieces.
type Wire struct {
	Addr   string       // where to connect
	Bytes  atomic.Int64 // in both directions
	Opened atomic.Int64 // connections so far
	Delay  atomic.Int64 // nanoseconds that bytes take in each direction
	Rate   atomic.Int64 // bytes a second in each direction of a new connection; 0: no limit
	Drops  atomic.Bool  // bytes are lost; a connection that has lost some passes no more

	pieces bool
	hold   sync.RWMutex // locked while no bytes pass
	mu     sync.Mutex   // guards the rest
	to     string
	open   []*wireEnds // oldest first
}

type wireEnds struct {
	near, far net.Conn
	dead      atomic.Bool
	halfOpen  atomic.Bool // closed only at the end that has dialled
}

func (e *wireEnds) close() {
	e.near.Close()
	e.far.Close()
}

// NewWire returns a wire to an address; an empty one refuses connections. If pieces is set, the bytes arrive in pieces of 1 to 7.
func NewWire(t *testing.T, to string, pieces bool) *Wire {
	t.Helper()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	w := &Wire{Addr: ln.Addr().String(), to: to, pieces: pieces}
	var running sync.WaitGroup
	running.Go(func() {
		for {
			near, err := ln.Accept()
			if err != nil {
				return
			}
			w.mu.Lock()
			address := w.to
			w.mu.Unlock()
			far, err := net.Dial("tcp", address)
			if err != nil {
				near.Close()
				continue
			}
			e := &wireEnds{near: near, far: far}
			w.mu.Lock()
			if w.to != address {
				e.close()
			}
			w.open = append(w.open, e)
			w.mu.Unlock()
			w.Opened.Add(1)
			running.Go(func() { w.copy(e, near, far) })
			running.Go(func() { w.copy(e, far, near) })
		}
	})
	t.Cleanup(func() {
		ln.Close()
		w.Move("") // also ends a connection that is just being opened
		running.Wait()
	})
	return w
}

// Lead changes where new connections go.
func (w *Wire) Lead(to string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.to = to
}

// Move ends all connections, and changes where new ones go.
func (w *Wire) Move(to string) {
	w.Lead(to)
	w.Cut(0)
}

// copy passes bytes on until one end closes.
func (w *Wire) copy(e *wireEnds, to, from net.Conn) {
	defer func() {
		if from == e.near && e.halfOpen.Load() {
			return
		}
		e.close()
		w.mu.Lock()
		defer w.mu.Unlock()
		w.open = slices.DeleteFunc(w.open, func(other *wireEnds) bool { return other == e })
	}()
	late := make(chan lateBytes, 1024)
	var underWay sync.WaitGroup // counts the elements of late
	defer underWay.Wait()
	defer close(late)
	size := 0
	go func() {
		for l := range late {
			time.Sleep(time.Until(l.due))
			if w.write(to, l.bytes, &size) != nil {
				e.close()
			}
			underWay.Done()
		}
	}()
	b, rate := make([]byte, 32<<10), time.Duration(w.Rate.Load())
	if rate > 0 {
		_ = from.(*net.TCPConn).SetReadBuffer(2 * len(b)) // a closed connection fails at the read
	}
	for broken := false; ; {
		n, err := from.Read(b)
		if rate > 0 {
			time.Sleep(time.Duration(n) * time.Second / rate)
		}
		if broken = broken || w.Drops.Load() || e.dead.Load(); broken {
			n = 0
		}
		w.Bytes.Add(int64(n))
		if delay := time.Duration(w.Delay.Load()); delay > 0 {
			underWay.Add(1)
			late <- lateBytes{slices.Clone(b[:n]), time.Now().Add(delay)}
		} else {
			underWay.Wait()
			if w.write(to, b[:n], &size) != nil {
				return
			}
		}
		if err != nil {
			return
		}
	}
}

// lateBytes are on their way through a wire with a delay.
type lateBytes struct {
	bytes []byte
	due   time.Time
}

// write passes bytes on when the wire allows it. size is that of the last piece.
func (w *Wire) write(to net.Conn, rest []byte, size *int) error {
	w.await()
	for len(rest) > 0 {
		part := len(rest)
		if w.pieces {
			*size = *size%7 + 1
			part = min(*size, len(rest))
		}
		if _, err := to.Write(rest[:part]); err != nil {
			return err
		}
		rest = rest[part:]
	}
	return nil
}

// await returns when bytes may pass.
func (w *Wire) await() {
	w.hold.RLock()
	defer w.hold.RUnlock()
}

// Cut ends all connections except for the oldest ones.
func (w *Wire) Cut(keep int) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, e := range w.open[min(keep, len(w.open)):] {
		e.close()
	}
}

// Kill makes the open connections lose all further bytes. New connections work.
func (w *Wire) Kill() {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, e := range w.open {
		e.dead.Store(true)
	}
}

// CloseNear is Kill, and closes the connections only for those who have dialled.
func (w *Wire) CloseNear() {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, e := range w.open {
		e.dead.Store(true)
		e.halfOpen.Store(true)
		e.near.Close()
	}
}

// Slow stops a wire from a server to another one until the first has noticed that its output does not leave, and then expects the link to
// work again. kind is the name of such links in /varz.
func Slow(t *testing.T, w *Wire, from, to *Server, kind string) {
	t.Helper()
	near, far := Connect(t, from), Connect(t, to)
	sub := Subscribe(t, far, "flood", "")
	Heard(t, near, far)
	slow := func(s *Server) float64 {
		stats, _ := Page(t, s, "/varz")["slow_consumer_stats"].(map[string]any)
		n, _ := stats[kind].(float64)
		return n
	}
	data := make([]byte, 500_000)
	func() {
		w.hold.Lock()
		defer w.hold.Unlock()
		for range 60 {
			if err := near.Publish("flood", data); err != nil {
				t.Fatal(err)
			}
		}
		Poll(t, "the link is slow", func() bool { return slow(from) > 0 })
	}()
	Poll(t, "messages cross again", func() bool {
		if err := near.Publish("flood", nil); err != nil {
			t.Fatal(err)
		}
		for {
			m, err := sub.NextMsg(Quiet)
			if err != nil {
				return false
			}
			if len(m.Data) == 0 {
				return true
			}
		}
	})
	if n := slow(to); n != 0 {
		t.Errorf("the other server counts %v slow links", n)
	}
}

package delivery

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"net/netip"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"peregrine/account"
	"peregrine/codec"
	"peregrine/internal/base/memory"
	"peregrine/loop"
	"peregrine/loop/gnet"
)

// testLog keeps what a hub logs.
type testLog struct {
	mu    sync.Mutex
	lines []string
}

func (l *testLog) Noticef(format string, args ...any) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.lines = append(l.lines, fmt.Sprintf(format, args...))
}

func (l *testLog) Warnf(f string, a ...any)  { l.Noticef(f, a...) }
func (l *testLog) Errorf(f string, a ...any) { l.Noticef(f, a...) }
func (l *testLog) Debugf(f string, a ...any) { l.Noticef(f, a...) }
func (l *testLog) Tracef(f string, a ...any) { l.Noticef(f, a...) }

func (l *testLog) has(part string) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return strings.Contains(strings.Join(l.lines, "\n"), part)
}

// house is the smallest server around a hub: accounts, two loops, and clients that
// are let in as they come.
type house struct {
	t        testing.TB
	hub      *Hub
	log      *testLog
	group    *loop.Group
	listener *loop.Listener
	accounts map[string]*Account
	end      func()
	newest   atomic.Pointer[guest]
}

// newHouse starts a server with the accounts defs until the test ends. Clients are in
// the first of them until they say CONNECT with the name of another.
func newHouse(t testing.TB, defs ...*account.Definition) *house {
	t.Helper()
	return newHouseWith(t, 2, defs...)
}

// newHouseWith is newHouse with so many loops.
func newHouseWith(t testing.TB, loops int, defs ...*account.Definition) *house {
	t.Helper()
	h := &house{t: t, log: new(testLog), accounts: make(map[string]*Account)}
	if len(defs) == 0 {
		defs = append(defs, account.NewDefinition("A"))
	}
	quit := make(chan struct{})
	h.hub = NewHub(HubConfig{
		Options: HubOptions{ServerName: "test", SystemAccount: "$SYS"}, Loops: loops, Log: h.log, Quit: quit,
		ServerInfo: func() any { return "test" }, Memory: memory.New(64<<30, false),
	})
	book := account.NewBook(nil)
	if problems := book.Set(defs...); len(problems) > 0 {
		t.Fatal(account.Fold(problems))
	}
	for _, def := range defs {
		h.accounts[def.Name] = h.hub.NewAccount(def)
	}
	for name, a := range h.accounts {
		ExchangeOf(a).Connect(book.Links(name), func(name string) *Exchange { return ExchangeOf(h.accounts[name]) })
	}
	var err error
	h.group, err = loop.NewGroup(loop.Config{
		Loops: loops, NewEngine: gnet.New, PartialMax: 8 << 10,
		Start: func(l *loop.Loop) { l.Local = h.hub.NewDispatcher(l) },
		Fail:  func(_ *loop.Loop, err error) { t.Error(err) },
	})
	if err != nil {
		t.Fatal(err)
	}
	h.hub.Start()
	if h.listener, err = loop.Listen("127.0.0.1:0"); err != nil {
		t.Fatal(err)
	}
	first := h.accounts[defs[0].Name]
	err = h.listener.Serve(func(fd int, peer netip.AddrPort) {
		h.group.Adopt(fd, h.group.NextID(), func(c *loop.Conn) loop.Handler {
			g := &guest{h: h, parser: codec.Parser{MaxControlLine: 4 << 10, MaxPayload: 8 << 20, HeadersOK: true}}
			g.Dispatcher, g.Conn, g.Peer, g.Account = c.Loop().Local.(*Dispatcher), c, peer, first
			g.Echo, g.NoResponders = true, true
			g.Headers.Store(true)
			h.newest.Store(g)
			return g
		})
	}, func(err error, _ time.Duration) { t.Error(err) })
	if err != nil {
		t.Fatal(err)
	}
	h.end = sync.OnceFunc(func() {
		close(quit)
		h.listener.Close()
		h.group.Stop()
		h.hub.Wait()
	})
	t.Cleanup(h.end)
	return h
}

// guest is a session of a house.
type guest struct {
	Client
	h      *house
	parser codec.Parser
}

// Data implements loop.Handler.
func (g *guest) Data(_ *loop.Conn, b []byte, sh *loop.Shared) (consumed, need int) {
	d := g.Dispatcher
	f := &d.Frame
	for consumed < len(b) && !g.Held() {
		n, err := g.parser.Next(b[consumed:], f)
		if err != nil {
			g.h.t.Error(err)
			g.Conn.Close(err)
			return len(b), 0
		}
		if n == 0 {
			need = g.parser.Need()
			break
		}
		consumed += n
		switch f.Op {
		case codec.OpPub, codec.OpHPub:
			d.Count(f)
			if f.HeaderLen > 0 && AsksForTrace(g.Account, f.Header()) {
				lines, external := TraceHeaders(f.Header())
				t, _ := g.BeginTrace(f, lines, external)
				g.Publish(f, sh, t, nil)
				t.Send()
				continue
			}
			more, plain := g.Publish(f, sh, nil, b[consumed-n:])
			if plain && more == 0 {
				more = g.PublishSeries(&g.parser, b[consumed:])
			}
			consumed += more
		case codec.OpSub:
			g.Subscribe(f)
		case codec.OpUnsub:
			g.Unsubscribe(f)
		case codec.OpPing:
			g.Send(codec.AppendPong(nil))
		case codec.OpConnect:
			g.Account = g.h.accounts[string(f.Arg)]
		}
	}
	d.PublishTally(&g.Origin)
	return consumed, need
}

// Closed implements loop.Handler.
func (g *guest) Closed(*loop.Conn, error) { g.DropAllSubs() }

// peer is the other end of a guest's connection.
type peer struct {
	t testing.TB
	net.Conn
	r *bufio.Reader
}

// timeout bounds a wait; reaching it is a failure.
const timeout = 2 * time.Minute

// connect returns a client in an account.
func (h *house) connect(account string) *peer {
	h.t.Helper()
	nc, err := net.Dial("tcp", h.listener.Addr().String())
	if err != nil {
		h.t.Fatal(err)
	}
	h.t.Cleanup(func() { _ = nc.Close() })
	_ = nc.SetDeadline(time.Now().Add(timeout))
	p := &peer{t: h.t, Conn: nc, r: bufio.NewReaderSize(nc, 64<<10)}
	p.send("CONNECT " + account + "\r\n")
	p.sync()
	return p
}

func (p *peer) send(text string) {
	p.t.Helper()
	if _, err := io.WriteString(p.Conn, text); err != nil {
		p.t.Fatal(err)
	}
}

func (p *peer) line() string {
	p.t.Helper()
	line, err := p.r.ReadString('\n')
	if err != nil {
		p.t.Fatalf("reading: %v (after %q)", err, line)
	}
	return strings.TrimSuffix(line, "\r\n")
}

func (p *peer) expect(lines ...string) {
	p.t.Helper()
	for _, want := range lines {
		if got := p.line(); got != want {
			p.t.Fatalf("got %q, want %q", got, want)
		}
	}
}

// sync returns when the server has handled all that was sent before.
func (p *peer) sync() {
	p.t.Helper()
	p.send("PING\r\n")
	p.expect("PONG")
}

// recv waits for a handler to pass something on.
func recv[T any](t *testing.T, ch <-chan T) T {
	t.Helper()
	select {
	case v := <-ch:
		return v
	case <-time.After(timeout):
		t.Fatalf("nothing came in %v", timeout)
		panic("unreachable")
	}
}

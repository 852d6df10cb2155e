package server

import (
	"bytes"
	"crypto/tls"
	"errors"
	"net"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"peregrine/account"
	"peregrine/internal/certs"
	"peregrine/internal/delivery"
	"peregrine/internal/testworld/poll"
	"peregrine/loop"
	"peregrine/server/internal/listener"
)

// toyListener uses only package listener, as a package of its own would. It logs each step of its life.
type toyListener struct {
	socket listener.Socket
	host   listener.Host
	log    Logger
}

func (l *toyListener) Open() error {
	l.log.Noticef("toy: open")
	return l.socket.Listen("127.0.0.1", 0, nil)
}

func (l *toyListener) Serve() error {
	l.log.Noticef("toy: serve")
	clients := &listener.ClientType{
		Kind: account.Standard, Names: delivery.Transport{Type: "toy", Tag: "tid"},
		NewProtocol: func(s listener.Session) listener.Protocol { return &toyProtocol{session: s, log: l.log} },
	}
	return l.socket.Accept(listener.AcceptLog{Log: l.log}, func(fd int, peer netip.AddrPort) { l.host.Adopt(fd, peer, clients) })
}

func (l *toyListener) StopAccepting() {
	l.socket.StopAccepting()
	l.log.Noticef("toy: stop accepting")
}

func (l *toyListener) Reload(_, _ *account.Directory) { l.log.Noticef("toy: reload") }
func (l *toyListener) Drain()                         { l.log.Noticef("toy: drain") }
func (l *toyListener) Close()                         { l.log.Noticef("toy: close") }

// toyProtocol takes a line with a user and a password, and echoes all further lines.
type toyProtocol struct {
	session listener.Session
	log     Logger
	id      string
}

func (p *toyProtocol) Data(_ *loop.Conn, b []byte, _ *loop.Shared) (consumed, need int) {
	line, _, whole := bytes.Cut(b, []byte("\n"))
	switch {
	case !whole:
		return 0, 0
	case p.id == "":
		user, pass, _ := strings.Cut(string(line), " ")
		p.id = "toy-" + user
		p.session.Login(account.Credentials{User: user, Pass: pass}, func() { p.say("hello " + p.session.User()) })
	default:
		p.say(string(line))
	}
	return len(line) + 1, 0
}

func (p *toyProtocol) say(line string)           { p.session.Delivery().Send([]byte(line + "\r\n")) }
func (p *toyProtocol) ClientID() string          { return p.id }
func (p *toyProtocol) StopReceiving()            {}
func (p *toyProtocol) ReviewSubscriptions()      { p.say("reviewed") }
func (p *toyProtocol) Closing(r listener.Reason) { p.say("bye: " + r.String()) }
func (p *toyProtocol) Ended()                    { p.log.Noticef("%s has ended", p.id) }

// addToyListener adds a row to the table until the test ends. The test must not be parallel.
func addToyListener(t *testing.T, spec listenerSpec) {
	spec.name = "Toy"
	spec.create = func(e *endpoint) listener.Listener { return &toyListener{host: e, log: e.srv.log} }
	before := listenerTable
	listenerTable = append(slices.Clone(before), spec)
	t.Cleanup(func() { listenerTable = before })
}

// dialToy connects to the toy listener, with TLS unless config is nil.
func dialToy(t *testing.T, s *Server, config *tls.Config) *client {
	t.Helper()
	nc, err := net.Dial("tcp", listenerOf[*toyListener](s).socket.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = nc.Close() })
	if config != nil {
		return newClient(t, tls.Client(nc, config))
	}
	return newClient(t, nc)
}

func (c *client) toyAsks(line, answer string) *client {
	c.t.Helper()
	c.send(line + "\n")
	c.expect(answer)
	return c
}

func TestAddedListenerFollowsTheServersLife(t *testing.T) {
	errFixed := errors.New("the toy cannot follow max_payload")
	addToyListener(t, listenerSpec{settings: natsSettings, checkReload: func(before, after *Options) error {
		if before.MaxPayload != after.MaxPayload {
			return errFixed
		}
		return nil
	}})
	s, log := startServer(t, func(o *Options) {
		withUsers(t, users(&account.User{Name: "ann", Password: "x"}, &account.User{Name: "bob", Password: "x"}))(o)
		o.LameDuckGracePeriod, o.LameDuckDuration = time.Hour, 2*time.Hour
	})

	// The clients get neither INFO nor -ERR.
	ann := dialToy(t, s, nil).toyAsks("ann x", `hello User "ann"`)
	if open := s.OpenConnections(ConnQuery{}); len(open) != 1 || open[0].MQTTClient != "toy-ann" {
		t.Errorf("the monitor lists %+v", open)
	}
	bob := dialToy(t, s, nil).toyAsks("bob x", `hello User "bob"`)
	dialToy(t, s, nil).toyAsks("bob wrong", "bye: Authentication Failure").ended()

	o := s.Options()
	o.MaxPayload /= 2
	if err := s.Reload(o); !errors.Is(err, errFixed) {
		t.Errorf("a reload that the listener refuses: %v", err)
	}
	reloaded(t, s, users(&account.User{Name: "ann", Password: bcrypted(t, "x")}))
	ann.expect("reviewed")
	bob.expect("bye: Client Closed")
	bob.ended()

	left := make(chan struct{})
	go func() {
		defer close(left)
		s.LameDuck()
	}()
	poll.Until(t, clientTimeout, "the port is closed", func() bool { return log.has("toy: stop accepting") })
	ann.toyAsks("still here", "still here")

	s.Shutdown()
	<-left
	ann.expect("bye: Server Shutdown")
	ann.ended()
	if !log.has("toy-ann has ended") {
		t.Error("the protocol was not told of its end")
	}

	want := []string{
		"toy: open", "Listening for client connections", "toy: serve", "Server is ready", "toy: reload",
		"Entering lame duck mode", "toy: stop accepting",
		"Initiating Shutdown", "toy: drain", "toy: stop accepting", "toy: close", "Server Exiting",
	}
	var got []string
	log.mu.Lock()
	defer log.mu.Unlock()
	for _, line := range log.lines {
		if i := slices.IndexFunc(want, func(step string) bool { return strings.Contains(line, step) }); i >= 0 {
			got = append(got, want[i])
		}
	}
	if !slices.Equal(got, want) {
		t.Errorf("the steps are\n%q, want\n%q", got, want)
	}
}

func TestAddedListenerFollowsReloadsOfTLS(t *testing.T) {
	addToyListener(t, listenerSpec{settings: natsSettings})
	a := newAuthority(t)
	kept, dropped := a.issue(t, "kept", nil), a.issue(t, "dropped", nil)
	s, _ := startTLSServer(t, a, func(o *Options) { o.TLS.Verify = true })
	stays := dialToy(t, s, a.client(kept)).toyAsks("ann", `hello User "ann"`)
	goes := dialToy(t, s, a.client(dropped)).toyAsks("bob", `hello User "bob"`)

	o := s.Options()
	o.TLS = new(*o.TLS)
	o.TLS.Certificates, o.TLS.Pinned = []tls.Certificate{a.issue(t, "renewed", nil)}, []string{certs.KeySum(kept.Leaf)}
	if err := s.Reload(o); err != nil {
		t.Fatal(err)
	}
	goes.expect("bye: TLS Handshake Failure")
	stays.toyAsks("still here", "still here")
	later := dialToy(t, s, a.client(kept)).toyAsks("cy", `hello User "cy"`)
	if name := later.Conn.(*tls.Conn).ConnectionState().PeerCertificates[0].Subject.CommonName; name != "renewed" {
		t.Errorf("a later client sees the certificate %q", name)
	}
}

// A client of another protocol has to log in even if the server has no users.
func TestAddedListenerClosesSilentClients(t *testing.T) {
	addToyListener(t, listenerSpec{settings: func(o *Options) clientSettings {
		return clientSettings{directory: o.Directory, authTimeout: time.Hour, anonymousTimeout: time.Millisecond}
	}})
	s, _ := startServer(t, nil)
	c := dialToy(t, s, nil)
	c.expect("bye: Authentication Timeout")
	c.ended()
}

package peer

import (
	"bytes"
	"crypto/tls"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"strings"
	"testing"
	"time"

	"golang.org/x/crypto/bcrypt"

	"peregrine/cluster/internal/link"
	"peregrine/cluster/internal/route"
	"peregrine/codec"
	"peregrine/internal/seams/peers"
	"peregrine/internal/testworld/poll"
)

func numbered(i, size int) []byte {
	frame := bytes.Repeat([]byte{byte(i%250 + 1)}, size)
	if size >= 6 {
		binary.LittleEndian.PutUint32(frame[2:], uint32(i))
	}
	return frame
}

func TestFramesArriveInOrder(t *testing.T) {
	hash, err := bcrypt.GenerateFromPassword([]byte("secret"), bcrypt.MinCost)
	if err != nil {
		t.Fatal(err)
	}
	for name, c := range map[string]struct {
		login string
		both  func(*route.Options)
	}{
		"open":       {"", func(*route.Options) {}},
		"password":   {"u:secret@", password("secret")},
		"hash":       {"u:secret@", password(string(hash))},
		"TLS":        {"", secured(t)},
		"compressed": {"", func(o *route.Options) { o.Compression = "s2_fast" }},
		"no pool":    {"", func(o *route.Options) { o.PoolSize = -1 }},
	} {
		t.Run(name, func(t *testing.T) {
			a := start(t, server(1, c.both))
			b := start(t, server(2, c.both, to(c.login, a)))
			meet(a, b)
			sizes := []int{2, 100, 4000, 20_000, 70_000, 3, 1 << 20, 9, peers.FrameBytesMax, 2}
			for _, pair := range [][2]*node{{a, b}, {b, a}} {
				from, to := pair[0], pair[1]
				for lane := range peers.LaneRequests {
					for i, size := range sizes[:len(sizes)-4*int(lane%2)] {
						frame := numbered(i, size)
						from.await("room", func() bool { return from.network.Send(to.self.Server, lane, frame) })
						to.await("the frame", func() bool { return size < 1<<20 || len(to.frames[lane]) == i+1 })
					}
					to.await("all frames", func() bool { return len(to.frames[lane]) == len(sizes)-4*int(lane%2) })
					for i, frame := range to.frames[lane] {
						if !bytes.Equal(frame, numbered(i, sizes[i])) {
							t.Fatalf("frame %d of lane %d differs", i, lane)
						}
					}
				}
			}
			if a.network.Send(2, 0, make([]byte, peers.FrameBytesMax+1)) || a.network.Send(2, 0, []byte{1}) || a.network.Send(2, 0, []byte{0, 1}) ||
				a.network.Send(3, 0, []byte{1, 1}) || a.network.Send(2, peers.Lanes, []byte{1, 1}) {
				t.Error("Send has taken an invalid frame")
			}
			b.stop()
			a.await("the end", func() bool { return len(a.peers) == 0 })
		})
	}
}

func TestServersThatDialEachOther(t *testing.T) {
	a, b, c := start(t, server(1)), start(t, server(2)), start(t, server(3))
	for _, n := range []*node{a, b, c} {
		n.reload(func(o *route.Options) { to("", a)(o); to("", b)(o); to("", c)(o) })
	}
	meet(a, b, c)
	plain := start(t, setup{noLanes: true, change: to("", a)})
	want := peers.ServerCount{Configured: 3, Routed: 4, WithoutJetStream: 1, Unlisted: 1}
	if !poll.Within(patience, time.Millisecond, func() bool { return b.network.CountServers() == want }) {
		t.Fatalf("count %+v, want %+v", b.network.CountServers(), want)
	}
	plain.stop()
	for range 10 {
		closed := 0
		a.with(func() { closed = a.closed })
		a.await("a disconnect", func() bool { a.network.Disconnect(2, errors.New("bad frame")); return a.closed > closed })
		meet(a, b, c)
	}
	a.awaitLog("bad frame")
}

// A server that restarts has another process id. Its old lanes may still look open.
func TestRestartReplacesTheSession(t *testing.T) {
	a := start(t, server(1))
	old := rawSession(a, 1)
	b := start(t, server(99, to("", a)))
	meet(a, b)
	old[0].ended()
	a.with(func() {
		if a.closed != 1 || a.peers[99].Name != b.self.Name {
			t.Errorf("%d ends, peers %v", a.closed, a.peers)
		}
	})
}

func TestLaterSessionsWin(t *testing.T) {
	a := start(t, server(1))
	first, second := rawSession(a, 5), rawSession(a, 6)
	first[2].ended()
	for _, number := range []uint64{5, 6} {
		c := request(a, 1)
		c.Hello.Session = number
		if !strings.HasPrefix(dialRaw(a).ask(c), "-ERR") {
			t.Errorf("a second lane 1 of session %d is accepted", number)
		}
	}
	_, _ = second[1].Write([]byte{2, 0, 0, 0, 7, 7})
	a.await("the frame", func() bool { return len(a.frames[1]) == 1 })
}

func TestFullReceiverStopsOnlyItsLane(t *testing.T) {
	for name, both := range map[string]func(*route.Options){"plain": func(*route.Options) {}, "TLS": secured(t)} {
		t.Run(name, func(t *testing.T) {
			a := start(t, server(1, both))
			b := start(t, server(2, both, to("", a)))
			meet(a, b)
			const lane = peers.LaneSnapshots
			b.with(func() { b.answers[lane] = peers.ErrFull })
			size, sent := func(i int) int { return []int{300_000, 50, 9000}[i%3] }, 0
			for range 3 { // the sockets take some bytes after the first refusals
				for ; a.network.Send(2, lane, numbered(sent, size(sent))); sent++ {
					if sent > 3000 {
						t.Fatal("the lane takes 300 MB")
					}
				}
				meet(a, b)
			}
			rooms := 0
			a.await("a refusal", func() bool {
				rooms = a.rooms[lane]
				if a.network.Send(2, lane, numbered(sent, size(sent))) {
					sent++
					return false
				}
				return true
			})
			b.with(func() { b.answers[lane] = nil })
			a.await("room", func() bool { return a.rooms[lane] > rooms })
			b.await("all frames", func() bool { return len(b.frames[lane]) == sent })
			for i, frame := range b.frames[lane] {
				if !bytes.Equal(frame, numbered(i, size(i))) {
					t.Fatalf("frame %d differs", i)
				}
			}
		})
	}
}

func TestRefusals(t *testing.T) {
	hash, err := bcrypt.GenerateFromPassword([]byte("secret"), bcrypt.MinCost)
	if err != nil {
		t.Fatal(err)
	}
	for _, configured := range []string{"secret", string(hash)} {
		s := server(1, password(configured))
		s.self.Cluster = 7
		a := start(t, s)
		frame := []byte{2, 0, 0, 0, 1, 1}
		f := func(want string, change func(c *connect)) {
			t.Helper()
			for lane := range peers.Lanes {
				c, r := request(a, lane), dialRaw(a)
				change(&c)
				if answer := r.ask(c, frame...); !strings.HasPrefix(answer, "-ERR") || !strings.Contains(answer, want) {
					t.Fatalf("got %q, want %q", answer, want)
				}
				r.ended()
			}
		}
		f("Authorization Violation", func(c *connect) { c.Password = "wrong" })
		f("Authorization Violation", func(c *connect) { c.User = "v" })
		f("Authorization Violation", func(c *connect) { c.User, c.Password = "", "" })
		f(`cluster name "D"`, func(c *connect) { c.Cluster = "D" })
		f("never merge", func(c *connect) { c.Hello.Cluster = 8 })
		f("protocol 0", func(c *connect) { c.Hello.Protocol = 0 })
		f("copies of one store_dir", func(c *connect) { c.Hello.Server = 1 })
		f("another server", func(c *connect) { c.Hello.To = "other" })
		f("invalid handshake", func(c *connect) { c.Hello.Server = 0 })
		f("invalid handshake", func(c *connect) { c.Hello.Server = peers.ServerIDMax + 1 })
		f("invalid handshake", func(c *connect) { c.Hello.Lane = peers.Lanes })
		r := dialRaw(a)
		_, _ = r.Write(append(frame, "\r\n"...))
		r.ended()
		a.with(func() {
			if len(a.peers)+a.closed > 0 || strings.Contains(a.log.String(), "secret") || strings.Contains(a.log.String(), "wrong") {
				t.Errorf("peers %v, %d ends, log:\n%s", a.peers, a.closed, a.log.String())
			}
		})
		c := request(a, 0)
		c.Hello.Protocol = 2
		if !strings.HasPrefix(dialRaw(a).ask(c), answerVerb+`{"protocol":1,`) {
			t.Error("a newer server is not offered this version")
		}
	}
}

func TestTLSNeedsACertificate(t *testing.T) {
	a := start(t, server(1, secured(t)))
	for _, config := range []*tls.Config{nil, {RootCAs: a.options.TLS.Config.RootCAs, ServerName: "127.0.0.1"}} {
		c, err := net.Dial("tcp", a.routes.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		_ = c.SetDeadline(time.Now().Add(patience))
		if config != nil {
			c = tls.Client(c, config)
		}
		_, _ = c.Write(codec.AppendConnect(nil, encode(request(a, 0))))
		if answer, _ := io.ReadAll(c); bytes.Contains(answer, []byte(answerVerb)) {
			t.Errorf("got %q", answer)
		}
		c.Close()
	}
}

func TestOffWithoutANetwork(t *testing.T) {
	a := start(t, setup{noLanes: true})
	r := dialRaw(a)
	if strings.Contains(r.info, "lanes") || strings.Contains(r.info, "jetstream") {
		t.Errorf("INFO is %s", r.info)
	}
	if answer := r.ask(request(a, 0)); !strings.Contains(answer, "attempted to connect to route port") {
		t.Errorf("got %q", answer)
	}
	r.ended()
}

func TestLateAttach(t *testing.T) {
	s := server(1)
	s.detached = true
	a := start(t, s)
	b := start(t, server(2, to("", a)))
	b.awaitLog("JetStream is not running")
	a.network.Attach(a.self, a)
	meet(a, b)
}

func TestRouteToAnotherJetStreamIsRefused(t *testing.T) {
	other := func(o *route.Options) { o.Self.JetStream = true }
	a := start(t, server(1))
	b := start(t, setup{noLanes: true, change: func(o *route.Options) { other(o); to("", a)(o) }})
	a.awaitLog("runs the JetStream of nats-server")
	b.stop()
	c := start(t, setup{noLanes: true, change: other})
	d := start(t, server(2, to("", c)))
	c.awaitLog("runs the JetStream of nats-server")
	if a.network.CountServers().Routed+d.network.CountServers().Routed != 2 {
		t.Error("a route stays")
	}
}

// The newer server logs what to do, whichever has dialled.
func TestOutdatedReleaseIsRefused(t *testing.T) {
	const advice = "upgrade all servers to 0.4.0 first"
	outdated := func(o *route.Options) { o.Self.Status = false }
	a := start(t, server(1))
	b := start(t, server(2, outdated, to("", a)))
	a.awaitLog(advice)
	b.stop()
	c := start(t, server(3, outdated))
	d := start(t, server(4, to("", c)))
	d.awaitLog(advice)
}

func TestServersMayDifferInTheirDomain(t *testing.T) {
	a := start(t, server(1))
	b := start(t, server(2, to("", a), func(o *route.Options) { o.Self.Domain = "other" }))
	meet(a, b)
	b.awaitLog("when all servers have it")
}

func TestClustersNeverMerge(t *testing.T) {
	a := start(t, server(1))
	b, c := start(t, server(2, to("", a))), start(t, server(3, to("", a)))
	meet(a, b, c)
	a.network.SetCluster(7)
	b.await("the cluster of a", func() bool { return b.peers[1].Cluster == 7 })
	b.network.SetCluster(7)
	c.network.SetCluster(8)
	a.await("b stays and c goes", func() bool { return len(a.peers) == 1 && a.peers[2].Cluster == 7 })
	c.awaitLog("ERR JetStream cannot connect")
	c.awaitLog("never merge")
	meet(a, b)
}

func TestBadFramesEndTheSession(t *testing.T) {
	a := start(t, server(1))
	a.with(func() { a.answers[3] = errors.New("unknown part") })
	for i, c := range []struct {
		lane  peers.Lane
		bytes []byte
		want  string
	}{
		{0, []byte{1, 0, 0, 0, 1}, "frame of 1 bytes"},
		{1, binary.LittleEndian.AppendUint32(nil, peers.FrameBytesMax+1), "frame of 8388609 bytes"},
		{2, []byte{255, 255, 255, 255}, "frame of 4294967295 bytes"},
		{3, []byte{2, 0, 0, 0, 9, 9}, "unknown part"},
	} {
		lanes := rawSession(a, uint64(i+1))
		_, _ = lanes[c.lane].Write(c.bytes)
		for _, r := range lanes {
			r.ended()
		}
		a.awaitLog(c.want)
	}
}

func TestDeadSessionsEnd(t *testing.T) {
	s := server(1)
	s.tick = 100 * time.Millisecond
	a := start(t, s)
	r := dialRaw(a)
	r.ask(request(a, 1)) // the other lanes never come
	r.ended()

	// A server without a route loses its lanes. On a slow machine, they can end before the last one is open.
	for number, logged := uint64(2), false; !logged; number++ {
		if number > 100 {
			t.Fatal("no session has ended for lack of a route")
		}
		for _, r := range rawSession(a, number) {
			r.ended()
		}
		a.with(func() { logged = strings.Contains(a.log.String(), "there is no route to the server") })
	}

	// This server has a route, but sends a sign of life only once a minute.
	start(t, server(2, to("", a)))
	a.awaitLog("the server is silent")
}

func TestIdleLanesSendSignsOfLife(t *testing.T) {
	s := server(1)
	s.tick = 100 * time.Millisecond
	a := start(t, s)
	r := dialRaw(a)
	r.ask(request(a, 2))
	got := make([]byte, 6)
	if _, err := io.ReadFull(r.reader, got); err != nil || !bytes.Equal(got, []byte{2, 0, 0, 0, partOwn, ownAlive}) {
		t.Errorf("got %v, %v", got, err)
	}
}

func TestReloadRevokesTheLogin(t *testing.T) {
	a := start(t, server(1, password("secret")))
	b := start(t, server(2, to("u:secret@", a)))
	meet(a, b)
	a.reload(func(o *route.Options) { o.ErrorReports = 5 })
	meet(a, b)
	a.reload(password("new"))
	a.with(func() {
		if a.closed != 1 || len(a.peers) != 0 {
			t.Errorf("%d ends, peers %v", a.closed, a.peers)
		}
	})
	b.reload(func(o *route.Options) { o.Routes = nil; to("u:new@", a)(o) })
	meet(a, b)
}

func FuzzFrames(f *testing.F) {
	f.Add([]byte{2, 0, 0, 0, 1, 1, 3, 0, 0, 0, 1})
	f.Add([]byte{255, 255, 255, 255})
	f.Fuzz(func(t *testing.T, b []byte) {
		for {
			frame, need, err := nextFrame(b)
			if frame == nil {
				if need > lengthBytes+peers.FrameBytesMax || (need != 0 && (need <= len(b) || err != nil)) {
					t.Fatalf("need %d of %d bytes, %v", need, len(b), err)
				}
				return
			}
			if len(frame) < frameMin || len(frame) != int(binary.LittleEndian.Uint32(b)) {
				t.Fatalf("frame of %d bytes from %v", len(frame), b[:lengthBytes])
			}
			b = b[lengthBytes+len(frame):]
		}
	})
}

// noRoutes is the view of process "a" without another server.
type noRoutes struct{ link.LaneRoutes }

func (noRoutes) Process() (id, cluster string) { return "a", "C" }

func FuzzGreeting(f *testing.F) {
	f.Add([]byte("INFO {}\r\nLANE {\"protocol\":1,\"process\":\"b\",\"to\":\"a\",\"server\":2,\"session\":1}\r\n"))
	f.Add([]byte("INFO {}\r\n-ERR 'no'\r\n"))
	f.Fuzz(func(t *testing.T, b []byte) {
		s := &session{process: "b", number: 1, agreed: make(chan struct{})}
		l := &lane{network: &Network{routes: noRoutes{}, self: peers.Peer{Server: 1}}, session: s}
		consumed, err := l.greeting(b)
		if consumed > len(b) || (s.ready == 1) != (l.greeted && err == nil) || (s.ready == 1 && (!s.peer.Server.Valid() || s.peer.Server == 1)) {
			t.Fatalf("consumed %d of %d, %v, session %+v", consumed, len(b), err, s)
		}
	})
}

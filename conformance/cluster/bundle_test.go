package cluster

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"peregrine/conformance/harness"
)

// Routes between servers with several loops for links have data connections. These tests hold some connections back.

const bundled = `Route uses %d connections for messages`

func withLoops(links int) string {
	const mqtt = "mqtt_without_jetstream: true"
	return fmt.Sprintf("peregrine { loops: 4, cluster_loops: %d, no_busy_poll: true, %s }\n", links, mqtt)
}

// valves passes the connections of one server on to another one. It can hold the bytes of each in that direction.
type valves struct {
	t       *testing.T
	address string

	mu      sync.Mutex
	changed sync.Cond
	all     []*valve // oldest first
	most    int      // further connections are closed; 0: no limit
}

type valve struct {
	near, far net.Conn
	held      bool
	waiting   []byte
	passed    []byte
	answers   []byte // have gone in the other direction
}

func newValves(t *testing.T, to string) *valves {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	v := &valves{t: t, address: ln.Addr().String()}
	v.changed.L = &v.mu
	var running sync.WaitGroup
	accepting := make(chan struct{})
	go func() {
		defer close(accepting)
		for near, err := ln.Accept(); err == nil; near, err = ln.Accept() {
			far, err := net.Dial("tcp", to)
			if err != nil {
				near.Close()
				continue
			}
			c := &valve{near: near, far: far}
			v.change(func() {
				if v.all = append(v.all, c); v.most > 0 && len(v.all) > v.most {
					near.Close()
				}
			})
			running.Go(func() { v.pass(c) })
			running.Go(func() { v.passBack(c) })
		}
	}()
	t.Cleanup(func() {
		ln.Close()
		<-accepting
		v.change(func() {
			for _, c := range v.all {
				c.held = false
				c.near.Close()
				c.far.Close()
			}
		})
		running.Wait()
	})
	return v
}

func (v *valves) pass(c *valve) {
	defer c.far.(*net.TCPConn).CloseWrite() // after Close, a PING of the server would cause a reset
	buf := make([]byte, 64<<10)
	for {
		n, err := c.near.Read(buf)
		v.mu.Lock()
		c.waiting = append(c.waiting, buf[:n]...)
		if err != nil {
			for c.held {
				v.changed.Wait()
			}
		}
		c.write()
		v.mu.Unlock()
		if err != nil {
			return
		}
	}
}

func (v *valves) passBack(c *valve) {
	defer c.near.Close()
	buf := make([]byte, 64<<10)
	for n, err := c.far.Read(buf); err == nil; n, err = c.far.Read(buf) {
		v.change(func() { c.answers = append(c.answers, buf[:n]...) })
		// With reports, the servers would replace a held connection.
		_, _ = c.near.Write(bytes.ReplaceAll(buf[:n], []byte(`,"peregrine_reports":true`), nil))
	}
}

func (c *valve) write() {
	if !c.held {
		_, _ = c.far.Write(c.waiting)
		c.passed, c.waiting = append(c.passed, c.waiting...), nil
	}
}

func (v *valves) change(f func()) {
	v.mu.Lock()
	defer v.mu.Unlock()
	f()
	v.changed.Broadcast()
}

// hold holds the connections that selects chooses, and releases all others. The first connection is the route.
func (v *valves) hold(selects func(index int) bool) {
	v.change(func() {
		for i, c := range v.all {
			c.held = selects(i)
			c.write()
		}
	})
}

func (v *valves) release() { v.hold(func(int) bool { return false }) }

// passUpTo passes the held bytes of a connection that precede text, and releases all other connections.
func (v *valves) passUpTo(text string) {
	late := v.await(text)
	v.change(func() {
		c := v.all[late]
		n := bytes.Index(c.waiting, []byte(text))
		_, _ = c.far.Write(c.waiting[:n])
		c.passed = append(c.passed, c.waiting[:n]...)
		c.waiting = c.waiting[n:]
	})
	v.hold(func(i int) bool { return i == late })
}

// await returns the index of a connection that has got text, held or not.
func (v *valves) await(text string) (index int) {
	v.t.Helper()
	harness.Poll(v.t, "a connection has "+text, func() bool {
		v.change(func() {
			index = slices.IndexFunc(v.all, func(c *valve) bool { return bytes.Contains(slices.Concat(c.passed, c.waiting), []byte(text)) })
		})
		return index >= 0
	})
	return index
}

func isRoute(index int) bool { return index == 0 }
func isData(index int) bool  { return index > 0 }

// startBundled starts two servers with one route of four data connections. b dials through the valves.
func startBundled(t *testing.T, s settings) (a, b *node, v *valves) {
	s.cluster, s.top = "pool_size: -1\n"+s.cluster, withLoops(4)+s.top
	a = start(t, harness.Peregrine, "a", s)
	v = newValves(t, a.route)
	b = start(t, harness.Peregrine, "b", s, &node{route: v.address})
	a.Await(fmt.Sprintf(bundled, 4))
	return a, b, v
}

// settle gives a server the time to handle what has been passed to it. Only a server that breaks a rule depends on that.
func settle(t *testing.T, nc *nats.Conn) {
	t.Helper()
	for range 20 {
		harness.Flush(t, nc)
	}
}

func publish(t *testing.T, nc *nats.Conn, subject, reply, data string) {
	t.Helper()
	if err := nc.PublishMsg(&nats.Msg{Subject: subject, Reply: reply, Data: []byte(data)}); err != nil {
		t.Fatal(err)
	}
}

func expectData(t *testing.T, sub *nats.Subscription, want ...string) {
	t.Helper()
	for _, data := range want {
		if m, err := sub.NextMsg(harness.Patience); err != nil || string(m.Data) != data {
			t.Fatalf("%s: got %+v, want %q: %v", sub.Subject, m, data, err)
		}
	}
}

func TestBundleInterestPrecedesMessagesOfOtherClients(t *testing.T) {
	t.Parallel()
	a, b, v := startBundled(t, settings{})
	service, listener, asker := connect(t, a), connect(t, b), connect(t, b)
	if _, err := service.Subscribe("ask", func(m *nats.Msg) { _ = m.Respond([]byte("answer")) }); err != nil {
		t.Fatal(err)
	}
	harness.Heard(t, asker, service)

	v.hold(isRoute)
	inbox := harness.Subscribe(t, listener, "fresh", "")
	harness.Flush(t, listener)
	publish(t, asker, "ask", "fresh", "question")
	if !isData(v.await("question")) {
		t.Error("the route has the message")
	}
	settle(t, service)
	v.release()
	expectData(t, inbox, "answer")
}

// Programs that run in turn, like nats pub in a loop, each flush before the next one publishes.
func TestBundleKeepsFlushedMessagesAheadOfOtherClients(t *testing.T) {
	t.Parallel()
	a, b, v := startBundled(t, settings{})
	receiver := connect(t, a)
	sub := harness.Subscribe(t, receiver, "x", "")
	var senders []*nats.Conn
	for range 4 { // one on each loop
		senders = append(senders, connect(t, b))
	}
	harness.Heard(t, senders[0], receiver)

	v.hold(isData)
	publish(t, senders[0], "x", "", "from 0")
	harness.Flush(t, senders[0])
	late := v.await("from 0")
	v.hold(func(i int) bool { return i == late })
	for i, nc := range senders[1:] {
		publish(t, nc, "x", "", fmt.Sprint("from ", i+1))
		harness.Flush(t, nc)
		v.await(fmt.Sprint("from ", i+1))
	}
	settle(t, receiver)
	v.release()
	for i := range senders {
		expectData(t, sub, fmt.Sprint("from ", i))
	}
}

// The same without a delay, so that flushes race with the turns of the loops for links.
func TestBundleKeepsFlushedMessagesAheadUnderLoad(t *testing.T) {
	t.Parallel()
	const chains, messages = 8, 400
	a, b, _ := startBundled(t, settings{})
	receiver := connect(t, a)
	var subs []*nats.Subscription
	for i := range chains {
		subs = append(subs, harness.Subscribe(t, receiver, fmt.Sprint("x.", i), ""))
	}
	var running sync.WaitGroup
	defer running.Wait()
	for i := range chains {
		senders := []*nats.Conn{connect(t, b), connect(t, b), connect(t, b)}
		harness.Heard(t, senders[0], receiver)
		running.Go(func() {
			for n := range messages {
				nc := senders[n%len(senders)]
				if err := errors.Join(nc.Publish(fmt.Sprint("x.", i), fmt.Append(nil, n)), nc.FlushTimeout(harness.Patience)); err != nil {
					t.Error(err)
					return
				}
			}
		})
	}
	for _, sub := range subs {
		for n := range messages {
			expectData(t, sub, fmt.Sprint(n))
		}
	}
}

// A busy loop flushes the output of several turns together. The barrier for a client's flush must still follow its message.
func TestBundleKeepsFlushedMessagesAheadOnABusyLoop(t *testing.T) {
	t.Parallel()
	a, b, v := startBundled(t, settings{})
	receiver := connect(t, a)
	sub := harness.Subscribe(t, receiver, "x", "")
	first := connectRaw(t, b)
	second := connect(t, b)
	for range 2 { // each loop needs one client, or the neighbours could miss the loop of first
		connect(t, b)
	}
	var neighbours []*harness.Peer
	for range 4 { // one on each loop
		neighbours = append(neighbours, connectRaw(t, b))
	}
	harness.Heard(t, second, receiver)

	burst := strings.Repeat("PUB unheard 0\r\n\r\n", 2000)
	for round := range 200 {
		early := fmt.Sprintf("first of round %d.", round)
		late := fmt.Sprintf("second of round %d.", round)
		v.hold(isData)
		freeze(t, b.Server) // the loop gets the input of both clients together
		first.Send("PUB x %d\r\n%s\r\nPING\r\n", len(early), early)
		neighbour := neighbours[round%len(neighbours)]
		neighbour.Send("%sPING\r\n", burst)
		thaw(t, b.Server)
		first.Await("PONG")
		neighbour.Await("PONG")
		publish(t, second, "x", "", late)
		v.await(late)
		v.passUpTo(early)
		settle(t, receiver)
		v.release()
		expectData(t, sub, early, late)
	}
}

func connectRaw(t *testing.T, n *node) *harness.Peer {
	t.Helper()
	p := harness.Dial(t, n.Addr)
	p.Connect()
	p.Flush()
	return p
}

// A server that stops closes its route, which must not overtake the last messages.
func TestBundleEndsAfterItsMessages(t *testing.T) {
	t.Parallel()
	a, b, v := startBundled(t, settings{})
	receiver, sender := connect(t, a), connect(t, b, nats.NoReconnect())
	sub := harness.Subscribe(t, receiver, "x", "")
	harness.Heard(t, sender, receiver)

	v.hold(isData)
	publish(t, sender, "x", "", "last words")
	late := v.await("last words")
	v.hold(func(i int) bool { return i == late })
	b.Stop()
	settle(t, receiver)
	v.release()
	expectData(t, sub, "last words")
	a.Await("Router connection closed")
}

func TestBundleWithBrokenConnections(t *testing.T) {
	t.Parallel()
	a, b, v := startBundled(t, settings{})
	stranger, err := net.Dial("tcp", a.route)
	if err != nil {
		t.Fatal(err)
	}
	defer stranger.Close()
	fmt.Fprint(stranger, `CONNECT {"lang":"peregrine-data","key":"guessed","index":0}`+"\r\n")
	_ = stranger.SetReadDeadline(time.Now().Add(harness.Patience))
	if answer, _ := io.ReadAll(stranger); !bytes.HasSuffix(answer, []byte("-ERR 'Authorization Violation'\r\n")) {
		t.Errorf("a wrong key gets %q", answer)
	}

	// One connection takes the route with it.
	v.change(func() { v.all[2].near.Close() })
	a.AwaitCount(fmt.Sprintf(bundled, 4), 2)
	harness.Heard(t, connect(t, a), connect(t, b))
}

// An address that takes only the route, as a load balancer may, leads to the address that the server announces.
func TestBundleAtTheAnnouncedAddress(t *testing.T) {
	t.Parallel()
	s := settings{cluster: "pool_size: -1", top: withLoops(2)}
	a := start(t, harness.Peregrine, "a", s)
	v := newValves(t, a.route)
	v.change(func() { v.most = 2 })
	b := start(t, harness.Peregrine, "b", s, &node{route: v.address})
	harness.Heard(t, connect(t, a), connect(t, b))
	a.Await(fmt.Sprintf(bundled, 2))
	harness.Heard(t, connect(t, a), connect(t, b))
	if n := b.Log.Count("Router connection closed"); n > 0 {
		t.Errorf("the route has ended %d times", n)
	}
}

// mqttPacket returns a short packet.
func mqttPacket(first byte, parts ...string) []byte {
	body := strings.Join(parts, "")
	return append([]byte{first, byte(len(body))}, body...)
}

func mqttText(s string) string { return string([]byte{0, byte(len(s))}) + s }

func mqttConnect(t *testing.T, n *node, id, will string) net.Conn {
	t.Helper()
	c, err := net.Dial("tcp", n.Await(`Listening for MQTT clients on mqtt://(\S+)$`)[1])
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	login := "\x04\x02\x00\x00" + mqttText(id)
	if will != "" {
		login = "\x04\x06\x00\x00" + mqttText(id) + mqttText("x") + mqttText(will)
	}
	_, _ = c.Write(mqttPacket(0x10, mqttText("MQTT"), login))
	answer := make([]byte, 4)
	_ = c.SetReadDeadline(time.Now().Add(harness.Patience))
	if _, err := io.ReadFull(c, answer); err != nil || string(answer) != "\x20\x02\x00\x00" {
		t.Fatalf("CONNACK %q: %v", answer, err)
	}
	return c
}

// The next connection of an MQTT client is on another loop, and follows the messages and the will of the earlier one.
func TestBundleKeepsOrderAtTakeover(t *testing.T) {
	t.Parallel()
	a, b, v := startBundled(t, settings{top: `mqtt { listen: "127.0.0.1:-1" }`})
	receiver := connect(t, a)
	sub := harness.Subscribe(t, receiver, "x", "")
	harness.Heard(t, connect(t, b), receiver)
	for round := range 4 {
		id, before, after := fmt.Sprint("device", round), fmt.Sprint("before ", round), fmt.Sprint("after ", round)
		v.hold(isData)
		if round%2 == 0 {
			mqttConnect(t, b, id, before)
		} else {
			_, _ = mqttConnect(t, b, id, "").Write(mqttPacket(0x30, mqttText("x"), before))
			v.await(before)
		}
		device := mqttConnect(t, b, id, "")
		late := v.await(before)
		v.hold(func(i int) bool { return i == late })
		_, _ = device.Write(mqttPacket(0x30, mqttText("x"), after))
		v.await(after)
		settle(t, receiver)
		v.release()
		expectData(t, sub, before, after)
	}
}

// Hand-overs, fences and SUBACKs wait for lines that travel like a PING.
func TestBundleRoundTripCoversEachConnection(t *testing.T) {
	t.Parallel()
	a, _, v := startBundled(t, settings{cluster: "ping_interval: 20ms\nping_max: 10000"})
	client := connect(t, a)
	count := func() (pings, pongs int) {
		v.change(func() {
			route := v.all[0] // subjects have the word PING too; a line follows another line or the mark of a barrier
			pings = bytes.Count(route.passed, []byte("\nPING")) + bytes.Count(route.passed, []byte("\xffPING"))
			pongs = bytes.Count(route.answers, []byte("PONG\r\n"))
		})
		return pings, pongs
	}
	for late := 1; late <= 4; late++ {
		v.hold(func(i int) bool { return i == late })
		harness.Poll(t, "the route has passed a line whose mark is held", func() (ok bool) {
			v.change(func() {
				waiting := v.all[late].waiting
				mark := waiting[max(len(waiting)-17, 0):] // '@', its number, and an empty set
				ok = len(mark) == 17 && mark[0] == '@' && bytes.Contains(v.all[0].passed, mark[:9])
			})
			return ok
		})
		earlier, _ := count()
		harness.Poll(t, "further PINGs", func() bool { pings, _ := count(); return pings >= earlier+3 })
		settle(t, client)
		if _, pongs := count(); pongs > earlier+1 {
			t.Fatalf("a PONG has not waited for connection %d", late)
		}
		v.release()
		harness.Poll(t, "their PONGs", func() bool { _, pongs := count(); return pongs >= earlier+3 })
	}
}

// Servers with different numbers of loops and a nats-server share a cluster with TLS, compression, a pinned account and permissions.
// Publishers keep their order while the routes get their data connections, and through a reload.
func TestBundlesInMixedCluster(t *testing.T) {
	t.Parallel()
	const accounts = "accounts { P { users: [{user: p, password: p}] }, Q { users: [{user: q, password: q}] } }\n"
	keys := secure(t) + "\ncompression: s2_fast\naccounts: [P]\npool_size: 2\npermissions { export { deny: secret } }"
	a := start(t, harness.Peregrine, "a", settings{keys, accounts + withLoops(4)})
	b := start(t, harness.Peregrine, "b", settings{keys, accounts + withLoops(3)}, a)
	c := start(t, harness.Reference, "c", settings{keys, accounts}, a, b)

	type flow struct {
		from *nats.Conn
		subs []*nats.Subscription
	}
	var flows []flow
	for _, user := range []string{"p", "q"} {
		login := nats.UserInfo(user, user)
		receivers := []*nats.Conn{connect(t, a, login), connect(t, b, login), connect(t, c, login)}
		for i, n := range []*node{a, a, a, b, b, b, c} {
			f := flow{from: connect(t, n, login)}
			for _, to := range receivers {
				f.subs = append(f.subs, harness.Subscribe(t, to, fmt.Sprint("flow", i), ""))
				harness.Heard(t, f.from, to)
			}
			flows = append(flows, f)
		}
	}
	sent := 0
	exchange := func() {
		var want []string
		for range 50 {
			want, sent = append(want, strconv.Itoa(sent)), sent+1
			for _, f := range flows {
				publish(t, f.from, f.subs[0].Subject, "", want[len(want)-1])
			}
		}
		for _, f := range flows {
			for _, sub := range f.subs {
				expectData(t, sub, want...)
			}
		}
	}
	harness.Poll(t, "three routes have data connections", func() bool {
		exchange()
		return a.Log.Count(fmt.Sprintf(bundled, 3)) == 3
	})
	exchange()
	harness.Reload(t, a.Server, "s2_fast", "s2_better")
	exchange()

	near, far := connect(t, a, nats.UserInfo("q", "q")), connect(t, b, nats.UserInfo("q", "q"))
	all := harness.Subscribe(t, far, "*", "")
	harness.Heard(t, near, far)
	publish(t, near, "secret", "", "denied")
	publish(t, near, "public", "", "allowed")
	expectData(t, all, "allowed")

	for _, n := range []*node{a, b, c} {
		harness.Poll(t, "/routez has four routes to each server, with all their messages", func() bool {
			routes, _ := harness.Page(t, n.Server, "/routez")["routes"].([]any)
			var in float64
			for _, r := range routes {
				in += r.(map[string]any)["in_msgs"].(float64)
			}
			return len(routes) == 8 && in >= float64(8*sent)
		})
	}
	if n := a.Log.Count("Route uses"); n != 3 {
		t.Errorf("%d routes have had data connections", n)
	}
}

// A proxy may close an idle connection, and the end of one connection ends the route.
func TestBundleHasNoIdleConnection(t *testing.T) {
	t.Parallel()
	_, _, v := startBundled(t, settings{})
	const fillers = 2
	harness.Poll(t, "fillers on the route and on each data connection", func() (all bool) {
		v.change(func() {
			all = !slices.ContainsFunc(v.all[:5], func(c *valve) bool {
				return min(bytes.Count(c.passed, []byte("+OK\r\n")), bytes.Count(c.answers, []byte("+OK\r\n"))) < fillers
			})
		})
		return all
	})
}

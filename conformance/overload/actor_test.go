//go:build overload && linux

package overload

import (
	"bufio"
	"bytes"
	"compress/flate"
	"context"
	"crypto/tls"
	"encoding/base64"
	"encoding/binary"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"peregrine/conformance/harness"
	"peregrine/internal/testworld/poll"
)

var filler = bytes.Repeat([]byte("x"), 1_000_000)

// A pace is the way in which a client reads.
type pace int

const (
	idle pace = iota // not at all
	slow
	fast
)

// An actor runs one growth until ctx ends. Only its own goroutine draws numbers.
type actor struct {
	*site
	ctx        context.Context
	random     *rand.Rand
	name, user string
	workers    *sync.WaitGroup
	floods     <-chan struct{} // closed when floods may begin
	dialled    int
	numbers    atomic.Int64
}

func (a *actor) pick(values ...int) int { return values[a.random.IntN(len(values))] }
func (a *actor) size() int              { return a.pick(20, 2000, 60_000, 900_000) }
func (a *actor) slowPace() pace         { return pace(a.pick(int(idle), int(slow))) }

func (a *actor) times(n int, f func(i int)) {
	for i := 0; i < n && a.ctx.Err() == nil; i++ {
		f(i)
	}
}

// dial takes the servers in turn. It returns nil if the connection fails.
func (a *actor) dial(addresses []string, p pace, first []byte) net.Conn {
	a.dialled++
	c, err := new(net.Dialer).DialContext(a.ctx, "tcp", addresses[a.dialled%len(addresses)])
	if err != nil {
		return nil
	}
	context.AfterFunc(a.ctx, func() {
		c.(*net.TCPConn).SetLinger(0)
		c.Close()
	})
	c.Write(first)
	a.read(c, p)
	return c
}

func (a *actor) read(c net.Conn, p pace) {
	switch p {
	case fast:
		a.workers.Go(func() { io.Copy(io.Discard, c) })
	case slow:
		a.workers.Go(func() {
			for err := error(nil); err == nil; time.Sleep(200 * time.Millisecond) {
				_, err = io.CopyN(io.Discard, c, 16<<10)
			}
		})
	}
}

func (a *actor) login() string {
	return harness.ConnectLine(fmt.Sprintf(`"headers":true,"user":%q,"pass":"p"`, a.user))
}

func (a *actor) nats(p pace, format string, args ...any) net.Conn {
	return a.dial(a.clients, p, fmt.Appendf([]byte(a.login()), format, args...))
}

func (a *actor) secure(p pace, commands string) *tls.Conn {
	c := a.dial(a.clients, idle, nil)
	if c == nil {
		return nil
	}
	bufio.NewReader(c).ReadString('\n')
	secured := tls.Client(c, &tls.Config{InsecureSkipVerify: true, CurvePreferences: []tls.CurveID{tls.X25519}})
	io.WriteString(secured, a.login()+commands)
	a.read(c, p)
	return secured
}

func (a *actor) leaf(p pace, commands string) net.Conn {
	return a.dial(a.hubs, p, fmt.Appendf(nil, `CONNECT {"name":"%s-%d","headers":true,"user":%q,"pass":"p"}`+"\r\n%s",
		a.name, a.dialled, a.user, commands))
}

// crowd opens thousands of connections before any of them does something, so the server admits them as idle.
func (a *actor) crowd(use func(c net.Conn, i int)) {
	var all []net.Conn
	a.times(a.pick(2000, 6000), func(int) { all = append(all, a.nats(idle, "")) })
	for i, c := range all {
		use(c, i)
	}
}

const deflateHeader = "Sec-WebSocket-Extensions: permessage-deflate; client_no_context_takeover; server_no_context_takeover\r\n"

func compressedFrame(plain []byte) []byte {
	var packed bytes.Buffer
	w, _ := flate.NewWriter(&packed, flate.BestSpeed)
	w.Write(plain)
	w.Flush()
	n := packed.Len() - 4
	return append([]byte{0xc2, 0xfe, byte(n >> 8), byte(n), 0, 0, 0, 0}, packed.Bytes()[:n]...)
}

func (a *actor) webSocket(p pace, commands string, headers ...string) net.Conn {
	c := a.dial(a.webSockets, idle, []byte("GET / HTTP/1.1\r\nHost: h\r\nUpgrade: websocket\r\nConnection: Upgrade\r\n"+
		"Sec-WebSocket-Key: AAAAAAAAAAAAAAAAAAAAAA==\r\nSec-WebSocket-Version: 13\r\n"+strings.Join(headers, "")+"\r\n"))
	if c == nil {
		return nil
	}
	text := a.login() + commands
	c.Read(make([]byte, 1000))
	c.Write(append([]byte{0x82, 0x80 | byte(len(text)), 0, 0, 0, 0}, text...))
	a.read(c, p)
	return c
}

func (a *actor) http(p pace, request string, length int) net.Conn {
	return a.dial(a.apis, p, a.httpHeader(request, length))
}

func (a *actor) httpHeader(request string, length int) []byte {
	return fmt.Appendf(nil, "%s HTTP/1.1\r\nHost: h\r\nAuthorization: Basic %s\r\nContent-Length: %d\r\n\r\n",
		request, base64.StdEncoding.EncodeToString([]byte(a.user+":p")), length)
}

func mqttText(s string) []byte {
	return append(binary.BigEndian.AppendUint16(nil, uint16(len(s))), s...)
}

func appendPacket(b []byte, kind byte, parts ...[]byte) []byte {
	body := bytes.Join(parts, nil)
	return append(binary.AppendUvarint(append(b, kind), uint64(len(body))), body...)
}

// mqtt subscribes with QoS 1, and acknowledges nothing.
func (a *actor) mqtt(p pace, number int, clean bool, filters ...string) net.Conn {
	flags := byte(0xc0) // user and password
	if clean {
		flags |= 2
	}
	b := appendPacket(nil, 0x10, mqttText("MQTT"), []byte{4, flags, 0, 0},
		mqttText(fmt.Sprint(a.name, "_", number)), mqttText(a.user), mqttText("p"))
	for i, filter := range filters {
		b = appendPacket(b, 0x82, []byte{1, byte(i)}, mqttText(filter), []byte{1})
	}
	return a.dial(a.brokers, p, b)
}

func (a *actor) sendLater(c net.Conn, b []byte) {
	if c != nil {
		a.workers.Go(func() { c.Write(b) })
	}
}

// repeat sends what add appends for ever new numbers.
func (a *actor) repeat(c net.Conn, add func(b []byte, n int) []byte) {
	if c == nil {
		return
	}
	a.workers.Go(func() {
		<-a.floods
		var b []byte
		for err := error(nil); err == nil; _, err = c.Write(b) {
			for b = b[:0]; len(b) < 32<<10; {
				b = add(b, int(a.numbers.Add(1)-1))
			}
		}
	})
}

func (a *actor) flood(connections int, add func(b []byte, n int) []byte) {
	a.times(connections, func(int) { a.repeat(a.nats(fast, ""), add) })
}

func (a *actor) appendPublish(b []byte, subject, header string, payload []byte) []byte {
	header = "NATS/1.0\r\n" + header + "\r\n"
	b = fmt.Appendf(b, "HPUB %s r.%s %d %d\r\n%s", subject, a.name, len(header), len(header)+len(payload), header)
	return append(append(b, payload...), "\r\n"...)
}

// publish floods so many subjects below the actor's name.
func (a *actor) publish(subjects int) {
	name, size := a.name, a.size()
	a.flood(a.pick(1, 10, 200), func(b []byte, n int) []byte {
		return append(append(fmt.Appendf(b, "PUB %s.%d r %d\r\n", name, n%subjects, size), filler[:size]...), "\r\n"...)
	})
}

func (a *actor) request(subject, format string, args ...any) {
	a.admins[a.user].RequestWithContext(a.ctx, subject, fmt.Appendf(nil, format, args...))
}

func (a *actor) stream(settings string) {
	a.request("$JS.API.STREAM.CREATE."+a.name, `{"name":%q,"subjects":["%[1]s.>"],"num_replicas":%d,%s}`, a.name, a.servers, settings)
}

// subscribersOfAllProtocols checks the generator, whose actors would not notice that the server rejects their commands.
func subscribersOfAllProtocols(t *testing.T) {
	s := startSite(t, layout{servers: 3, mib: 128, gateway: true})
	a := &actor{site: s, ctx: t.Context(), name: "g", user: "a"}
	for name, subscribe := range map[string]func() net.Conn{
		"NATS":      func() net.Conn { return a.nats(idle, "SUB g.* 1\r\n") },
		"TLS":       func() net.Conn { return a.secure(idle, "SUB g.* 1\r\n") },
		"WebSocket": func() net.Conn { return a.webSocket(idle, "SUB g.* 1\r\n") },
		"HTTP":      func() net.Conn { return a.http(idle, "GET /v1/nats/subjects/g.marker", 0) },
		"MQTT":      func() net.Conn { return a.mqtt(idle, a.dialled, true, "g/#") },
		"leaf":      func() net.Conn { return a.leaf(idle, "LS+ g.*\r\n") },
	} {
		served := 0
		for range s.Size {
			c := subscribe()
			var got bytes.Buffer
			if poll.Within(harness.Patience, pollPause, func() bool {
				harness.Must(t, s.admins["a"].Publish("g.marker", []byte("marker")))
				c.SetReadDeadline(time.Now().Add(50 * time.Millisecond))
				got.ReadFrom(c)
				return strings.Contains(got.String(), "marker")
			}) {
				served++
			}
		}
		atLeast(t, "servers that deliver over "+name, served, s.Size)
	}
}

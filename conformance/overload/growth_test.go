//go:build overload && linux

package overload

import (
	"bufio"
	"bytes"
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
	"time"
)

// A growth is one way in which clients make a server use memory. It knows no limit of the server, and ignores all refusals.
type growth struct {
	name string
	run  func(*actor)
}

var growths = []growth{
	{"idle-connections", func(a *actor) {
		a.times(a.pick(1000, 8000), func(int) { a.nats(idle, "") })
	}},
	{"slow-subscribers", func(a *actor) {
		pace, subjects := a.slowPace(), a.pick(1, 50)
		a.times(a.pick(10, 200, 1000), func(i int) { a.nats(pace, "SUB %s.%d 1\r\n", a.name, i%subjects) })
		a.publish(subjects)
	}},
	{"slow-websockets", func(a *actor) {
		pace := a.slowPace()
		a.times(a.pick(10, 500), func(int) { a.webSocket(pace, "SUB "+a.name+".* 1\r\n") })
		a.publish(1)
	}},
	{"slow-events", func(a *actor) {
		pace := a.slowPace()
		a.times(a.pick(10, 500), func(int) { a.http(pace, "GET /v1/nats/subjects/"+a.name+".0", 0) })
		a.publish(1)
	}},
	{"partial-messages", func(a *actor) {
		size := a.pick(7000, 100_000, 1_000_000)
		a.times(a.pick(100, 1000), func(int) { a.sendLater(a.nats(idle, "PUB x %d\r\n", size), filler[:size-1]) })
	}},
	{"partial-bodies", func(a *actor) {
		size := a.pick(60_000, 1_000_000)
		a.times(a.pick(100, 1000), func(int) { a.sendLater(a.http(idle, "PUT /v1/nats/subjects/x", size), filler[:size-1]) })
	}},
	{"subscriptions", func(a *actor) {
		tail := strings.Repeat(".t", a.pick(0, 20, 500))
		a.flood(a.pick(1, 300), func(b []byte, n int) []byte { return fmt.Appendf(b, "SUB %s.%d%s %[2]d\r\n", a.name, n, tail) })
	}},
	{"open-requests", func(a *actor) {
		a.user = "service"
		a.nats(fast, "SUB service 1\r\n")
		a.user = "a"
		a.flood(2, func(b []byte, n int) []byte { return fmt.Appendf(b, "PUB service r.%d 0\r\n\r\n", n) })
	}},
	{"server-requests", func(a *actor) {
		subjects := []string{"$SYS.REQ.USER.INFO", "$SYS.REQ.ACCOUNT.PING.CONNZ", "$JS.API.STREAM.LIST", "$JS.API.INFO"}
		body := "{" + strings.Repeat(" ", a.pick(0, 100_000)) + "}"
		a.nats(a.slowPace(), "SUB r.%s 1\r\n", a.name)
		a.flood(20, func(b []byte, n int) []byte { return a.appendPublish(b, subjects[n%len(subjects)], "", []byte(body)) })
	}},
	{"file-stream", func(a *actor) {
		a.stream(`"max_bytes":200000000`)
		a.publish(10)
	}},
	{"memory-stream", func(a *actor) {
		a.stream(fmt.Sprintf(`"storage":"memory","max_bytes":%d`, a.pick(-1, a.mib<<20/10*6)))
		a.publish(a.pick(1, 1<<30))
	}},
	{"subjects-ids-ttls", func(a *actor) {
		a.stream(`"allow_msg_ttl":true`)
		width := a.pick(8, 200)
		a.flood(3, func(b []byte, n int) []byte {
			id := fmt.Sprintf("%d-%s", n, filler[:width])
			return a.appendPublish(b, a.name+"."+id, "Nats-Msg-Id: "+id+"\r\nNats-TTL: 1h\r\n", nil)
		})
	}},
	{"streams", func(a *actor) {
		a.times(10_000, func(i int) {
			name := fmt.Sprint(a.name, "-", i)
			a.request("$JS.API.STREAM.CREATE."+name, `{"name":%q,"num_replicas":%d}`, name, a.Size)
		})
	}},
	{"slow-consumers", func(a *actor) {
		a.stream(`"max_bytes":100000000`)
		a.publish(10)
		pace := a.slowPace()
		a.times(a.pick(10, 1000), func(i int) {
			name := fmt.Sprintf("%s.c%d", a.name, i)
			a.request("$JS.API.CONSUMER.CREATE."+name, `{"stream_name":%q,"config":{"name":"c%d","ack_policy":"explicit","max_ack_pending":-1}}`,
				a.name, i)
			a.nats(pace, "SUB in.%s 1\r\nPUB $JS.API.CONSUMER.MSG.NEXT.%[1]s in.%[1]s 6\r\n100000\r\n", name)
		})
	}},
	{"slow-gets", func(a *actor) {
		a.stream(`"allow_direct":true`)
		a.request(a.name+".k", "%s", filler[:a.size()])
		get := "$JS.API.DIRECT.GET." + a.name + "." + a.name + ".k"
		a.times(a.pick(10, 300), func(i int) {
			requests := strings.Repeat(fmt.Sprintf("PUB %s in.%s.%d 0\r\n\r\n", get, a.name, i), 100)
			a.sendLater(a.nats(idle, "SUB in.%s.%d 1\r\n", a.name, i), []byte(requests))
			a.http(idle, "POST /v1/nats/subjects/"+get, 0)
		})
	}},
	{"open-batches", func(a *actor) {
		a.stream(`"allow_atomic":true`)
		size := a.size()
		a.flood(1, func(b []byte, n int) []byte {
			return a.appendPublish(b, a.name+".x", fmt.Sprintf("Nats-Batch-Id: b%d\r\nNats-Batch-Sequence: %d\r\n", n/100, n%100+1), filler[:size])
		})
	}},
	{"copies", func(a *actor) {
		origin := a.name
		a.stream(fmt.Sprintf(`"max_bytes":50000000,"republish":{"src":">","dest":"%s-0.>"}`, origin))
		a.publish(10)
		a.times(a.pick(1, 10), func(i int) {
			a.name = fmt.Sprint(origin, "-", i)
			a.stream(fmt.Sprintf(`"max_bytes":20000000,"sources":[{"name":%q}]`, origin))
		})
	}},
	{"mqtt-queues", func(a *actor) {
		pace, clean, size := a.slowPace(), a.pick(0, 1) == 1, a.size()
		a.times(a.pick(3, 200), func(i int) { a.mqtt(pace, i, clean, a.name+"/#") })
		const atLeastOnce, retained = 0x32, 0x33
		kind := byte(a.pick(atLeastOnce, retained))
		a.times(a.pick(2, 100), func(i int) {
			a.repeat(a.mqtt(fast, -1-i, true), func(b []byte, n int) []byte {
				id := binary.BigEndian.AppendUint16(nil, uint16(n%65535+1))
				return appendPacket(b, kind, mqttText(fmt.Sprint(a.name, "/", n)), id, filler[:size])
			})
		})
	}},
	{"mqtt-sessions", func(a *actor) {
		a.times(a.pick(300, 3000), func(i int) {
			var filters []string
			for k := range 20 {
				filters = append(filters, fmt.Sprint(a.name, "/", i, "/", k))
			}
			a.mqtt(idle, i, false, filters...)
		})
	}},
	{"tls-connections", func(a *actor) {
		pace, size := a.slowPace(), a.pick(0, 16_000)
		a.times(a.pick(100, 3000), func(int) {
			a.secure(pace, fmt.Sprintf("SUB %s.* 1\r\nPUB x %d\r\n%s\r\n", a.name, size, filler[:size]))
		})
		a.publish(1)
	}},
	{"slow-leaf-nodes", func(a *actor) {
		pace := a.slowPace()
		a.times(a.pick(3, 100), func(i int) {
			a.dial(a.hubs, pace, fmt.Appendf(nil, `CONNECT {"name":"%s-%d","headers":true,"user":%q,"pass":"p"}`+"\r\nLS+ %[1]s.*\r\n",
				a.name, i, a.user))
		})
		a.publish(1)
	}},
	{"snapshots", func(a *actor) {
		a.stream(`"max_bytes":20000000`)
		a.times(20, func(int) { a.request(a.name+".x", "%s", noise) })
		a.nats(a.slowPace(), "SUB in.%s 1\r\n", a.name)
		a.times(a.pick(12, 1000), func(int) { a.request("$JS.API.STREAM.SNAPSHOT."+a.name, `{"deliver_subject":"in.%s"}`, a.name) })
	}},
	{"restores", func(a *actor) {
		a.times(a.pick(12, 100), func(i int) {
			a.workers.Go(func() { a.restore(fmt.Sprint(a.name, "-", i)) })
		})
	}},
}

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
	return fmt.Sprintf(`CONNECT {"verbose":false,"headers":true,"user":%q,"pass":"p"}`+"\r\n", a.user)
}

func (a *actor) nats(p pace, format string, args ...any) net.Conn {
	return a.dial(a.clients, p, fmt.Appendf([]byte(a.login()), format, args...))
}

func (a *actor) secure(p pace, commands string) {
	c := a.dial(a.clients, idle, nil)
	if c == nil {
		return
	}
	bufio.NewReader(c).ReadString('\n')
	secured := tls.Client(c, &tls.Config{InsecureSkipVerify: true, CurvePreferences: []tls.CurveID{tls.X25519}})
	io.WriteString(secured, a.login()+commands)
	a.read(c, p)
}

func (a *actor) webSocket(p pace, commands string) {
	c := a.dial(a.webSockets, idle, []byte("GET / HTTP/1.1\r\nHost: h\r\nUpgrade: websocket\r\nConnection: Upgrade\r\n"+
		"Sec-WebSocket-Key: AAAAAAAAAAAAAAAAAAAAAA==\r\nSec-WebSocket-Version: 13\r\n\r\n"))
	if c == nil {
		return
	}
	text := a.login() + commands
	a.workers.Go(func() {
		_, err := c.Read(make([]byte, 1000))
		c.Write(append([]byte{0x82, 0x80 | byte(len(text)), 0, 0, 0, 0}, text...))
		for ; p == slow && err == nil; time.Sleep(200 * time.Millisecond) {
			_, err = io.CopyN(io.Discard, c, 16<<10)
		}
	})
}

func (a *actor) http(p pace, request string, length int) net.Conn {
	return a.dial(a.apis, p, fmt.Appendf(nil, "%s HTTP/1.1\r\nHost: h\r\nAuthorization: Basic %s\r\nContent-Length: %d\r\n\r\n",
		request, base64.StdEncoding.EncodeToString([]byte(a.user+":p")), length))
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
	a.request("$JS.API.STREAM.CREATE."+a.name, `{"name":%q,"subjects":["%[1]s.>"],"num_replicas":%d,%s}`, a.name, a.Size, settings)
}

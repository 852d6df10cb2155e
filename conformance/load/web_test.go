package load

import (
	"bufio"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"peregrine/codec/websocket"
	"peregrine/conformance/harness"
)

const (
	webRequest = "GET / HTTP/1.1\r\nHost: localhost\r\nUpgrade: websocket\r\nConnection: Upgrade\r\n" +
		"Sec-WebSocket-Key: AAAAAAAAAAAAAAAAAAAAAA==\r\nSec-WebSocket-Version: 13\r\n"
	webPacks = "Sec-WebSocket-Extensions: permessage-deflate\r\n"
)

// startWeb is start for a server with a listener for WebSocket, whose address it returns.
func startWeb(t *testing.T, seat harness.Seat, more string) (server *harness.Server, web string) {
	t.Helper()
	conf := filepath.Join(t.TempDir(), "server.conf")
	if err := os.WriteFile(conf, []byte("websocket { listen: \"127.0.0.1:-1\", no_tls: true, compression: true }\n"+more), 0o600); err != nil {
		t.Fatal(err)
	}
	server = start(t, seat, "-c", conf)
	return server, server.Await(`Listening for websocket clients on ws://(\S+)$`)[1]
}

// frames puts what is written into frames. Their mask is zero.
type frames struct{ io.Writer }

func (f frames) Write(b []byte) (int, error) {
	head := []byte{0x82, 0x80 | byte(len(b))}
	if len(b) > 0xffff {
		head = binary.BigEndian.AppendUint64([]byte{0x82, 0x80 | 127}, uint64(len(b)))
	} else if len(b) > 125 {
		head = binary.BigEndian.AppendUint16([]byte{0x82, 0x80 | 126}, uint16(len(b)))
	}
	_, err := f.Writer.Write(append(append(head, 0, 0, 0, 0), b...))
	return len(b), err
}

// dialWeb is dial over WebSocket. If packs is set, the server compresses what it sends.
func dialWeb(web string, packs bool) (*client, error) {
	conn, err := net.DialTimeout("tcp", web, linger)
	if err != nil {
		return nil, err
	}
	request := webRequest
	if packs {
		request += webPacks
	}
	err = conn.SetDeadline(time.Now().Add(linger))
	if err == nil {
		_, err = io.WriteString(conn, request+"\r\n")
	}
	raw := bufio.NewReaderSize(conn, 1<<10)
	if err == nil {
		var answer *http.Response
		if answer, err = http.ReadResponse(raw, nil); err == nil && answer.StatusCode != http.StatusSwitchingProtocols {
			err = fmt.Errorf("the server answers %s", answer.Status)
		}
	}
	c := &client{conn: conn.(*net.TCPConn), out: bufio.NewWriterSize(frames{conn}, 4<<10)}
	c.in = bufio.NewReaderSize(&websocket.Reader{Source: raw, Unmasked: true, Unpacks: packs, MaxPayload: 64 << 20}, 4<<10)
	if err == nil {
		err = c.greet("")
	}
	if err != nil {
		conn.Close()
		return nil, err
	}
	return c, nil
}

// TestWebIdleConnections holds idle connections over WebSocket (9,000 in a soak run), half of
// them with compression, reaches every one, and lets them go.
func TestWebIdleConnections(t *testing.T) {
	each(t, peers(), func(t *testing.T, seat harness.Seat) {
		server, web := startWeb(t, seat, "")
		back := takeBaseline(t, server)
		before := server.RSS()
		clients := make([]*client, descriptors(t, scaled(450)))
		defer func() {
			for _, c := range clients {
				if c != nil {
					c.conn.Close()
				}
			}
		}()
		inParallel(t, len(clients), func(i int) (err error) {
			if clients[i], err = dialWeb(web, i%2 == 0); err != nil {
				return err
			}
			return clients[i].sync(fmt.Sprintf("SUB all 1\r\nSUB one.%d 2\r\n", i))
		})
		if n := getVarz(t, server).Connections; n != len(clients) {
			t.Errorf("%d connections counted, want %d", n, len(clients))
		}
		t.Logf("%d connections take %d bytes of memory each", len(clients), (server.RSS()-before)/int64(len(clients)))
		publisher := open(t, server)
		publisher.publish("all", make([]byte, 1000)) // large enough to be compressed
		for i := range clients {
			publisher.publish(fmt.Sprintf("one.%d", i), []byte("you"))
		}
		if err := publisher.sync(""); err != nil {
			t.Fatal(err)
		}
		inParallel(t, len(clients), func(i int) error {
			for _, want := range []int{1000, 3} {
				if msg, err := clients[i].next(); err != nil || len(msg.Data) != want {
					return fmt.Errorf("%q, %v, want %d bytes", msg.Data, err, want)
				}
			}
			return clients[i].sync("")
		})
		publisher.conn.Close()
		for _, c := range clients {
			c.conn.Close()
		}
		back.wantBack(t)
	})
}

// unfinishedWeb are the beginnings of conversations that nobody continues.
var unfinishedWeb = []string{
	"", "GET / HT", webRequest, webRequest + "\r\n", webRequest + "\r\n\x82", webRequest + "\r\n\x82\xff\x00\x00",
	webRequest + "\r\n\x82\x85\x00\x00\x00\x00PI",
	webRequest + "\r\n\x02\x82\x00\x00\x00\x00PI", webRequest + "\r\n\x89\x85\x00\x00\x00\x00a",
	webRequest + webPacks + "\r\n\xc2\x85\x00\x00\x00\x00abc",
	webRequest + "Cookie: a=b",
}

// begin opens a connection and sends one of those beginnings. What follows the request is sent
// when the request has been answered.
func begin(web, text string) (*net.TCPConn, error) {
	conn, err := net.DialTimeout("tcp", web, linger)
	if err != nil {
		return nil, err
	}
	c := conn.(*net.TCPConn)
	request, rest := text, ""
	if i := len(webRequest) + 2; len(text) >= i && text[i-2:i] == "\r\n" {
		request, rest = text[:i], text[i:]
	} else if i += len(webPacks); len(text) >= i && text[i-2:i] == "\r\n" {
		request, rest = text[:i], text[i:]
	}
	if _, err = io.WriteString(c, request); err == nil && rest != "" {
		_, err = c.Read(make([]byte, 1))
		if err == nil {
			_, err = io.WriteString(c, rest)
		}
	}
	return c, err
}

// TestWebStorm connects clients over WebSocket one after the other (10,000 in a soak run) and
// ends them in all states, beside steady traffic that must not notice.
func TestWebStorm(t *testing.T) {
	each(t, peers(), func(t *testing.T, seat harness.Seat) {
		server, web := startWeb(t, seat, "")
		back := takeBaseline(t, server)
		stop := make(chan struct{})
		var traffic sync.WaitGroup
		traffic.Go(func() { steady(t, server, stop) })
		began := time.Now()
		count := scaled(500)
		inParallel(t, count, func(i int) error {
			if i%2 == 0 {
				c, err := begin(web, unfinishedWeb[i/2%len(unfinishedWeb)])
				if err != nil {
					return err
				}
				return errors.Join(c.SetLinger(i/2%2-1), c.Close()) // 0 resets the connection
			}
			c, err := dialWeb(web, i%4 == 1)
			if err != nil {
				return err
			}
			return errors.Join(c.sync("SUB y.* 1\r\nSUB z q 2\r\n"), c.conn.Close())
		})
		t.Logf("%d connections in %v", count, time.Since(began).Round(time.Millisecond))
		close(stop)
		traffic.Wait()
		back.wantBack(t)
	})
}

// TestWebStrangers lets strangers begin and stop. There may be as many as clients, and each
// sends a long request without its end: memory has a limit, clients get in meanwhile, and the
// strangers are closed when their time is over.
func TestWebStrangers(t *testing.T) {
	each(t, []harness.Seat{harness.Peregrine}, func(t *testing.T, seat harness.Seat) {
		server, web := startWeb(t, seat, "")
		back := takeBaseline(t, server)
		before := server.RSS()
		strangers := make([]*net.TCPConn, descriptors(t, scaled(400)))
		long := webRequest + "Cookie: a=" + strings.Repeat("x", 50<<10)
		inParallel(t, len(strangers), func(i int) (err error) {
			text := long
			if i%2 == 0 {
				text = unfinishedWeb[i/2%len(unfinishedWeb)]
			}
			strangers[i], err = begin(web, text)
			return err
		})
		for _, packs := range []bool{false, true} {
			c, err := dialWeb(web, packs)
			if err != nil {
				t.Fatal(err)
			}
			if err := c.sync(""); err != nil {
				t.Error(err)
			}
			c.conn.Close()
		}
		grown := server.PeakRSS() - before
		t.Logf("%d strangers: memory grew by %d MiB", len(strangers), grown>>20)
		limit := int64(128 << 20)
		if harness.IsRaceBuild(t, seat) {
			limit *= 4
		}
		if grown > limit {
			t.Errorf("memory grew by %d MiB, want at most %d", grown>>20, limit>>20)
		}
		for i, c := range strangers {
			if i%3 == 0 {
				_ = c.CloseWrite() // the server must end its own side
				_, _ = io.Copy(io.Discard, c)
			}
			c.Close()
		}
		back.wantBack(t)
	})
}

// TestWebSlowReaders floods subscribers over WebSocket that do not read: each is dropped when
// its limit is reached, memory stays within the limits, and others are served.
func TestWebSlowReaders(t *testing.T) {
	const pending = 8 << 20
	each(t, peers(), func(t *testing.T, seat harness.Seat) {
		server, web := startWeb(t, seat, fmt.Sprintf("max_pending: %d\n", pending))
		back := takeBaseline(t, server)
		before := server.RSS()
		slow := make([]*client, scaled(6))
		for i := range slow {
			c, err := dialWeb(web, i%2 == 0)
			if err != nil {
				t.Fatal(err)
			}
			defer c.conn.Close()
			if err := c.sync("SUB flood 1\r\n"); err != nil {
				t.Fatal(err)
			}
			slow[i] = c
		}
		stop := make(chan struct{})
		var others sync.WaitGroup
		others.Go(func() { steady(t, server, stop) })
		flood := open(t, server)
		data := make([]byte, 32<<10)
		_, _ = rand.Read(data) // so that compression does not help
		sent := 0
		for getVarz(t, server).SlowConsumers < int64(len(slow)) {
			for range 64 {
				flood.publish("flood", data)
				sent += len(data)
			}
			if err := flood.sync(""); err != nil {
				t.Fatalf("the publisher was cut off: %v", err)
			}
			if sent > 4<<30 {
				t.Fatalf("%d MiB published, and not all slow readers were dropped\n%s", sent>>20, server.Log.Tail(5))
			}
		}
		close(stop)
		others.Wait()
		grown := server.PeakRSS() - before
		t.Logf("%d slow readers, %d MiB published: memory grew by %d MiB", len(slow), sent>>20, grown>>20)
		if limit := int64(len(slow)*pending*2 + 64<<20); seat == harness.Peregrine && grown > limit && !harness.IsRaceBuild(t, seat) {
			t.Errorf("memory grew by %d MiB, want at most %d", grown>>20, limit>>20)
		}
		for _, c := range slow {
			c.conn.Close()
		}
		flood.conn.Close()
		back.wantBack(t)
	})
}

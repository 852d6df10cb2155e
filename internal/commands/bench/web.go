package bench

import (
	"bufio"
	"encoding/binary"
	"fmt"
	"net"
	"net/http"
	"strconv"
	"time"

	"peregrine/codec/websocket"
)

// web says whether clients use WebSocket, and how.
type web uint8

const (
	webNothing web = iota // plain TCP
	webPlain
	webPacked // with permessage-deflate
)

// config returns the configuration of a server with a listener on port.
func (w web) config(port int) string {
	return fmt.Sprintf("websocket { host: 127.0.0.1, port: %d, no_tls: true, compression: %t }\n", port, w == webPacked)
}

// webConn is a connection to such a listener. Write puts its argument into a frame, and Read
// returns the content of frames.
type webConn struct {
	net.Conn
	in    websocket.Reader
	out   websocket.Writer
	packs bool
	head  [webHeaderMax]byte
	frame []byte // the last packed message, to use its memory again
}

// webHeaderMax is the size of the largest header of a frame.
const webHeaderMax = 14

const webRequest = "GET / HTTP/1.1\r\nHost: localhost\r\nUpgrade: websocket\r\nConnection: Upgrade\r\n" +
	"Sec-WebSocket-Key: AAAAAAAAAAAAAAAAAAAAAA==\r\nSec-WebSocket-Version: 13\r\nSec-WebSocket-Extensions: permessage-deflate\r\n\r\n"

func dialWeb(nc net.Conn, patience time.Duration) (*webConn, error) {
	_ = nc.SetDeadline(time.Now().Add(patience))
	if _, err := nc.Write([]byte(webRequest)); err != nil {
		return nil, err
	}
	r := bufio.NewReader(nc)
	answer, err := http.ReadResponse(r, nil)
	if err != nil {
		return nil, err
	}
	if answer.StatusCode != http.StatusSwitchingProtocols {
		return nil, fmt.Errorf("the server answers %s", answer.Status)
	}
	packs := answer.Header.Get("Sec-WebSocket-Extensions") != ""
	// The server may have sent INFO behind its answer.
	early, _ := r.Peek(r.Buffered())
	_ = nc.SetDeadline(time.Time{})
	return &webConn{
		Conn: nc, packs: packs,
		in: websocket.Reader{Source: &earlyReader{nc, early}, Unmasked: true, Unpacks: packs, MaxPayload: 64 << 20},
	}, nil
}

// earlyReader returns what was read too early, and then what comes.
type earlyReader struct {
	net.Conn
	early []byte
}

func (r *earlyReader) Read(p []byte) (int, error) {
	if len(r.early) > 0 {
		n := copy(p, r.early)
		r.early = r.early[n:]
		return n, nil
	}
	return r.Conn.Read(p)
}

func (c *webConn) Read(p []byte) (int, error) { return c.in.Read(p) }

// Write sends b as one message. The mask is zero; the server has to apply it like any other.
func (c *webConn) Write(b []byte) (int, error) {
	if len(b) == 0 {
		return 0, nil
	}
	first := byte(0x82)
	payload := b
	if c.packs {
		c.frame = c.out.AppendPacked(c.frame[:0], b)
		first = c.frame[0]
		payload = c.frame[headerOf(c.frame):]
	}
	head := append(c.head[:0], first)
	switch n := len(payload); {
	case n <= 125:
		head = append(head, 0x80|byte(n))
	case n <= 0xffff:
		head = binary.BigEndian.AppendUint16(append(head, 0x80|126), uint16(n))
	default:
		head = binary.BigEndian.AppendUint64(append(head, 0x80|127), uint64(n))
	}
	parts := net.Buffers{append(head, 0, 0, 0, 0), payload}
	if _, err := parts.WriteTo(c.Conn); err != nil {
		return 0, err
	}
	return len(b), nil
}

// headerOf returns the length of the header of a frame without a mask.
func headerOf(f []byte) int {
	switch f[1] {
	case 126:
		return 4
	case 127:
		return 10
	}
	return 2
}

var webSockets = []*Scenario{
	{Name: "ws1to1-128", Title: "1 → 1 over WebSocket, 128 B", Main: "msgs_per_s", Group: groupWeb, Web: webPlain,
		Doc: "One publisher, one subscriber, both over WebSocket. The generator makes and opens the frames too.",
		run: shape{groups: 1, pubs: 1, subs: 1, payload: 128}.run},
	{Name: "ws-idle1k-packed", Title: "1,000 idle connections over WebSocket, compressed", Main: "own_kib_per_conn", Group: groupWeb,
		Web: webPacked, Process: true,
		Doc: "Connections with permessage-deflate, one subscription and no traffic: what one costs in memory.", run: idle{1000}.run},
	{Name: "ws-idle5k", Title: "5,000 idle connections over WebSocket", Main: "own_kib_per_conn",
		Group: groupWeb, Web: webPlain, Process: true,
		Doc: "The same without compression, and more of them: less of the result is memory that the server allocates once.", run: idle{5000}.run},
}

// webAddress returns the address of a listener.
func webAddress(port int) string { return net.JoinHostPort("127.0.0.1", strconv.Itoa(port)) }

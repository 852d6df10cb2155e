package leaf

import (
	"io"
	"net/netip"
	"path"
	"strings"

	"peregrine/cluster/internal/link"
	"peregrine/codec/websocket"
	"peregrine/internal/delivery"
	"peregrine/loop"
)

// Leaf nodes may use WebSocket: the lines of the link are in frames then, and S2 does not compress them.

var webLeafTransport = delivery.Transport{Type: "websocket", Tag: "lid_ws"}

// webFrames puts the lines of a link into frames.
type webFrames struct {
	websocket.Reader
	websocket.Writer
}

// Limits of compressed WebSocket messages, in bytes. Such a message is a piece of the stream, with any number of NATS messages.
const (
	preLoginMessageMax = 64 << 10 // before a leaf node has logged in
	linkMessageMax     = 64 << 20
)

// trust raises the limit of packed messages after the login.
func (f *webFrames) trust() { f.PackedMax = linkMessageMax }

// limit keeps packed messages within the max_payload of a server, if it has one.
func (f *webFrames) limit(maxPayload int32) {
	if n := int(maxPayload); n > 0 && (f.MessageMax == 0 || n < f.MessageMax) {
		f.MessageMax = n
	}
}

// From, Pack and Last implement loop.Framing; the other methods are those of the fields.
func (f *webFrames) From(source io.Reader) { f.Source = source }

func (f *webFrames) Pack(dst, b []byte) []byte { return f.AppendPacked(dst, b) }

func (f *webFrames) Last(error) []byte {
	if b := f.Closing(); b != nil {
		return b
	}
	return f.CloseFrame(websocket.StatusGoingAway, "")
}

// AdoptWeb makes a connection whose request for WebSocket was accepted a link to a leaf node. It returns false if
// leaf nodes cannot connect. It runs on the connection's loop.
func (n *Nodes) AdoptWeb(c *loop.Conn, peer netip.AddrPort, p *websocket.Peer) bool {
	if n.listener == nil {
		return false
	}
	t := &dialect{n: n, web: true, frames: &webFrames{
		websocket.Reader{Unmasked: p.Unmasked, Unpacks: p.Packs, PackedMax: preLoginMessageMax},
		websocket.Writer{Packs: p.Packs},
	}}
	t.frames.limit(n.o().Self.MaxPayload) // a leaf node does not announce its own limit
	c.StartFraming(t.frames)
	l := n.newLink(c, peer, t)
	c.SetHandler(l)
	t.Opened(l)
	return true
}

// requestUpgrade sends the request for WebSocket.
func (t *dialect) requestUpgrade(l *link.Link) {
	r := t.dial.remote
	t.handshake.upgradeSent = true
	ask := &websocket.Ask{Packs: r.WebCompression, Unmasked: r.WebNoMasking}
	where := strings.TrimSuffix(t.dial.url.EscapedPath(), "/")
	l.Send(ask.Request(t.dial.address, path.Join("/", where, "leafnode")))
	var all []byte
	var answered func(b []byte)
	answered = func(b []byte) {
		all = append(all, b...)
		peer, used, err := ask.Answer(all)
		switch {
		case err != nil:
			l.Errorf("Error soliciting websocket connection: %v", err)
			l.Close(link.ProtocolViolation)
		case used == 0:
			l.OnNextBytes = answered
		default:
			f := &webFrames{
				websocket.Reader{Client: true, Unmasked: peer.Unmasked, Unpacks: peer.Packs},
				websocket.Writer{Masks: !peer.Unmasked, Packs: peer.Packs},
			}
			t.frames = f
			f.trust()
			t.expectGreeting(l)
			f.Precede(all[used:])
			l.Conn.StartFraming(f)
			l.Conn.ReadOn()
		}
	}
	l.OnNextBytes = answered
}

package websocket

import (
	"bytes"
	"errors"
	"io"
	"strings"
	"testing"
	"time"
)

// A client and a server agree on a connection, and read what the other one writes.
func TestClient(t *testing.T) {
	text := strings.Repeat("some text, ", 10_000)
	for _, c := range []struct {
		name  string
		terms Terms
		ask   Ask
		want  Peer
	}{
		{name: "masks"},
		{name: "no masks", ask: Ask{Unmasked: true}, want: Peer{Unmasked: true}},
		{name: "packed", terms: Terms{Packs: true}, ask: Ask{Packs: true}, want: Peer{Packs: true}},
		{name: "packed, no masks", terms: Terms{Packs: true}, ask: Ask{Packs: true, Unmasked: true}, want: Peer{Packs: true, Unmasked: true}},
		{name: "refuses to pack", ask: Ask{Packs: true}},
	} {
		t.Run(c.name, func(t *testing.T) {
			reply := c.terms.Answer(c.ask.Request("host:1", "/a/leafnode"), remote, time.Now())
			if reply.Peer == nil || reply.Peer.Kind != Leaf {
				t.Fatalf("the server answers %q", reply.Answer)
			}
			for cut := range reply.Answer {
				if _, used, err := c.ask.Answer(reply.Answer[:cut]); used != 0 || err != nil {
					t.Fatalf("%d bytes of the answer: %d, %v", cut, used, err)
				}
			}
			peer, used, err := c.ask.Answer(append(reply.Answer, "more"...))
			if err != nil || used != len(reply.Answer) || peer.Packs != c.want.Packs || peer.Unmasked != c.want.Unmasked {
				t.Fatalf("%+v, %d of %d bytes, %v", peer, used, len(reply.Answer), err)
			}
			client := &Writer{Masks: !peer.Unmasked, Packs: peer.Packs}
			server := &Writer{Packs: peer.Packs}
			for _, side := range []struct {
				w *Writer
				r *Reader
			}{
				{client, &Reader{Unmasked: peer.Unmasked, Unpacks: peer.Packs, MaxPayload: 1 << 20}},
				{server, &Reader{Client: true, Unmasked: peer.Unmasked, Unpacks: peer.Packs, MaxPayload: 1 << 20}},
			} {
				wire := append(write(side.w, []byte(text)), write(side.w, []byte("short"))...)
				side.r.Precede(wire[:10])
				side.r.Source = bytes.NewReader(append(wire[10:], side.w.CloseFrame(StatusNormal, "bye")...))
				got, err := io.ReadAll(side.r)
				if string(got) != text+"short" || err != nil {
					t.Errorf("%d bytes, %v", len(got), err)
				}
				if side.r.Closing() == nil {
					t.Error("the close frame has no answer")
				}
			}
		})
	}
}

// A client does not take an answer that is none.
func TestClientRefuses(t *testing.T) {
	ask := new(Ask)
	good := string(new(Terms).Answer(ask.Request("h", "/leafnode"), remote, time.Now()).Answer)
	for name, answer := range map[string]string{
		"other status": "HTTP/1.1 200 OK\r\n\r\n",
		"no HTTP":      "INFO {}\r\n\r\n",
		"wrong key":    strings.Replace(good, "Accept: ", "Accept: x", 1),
		"no upgrade":   strings.Replace(good, "Upgrade: websocket", "Upgrade: other", 1),
		"unasked":      strings.Replace(good, "\r\n\r\n", "\r\nSec-WebSocket-Extensions: permessage-deflate\r\n\r\n", 1),
		"endless":      "HTTP/1.1 101 Yes\r\n" + strings.Repeat("a: b\r\n", 20_000),
	} {
		if peer, used, err := ask.Answer([]byte(answer)); err == nil || peer != nil || used != 0 {
			t.Errorf("%s: %v, %d", name, peer, used)
		}
	}
	if _, _, err := ask.Answer([]byte(good)); err != nil {
		t.Errorf("the right answer: %v", err)
	}
	// A ping gets an answer with a mask.
	r := &Reader{Client: true, Source: bytes.NewReader([]byte{bitFinal | opPing, 2, 'h', 'i'})}
	if _, err := r.Read(make([]byte, 10)); !errors.Is(err, io.EOF) {
		t.Error(err)
	}
	back := &Reader{Source: bytes.NewReader(r.Answers())}
	if _, err := back.Read(make([]byte, 10)); !errors.Is(err, io.EOF) {
		t.Errorf("the answer to a ping: %v", err)
	}
}

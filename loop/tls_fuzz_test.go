//go:build unix

package loop

import (
	"bytes"
	"crypto/tls"
	"net/netip"
	"testing"
)

// FuzzTLS gives a loop bytes of a peer in place of a hello, and behind a
// handshake and a good frame: it says how it ended, once, and takes nothing for a
// frame that is none.
func FuzzTLS(f *testing.F) {
	_, client := testTLS()
	hello := simPeer{} // what a client says first
	_ = tls.Client(&hello, client).Handshake()
	for _, b := range [][]byte{
		nil, hello.out, hello.out[:100], append(bytes.Clone(hello.out), hello.out...),
		[]byte("CONNECT {}\r\nPING\r\n"), {22, 3, 1, 0xff, 0xff, 1, 2, 3}, {22, 3, 1, 0, 0, 22, 3, 1, 0, 0},
		{23, 3, 3, 0, 1, 0}, {21, 3, 3, 0, 2, 2, 40}, {20, 3, 3, 0, 1, 1}, {0x80, 0x2e, 1, 0, 2, 0, 0, 0},
	} {
		f.Add(b, uint64(1))
	}
	f.Fuzz(func(t *testing.T, b []byte, seed uint64) {
		simRun(t, 1, seed, 0, func(s *sim) {
			o, client := testServer()
			finish := func(k *simSock) {
				for range 2 { // a worker may have to answer
					s.settle()
					s.sleep(0)
					s.settle()
					k.eof = true
				}
				s.sleep(0)
				s.settle()
			}
			k := s.adopt(0, nil)
			k.window = wide
			k.conn.loop.Post(func() { k.conn.StartTLS(o, netip.Addr{}, nil) })
			s.settle()
			k.in = bytes.Clone(b)
			finish(k)
			if k.handler.secured != 1 || k.handler.secureErr == nil || k.handler.closed != 1 {
				t.Errorf("as a hello: Secured %d times with %v, closed %d times", k.handler.secured, k.handler.secureErr, k.handler.closed)
			}
			sub := s.adopt(0, nil)
			k = s.adopt(0, nil)
			k.secure(o, client, wide)
			k.window, sub.window = wide, wide
			k.send(frame(0, 50, sub.index))
			k.in = append(k.in, b...)
			finish(k)
			if k.handler.closed != 1 || sub.next[0] != 1 || !sub.arrived() {
				t.Errorf("behind a frame: %d frames, closed %d times with %v", sub.next[0], k.handler.closed, k.handler.err)
			}
		})
	})
}

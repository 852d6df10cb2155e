//go:build unix

package loop

import (
	"crypto"
	"crypto/tls"
	"io"
	"net/netip"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
)

// taken returns how many slots are in use.
func (q *shakes) taken() int {
	q.mu.Lock()
	defer q.mu.Unlock()
	return handshakeSlots() - q.free
}

// TestShakesTakeTurns: a peer that has answered comes first, then each address in turn. What
// has ended gets no slot.
func TestShakesTakeTurns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q := newShakes(1)
		var got []string
		wait := func(name, from string, answered, over bool) {
			hs := &handshake{from: netip.MustParseAddr(from), turn: make(chan bool, 1), wrote: answered}
			hs.over.Store(over)
			go func() {
				if q.take(hs) {
					got = append(got, name)
					q.give()
				}
			}()
			synctest.Wait()
		}
		q.take(&handshake{})
		for _, name := range []string{"flood 1", "flood 2", "flood 3", "flood 4", "flood 5"} {
			wait(name, "10.0.0.1", false, name == "flood 1" || name == "flood 5")
		}
		wait("guest 1", "10.0.0.2", false, false)
		wait("guest 2", "10.0.0.2", false, false)
		wait("gone", "10.0.0.3", false, true)
		wait("answer", "10.0.0.3", true, false)
		q.give()
		synctest.Wait()
		if want := []string{"answer", "guest 2", "guest 1", "flood 4", "flood 2", "flood 3"}; !slices.Equal(got, want) {
			t.Errorf("order %q, want %q", got, want)
		}
		if q.free != 1 {
			t.Errorf("%d slots are free", q.free)
		}
	})
}

// countedKey counts the signatures of a server.
type countedKey struct {
	crypto.Signer
	signed *atomic.Int32
}

func (k countedKey) Sign(r io.Reader, digest []byte, o crypto.SignerOpts) ([]byte, error) {
	k.signed.Add(1)
	return k.Signer.Sign(r, digest, o)
}

// TestHelloAndAway: a peer that says hello and leaves before its turn comes costs no
// signature.
func TestHelloAndAway(t *testing.T) {
	_, client := testTLS()
	hello := simPeer{end: io.EOF}
	_ = tls.Client(&hello, client).Handshake()
	for _, leaves := range []bool{true, false} {
		simTLS(t, 1, func(s *sim) {
			o, _ := testServer()
			var signed atomic.Int32
			cert := o.Config.Certificates[0]
			cert.PrivateKey = countedKey{cert.PrivateKey.(crypto.Signer), &signed}
			o.Config = &tls.Config{Certificates: []tls.Certificate{cert}}
			for range handshakeSlots() {
				s.g.shaking.take(&handshake{})
			}
			k := s.adopt(0, nil)
			k.window = wide
			k.conn.loop.Post(func() { k.conn.StartTLS(o, netip.Addr{}, nil) })
			s.settle()
			k.in = slices.Clone(hello.out)
			s.settle()
			k.eof = leaves
			s.settle()
			for range handshakeSlots() {
				s.g.shaking.give()
			}
			s.sleep(0)
			s.settle()
			if got := signed.Load(); leaves == (got > 0) {
				t.Errorf("leaves %v: %d signatures", leaves, got)
			}
			if leaves && (k.handler.secured != 1 || k.handler.secureErr != io.EOF || k.handler.closed != 1) {
				t.Errorf("Secured %d times with %v, closed %d times", k.handler.secured, k.handler.secureErr, k.handler.closed)
			}
			k.eof = true
			s.settle()
			s.sleep(0)
			s.settle()
		})
	}
}

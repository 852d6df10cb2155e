//go:build unix

package loop

import (
	"bytes"
	"crypto/aes"
	"crypto/cipher"
	"crypto/hkdf"
	"crypto/sha256"
	"crypto/tls"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"strings"
	"testing"
)

// expandLabel is HKDF-Expand-Label without a context (RFC 8446, 7.1).
func expandLabel(t *testing.T, secret []byte, label string, n int) []byte {
	t.Helper()
	info := binary.BigEndian.AppendUint16(nil, uint16(n))
	info = append(append(info, byte(len("tls13 "+label))), "tls13 "+label...)
	b, err := hkdf.Expand(sha256.New, secret, string(append(info, 0)), n)
	if err != nil {
		t.Fatal(err)
	}
	return b
}

// askForKeys returns n records that each ask the other side for a new key, as
// the first that come behind the handshake whose keys were logged.
func askForKeys(t *testing.T, keys string, n int) (records []byte) {
	t.Helper()
	_, line, _ := strings.Cut(keys, "CLIENT_TRAFFIC_SECRET_0 ")
	line, _, _ = strings.Cut(line, "\n")
	secret, err := hex.DecodeString(line[strings.IndexByte(line, ' ')+1:])
	if err != nil {
		t.Fatal(err)
	}
	for range n {
		block, err := aes.NewCipher(expandLabel(t, secret, "key", 16))
		if err != nil {
			t.Fatal(err)
		}
		aead, err := cipher.NewGCM(block)
		if err != nil {
			t.Fatal(err)
		}
		update := []byte{24, 0, 0, 1, 1, recordHandshake} // KeyUpdate, update_requested
		header := []byte{23, 3, 3, 0, byte(len(update) + aead.Overhead())}
		records = append(records, header...)
		records = aead.Seal(records, expandLabel(t, secret, "iv", 12), update, header)
		secret = expandLabel(t, secret, "traffic upd", 32)
	}
	return records
}

// TestTLSPendingOfAnswers: what TLS answers by itself counts as pending, and who
// asks without reading is closed for it.
func TestTLSPendingOfAnswers(t *testing.T) {
	simTLS(t, 1, func(s *sim) {
		o, client := testServer()
		var keys bytes.Buffer
		client = client.Clone()
		client.KeyLogWriter = &keys
		k := s.adopt(0, &Limits{PendingMax: 100})
		k.secure(o, client, wide)
		if state, _ := k.conn.TLSState(); state.CipherSuite != tls.TLS_AES_128_GCM_SHA256 {
			t.Skipf("this machine has no instructions for AES: the suite is %s", tls.CipherSuiteName(state.CipherSuite))
		}
		k.window = 0
		records := askForKeys(t, keys.String(), 5)
		one := len(records) / 5
		k.in = records[:2*one]
		k.read(wide)
		if n := k.conn.Pending(); k.handler.closed != 0 || n == 0 || n > 100 {
			t.Fatalf("after two: pending %d, closed %d times with %v", n, k.handler.closed, k.handler.err)
		}
		k.in = records[2*one:]
		k.read(wide)
		if k.handler.closed != 1 || !errors.Is(k.handler.err, ErrPendingExceeded) {
			t.Errorf("after five: closed %d times with %v", k.handler.closed, k.handler.err)
		}
	})
}

// TestTLSAlertBeforeTheEnd: a peer that breaks the protocol gets the alert, also
// if more was queued for it, which cannot be sealed any more.
func TestTLSAlertBeforeTheEnd(t *testing.T) {
	simTLS(t, 1, func(s *sim) {
		o, client := testServer()
		k := s.adopt(0, nil)
		k.secure(o, client, wide)
		k.window = wide
		k.send(frame(0, 50, k.index)) // is sent back to it, at the end of the turn
		good := len(k.in)
		k.send(frame(0, 50, k.index))
		k.in[good+20] ^= 1
		k.read(wide)
		s.settle()
		if end := fmt.Sprint(k.peer.end); k.handler.closed != 1 || !strings.Contains(end, "remote error: tls: bad record MAC") {
			t.Errorf("closed %d times; the peer has %s", k.handler.closed, end)
		}
	})
}

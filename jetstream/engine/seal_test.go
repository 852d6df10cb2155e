package engine

import (
	"testing"

	"peregrine/jetstream/store"
)

func TestSealingARecordAllocatesNothing(t *testing.T) {
	for _, cipher := range []store.Cipher{store.ChaCha, store.AES} {
		ring := newKeyring(Options{})
		ring.secret.Cipher = cipher
		sealer, err := ring.newSealer()
		if err != nil {
			t.Fatal(err)
		}
		plain := make([]byte, 100)
		dst := make([]byte, 0, 200)
		if n := testing.AllocsPerRun(100, func() { sealer.append(dst, plain, 1, store.LogMessage) }); n != 0 {
			t.Errorf("cipher %d: %v allocations for each record", cipher, n)
		}
	}
}

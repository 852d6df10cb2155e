package format

import (
	"bytes"
	"crypto/rand"
	"runtime"
	"testing"

	"golang.org/x/crypto/chacha20poly1305"
)

// Each stream has a Codec, so a buffer in it would stay for each stream that was ever read.
func TestDecryptionNeedsNoBufferOfItsOwn(t *testing.T) {
	aead, err := chacha20poly1305.NewX(make([]byte, chacha20poly1305.KeySize))
	if err != nil {
		t.Fatal(err)
	}
	raw := bytes.Repeat([]byte("record"), 1<<20)
	for _, compress := range []bool{false, true} {
		codec := Codec{Compress: compress, Encrypter: &Encrypter{Cipher: 1, AEAD: aead, Random: rand.Reader}}
		chunk, place, err := codec.AppendChunk(nil, KindRecords, raw, 0, Address{})
		if err != nil {
			t.Fatal(err)
		}
		const prefix = "before"
		dst := append(make([]byte, 0, len(prefix)+len(raw)), prefix...)
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		out, inPlace, err := codec.OpenChunk(dst, chunk, KindRecords, Address{}, place)
		runtime.ReadMemStats(&after)
		if err != nil || inPlace || string(out) != prefix+string(raw) {
			t.Fatalf("compression %v: %d bytes, in place %v, error %v", compress, len(out), inPlace, err)
		}
		if allocated := after.TotalAlloc - before.TotalAlloc; !compress && allocated > uint64(len(raw))/2 {
			t.Errorf("%d bytes are allocated", allocated)
		}
	}
}

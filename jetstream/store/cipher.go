package store

import (
	"crypto/aes"
	"crypto/cipher"
	"crypto/fips140"
	"crypto/hmac"
	"crypto/sha256"
	"fmt"
	"hash"
	"io"

	"golang.org/x/crypto/chacha20poly1305"
)

// A Cipher selects the encryption of data on disk.
type Cipher uint8

// The ciphers.
const (
	NoCipher Cipher = iota
	ChaCha          // XChaCha20-Poly1305
	AES             // AES-256-GCM
)

// A Key encrypts the random key of a stream, which encrypts all other data. So
// a new Key only needs a new checkpoint.
type Key struct {
	Cipher Cipher
	Secret [32]byte
}

// DeriveKey derives a key from the operator's secret as nats-server does:
// HMAC-SHA256 of info and context, with the secret as its key.
func DeriveKey(c Cipher, secret, info, context string) Key {
	var h hash.Hash
	// A short secret would panic in FIPS 140-only mode. AEAD refuses every key in that mode.
	fips140.WithoutEnforcement(func() { h = hmac.New(sha256.New, []byte(secret)) })
	io.WriteString(h, info)
	io.WriteString(h, context)
	k := Key{Cipher: c}
	h.Sum(k.Secret[:0])
	return k
}

// AEAD returns the cipher with this key. Errors: ErrKey if the cipher is
// unknown.
func (k Key) AEAD() (cipher.AEAD, error) {
	switch k.Cipher {
	case ChaCha:
		return chacha20poly1305.NewX(k.Secret[:])
	case AES:
		block, err := aes.NewCipher(k.Secret[:])
		if err != nil {
			return nil, err
		}
		return cipher.NewGCM(block)
	}
	return nil, fmt.Errorf("store: cipher %d: %w", k.Cipher, ErrKey)
}

// sealer encrypts with one key. The output has the form nonce | ciphertext |
// tag.
type sealer struct {
	cipher Cipher
	aead   cipher.AEAD
	random io.Reader
	clear  []byte
}

func newSealer(k Key, random io.Reader) (*sealer, error) {
	aead, err := k.AEAD()
	if err != nil {
		return nil, err
	}
	return &sealer{cipher: k.Cipher, aead: aead, random: orSystemRandom(random)}, nil
}

// append appends the encrypted form of plain to dst. open needs the same bound.
func (s *sealer) append(dst, plain, bound []byte) ([]byte, error) {
	var nonce [chacha20poly1305.NonceSizeX]byte
	n := nonce[:s.aead.NonceSize()]
	if _, err := io.ReadFull(s.random, n); err != nil {
		return dst, fmt.Errorf("store: random: %w", err)
	}
	dst = append(dst, n...)
	return s.aead.Seal(dst, n, plain, bound), nil
}

// open returns the decrypted form of b, which is valid until the next call.
func (s *sealer) open(b, bound []byte) ([]byte, error) {
	n := s.aead.NonceSize()
	if len(b) < n+s.aead.Overhead() {
		return nil, ErrCorrupt
	}
	plain, err := s.aead.Open(s.clear[:0], b[:n], b[n:], bound)
	if err != nil {
		return nil, ErrCorrupt
	}
	s.clear = plain
	return plain, nil
}

// format encodes and decodes the chunks of one stream. It contains buffers, so
// each goroutine needs its own.
type format struct {
	bind     uint64
	compress bool    // only for writing, which only jobs do
	seal     *sealer // nil: not encrypted
	open     *sealer // with the stream's key; nil if it has none
	packed   []byte
}

// formatID has all that reading depends on. Two replicas of a stream have the same bind, but different keys.
type formatID struct {
	bind uint64
	key  Key
}

func (d *disk) formatID() formatID { return formatID{d.bind, d.key} }

// newFormat makes a format for another goroutine.
func (d *disk) newFormat() (*format, error) {
	f := &format{bind: d.bind}
	if d.key.Cipher == NoCipher {
		return f, nil
	}
	var err error
	if f.open, err = newSealer(d.key, d.files.Random); err == nil {
		f.seal, err = newSealer(d.key, d.files.Random)
	}
	return f, err
}

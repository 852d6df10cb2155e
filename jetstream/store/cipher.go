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

	"peregrine/jetstream/store/internal/format"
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

func newEncrypter(k Key, random io.Reader) (*format.Encrypter, error) {
	aead, err := k.AEAD()
	if err != nil {
		return nil, err
	}
	return &format.Encrypter{Cipher: uint8(k.Cipher), AEAD: aead, Random: orSystemRandom(random)}, nil
}

// codecID has all that reading depends on. Two replicas of a stream have the same bind, but different keys.
type codecID struct {
	bind uint64
	key  Key
}

func (d *disk) codecID() codecID { return codecID{d.bind, d.key} }

// newCodec makes a codec for another goroutine.
func (d *disk) newCodec() (*format.Codec, error) {
	f := &format.Codec{Identity: d.bind}
	if d.key.Cipher == NoCipher {
		return f, nil
	}
	var err error
	f.Encrypter, err = newEncrypter(d.key, d.files.Random)
	return f, err
}

package points

import (
	"crypto/aes"
	"crypto/cipher"
	"crypto/hkdf"
	"crypto/sha256"
)

// key is the result of HKDF-Extract with SHA-256 for the content of a key file.
type key struct {
	id     uint32 // never 0
	secret []byte
}

func newKey(text string) (k key, err error) {
	if k.secret, err = hkdf.Extract(sha256.New, []byte(text), []byte("peregrine backup 1")); err != nil {
		return k, err
	}
	id, err := hkdf.Expand(sha256.New, k.secret, "id", 4)
	if err == nil {
		k.id = little.Uint32(id) | 1
	}
	return k, err
}

// cipherFor returns the cipher of one object. Names are unique, so the offsets of frames can be the nonces.
func (k *key) cipherFor(object string) (cipher.AEAD, error) {
	secret, err := hkdf.Expand(sha256.New, k.secret, object, 32)
	if err != nil {
		return nil, err
	}
	block, err := aes.NewCipher(secret)
	if err != nil {
		return nil, err
	}
	return cipher.NewGCM(block)
}

func nonceAt(offset uint64) []byte { return little.AppendUint64(make([]byte, 4, 12), offset) }

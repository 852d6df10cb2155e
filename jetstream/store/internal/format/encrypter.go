package format

import (
	"crypto/cipher"
	"fmt"
	"io"

	"golang.org/x/crypto/chacha20poly1305"
)

// An Encrypter encrypts and decrypts with one key. Its output has the form nonce | ciphertext | tag.
type Encrypter struct {
	Cipher uint8 // the number of the algorithm in the head of a chunk; never 0
	AEAD   cipher.AEAD
	Random io.Reader // the source of nonces
}

// Encrypt appends the encrypted form of plain to dst. Decrypt needs the same bound.
func (e *Encrypter) Encrypt(dst, plain, bound []byte) ([]byte, error) {
	var nonce [chacha20poly1305.NonceSizeX]byte
	n := nonce[:e.AEAD.NonceSize()]
	if _, err := io.ReadFull(e.Random, n); err != nil {
		return dst, fmt.Errorf("store: random: %w", err)
	}
	dst = append(dst, n...)
	return e.AEAD.Seal(dst, n, plain, bound), nil
}

// Decrypt appends the decrypted form of b to dst.
func (e *Encrypter) Decrypt(dst, b, bound []byte) (out []byte, ok bool) {
	n := e.AEAD.NonceSize()
	if len(b) < n+e.AEAD.Overhead() {
		return nil, false
	}
	out, err := e.AEAD.Open(dst, b[:n], b[n:], bound)
	return out, err == nil
}

package natsstore

import (
	"crypto/aes"
	"crypto/cipher"
	"crypto/fips140"
	"crypto/hmac"
	"crypto/sha256"
	"errors"
	"hash"

	"github.com/minio/highwayhash"
	"golang.org/x/crypto/chacha20"
	"golang.org/x/crypto/chacha20poly1305"
)

// Each stream, consumer and block has a random key of 32 bytes in a key file:
//
//	key file    nonce | the key, sealed with HMAC-SHA256(operator's secret, account + context)
//	context     "stream", "stream.consumer" or "stream:block number"
//	small file  nonce | content, sealed with the key
//	block       content XOR the key stream for the key and the nonce of the key file
//
// The cipher is XChaCha20-Poly1305 with XChaCha20, or AES-GCM with AES-CTR and nonces of 16 bytes.
// No file names its cipher. After a change of secret or cipher, one stream can have files of both.

// ErrNoKey means that the folder is encrypted and that the caller has given no secret.
var ErrNoKey = errors.New("the folder is encrypted: name the server's configuration, which has the key, with -c")

var (
	errWrongKey = errors.New("neither the encryption key nor the previous key of the configuration opens it")
	errFIPS     = errors.New("it cannot be decrypted in FIPS 140-only mode: use GODEBUG=fips140=on")
	errSealed   = errors.New("its key does not decrypt it")
)

type suite struct {
	sealer func(key []byte) (cipher.AEAD, error)
	stream func(key, nonce []byte) (cipher.Stream, error)
}

var suites = [...]suite{{
	sealer: chacha20poly1305.NewX,
	stream: func(key, nonce []byte) (cipher.Stream, error) { return chacha20.NewUnauthenticatedCipher(key, nonce) },
}, {
	sealer: func(key []byte) (cipher.AEAD, error) {
		block, err := aes.NewCipher(key)
		if err != nil {
			return nil, err
		}
		return cipher.NewGCMWithNonceSize(block, aes.BlockSize)
	},
	stream: func(key, nonce []byte) (cipher.Stream, error) {
		block, err := aes.NewCipher(key)
		if err != nil {
			return nil, err
		}
		return cipher.NewCTR(block, nonce), nil
	},
}}

// A key decrypts the files of one stream, consumer or block. A nil key stands for no encryption.
type key struct {
	suite        *suite
	bytes, nonce []byte
}

// openKey decrypts the content of a key file. Errors: ErrNoKey, errWrongKey, errFIPS.
func openKey(secrets []string, account, context string, file []byte) (*key, error) {
	if len(secrets) == 0 {
		return nil, ErrNoKey
	}
	if fips140.Enforced() { // neither cipher is allowed, and a short secret would panic
		return nil, errFIPS
	}
	for _, secret := range secrets {
		mac := hmac.New(sha256.New, []byte(secret))
		mac.Write([]byte(account + context))
		for i := range suites {
			outer := key{suite: &suites[i], bytes: mac.Sum(nil)}
			if plain, nonce, err := outer.unseal(file); err == nil {
				return &key{suite: outer.suite, bytes: plain, nonce: nonce}, nil
			}
		}
	}
	return nil, errWrongKey
}

func (k *key) unseal(file []byte) (plain, nonce []byte, err error) {
	sealer, err := k.suite.sealer(k.bytes)
	if err != nil || len(file) < sealer.NonceSize() {
		return nil, nil, errSealed
	}
	nonce = file[:sealer.NonceSize()]
	if plain, err = sealer.Open(nil, nonce, file[len(nonce):], nil); err != nil {
		return nil, nil, errSealed
	}
	return plain, nonce, nil
}

// open returns the content of a small file.
func (k *key) open(file []byte) ([]byte, error) {
	if k == nil {
		return file, nil
	}
	plain, _, err := k.unseal(file)
	return plain, err
}

// decrypt decrypts a block in place.
func (k *key) decrypt(block []byte) error {
	if k == nil {
		return nil
	}
	stream, err := k.suite.stream(k.bytes, k.nonce)
	if err == nil {
		stream.XORKeyStream(block, block)
	}
	return err
}

// newSum returns the checksum function for the files that belong to a name.
func newSum(name string) hash.Hash {
	k := sha256.Sum256([]byte(name))
	h, err := highwayhash.New64(k[:])
	if err != nil {
		panic(err) // only for a key of another length
	}
	return h
}

func checksum(name string, content []byte) []byte {
	h := newSum(name)
	h.Write(content)
	return h.Sum(nil)
}

package engine

import (
	"crypto/cipher"
	"crypto/hmac"
	"crypto/sha256"
	"fmt"
	"io"

	"peregrine/jetstream/commitlog"
	"peregrine/jetstream/store"
)

// kindSealed marks the kind of a log record whose payload is encrypted.
const kindSealed = commitlog.Kind(0x80)

// keyring has the keys of the catalog and of the log records. A key of the
// operator encrypts the catalog. The catalog contains a random secret, which
// encrypts the records. So a new key of the operator only requires writing the
// catalog again.
type keyring struct {
	keys   []store.Key
	random io.Reader
	secret store.Key // key of records; NoCipher: not encrypted
	stale  bool      // the catalog is not encrypted with the first key
}

func newKeyring(o Options) *keyring {
	k := &keyring{keys: o.Keys, random: o.Random}
	if k.random == nil {
		k.random = systemRandom
	}
	return k
}

// fill creates the secret if there is a key to encrypt it and no secret yet. It
// reports whether it has done so.
func (k *keyring) fill() (bool, error) {
	if k.secret.Cipher != store.NoCipher || len(k.keys) == 0 {
		return false, nil
	}
	k.secret.Cipher = k.keys[0].Cipher
	if _, err := io.ReadFull(k.random, k.secret.Secret[:]); err != nil {
		return false, fmt.Errorf("engine: random: %w", err)
	}
	return true, nil
}

// appendSecret encodes the secret: cipher u8, and 32 bytes if it is not 0.
func (k *keyring) appendSecret(dst []byte) []byte {
	dst = append(dst, uint8(k.secret.Cipher))
	if k.secret.Cipher != store.NoCipher {
		dst = append(dst, k.secret.Secret[:]...)
	}
	return dst
}

func (k *keyring) takeSecret(b []byte) ([]byte, error) {
	if len(b) < 1 || b[0] > uint8(store.AES) {
		return nil, ErrCorrupt
	}
	k.secret = store.Key{Cipher: store.Cipher(b[0])}
	b = b[1:]
	if k.secret.Cipher == store.NoCipher {
		return b, nil
	}
	if len(b) < len(k.secret.Secret) {
		return nil, ErrCorrupt
	}
	n := copy(k.secret.Secret[:], b)
	return b[n:], nil
}

// sealCatalog encrypts a catalog behind its head if there is a key. The head then names the
// cipher. Without a key it returns the catalog as it is.
func (k *keyring) sealCatalog(catalog []byte) ([]byte, error) {
	if len(k.keys) == 0 {
		if k.secret.Cipher != store.NoCipher {
			return nil, fmt.Errorf("engine: no key for the log's secret: %w", ErrKey)
		}
		return catalog, nil
	}
	head, body := catalog[:catalogHead:catalogHead], catalog[catalogHead:]
	aead, err := k.keys[0].AEAD()
	if err != nil {
		return nil, err
	}
	head[6] = uint8(k.keys[0].Cipher)
	var nonce [24]byte
	n := nonce[:aead.NonceSize()]
	if _, err := io.ReadFull(k.random, n); err != nil {
		return nil, fmt.Errorf("engine: random: %w", err)
	}
	bound := append([]byte{}, head...)
	return aead.Seal(append(head, n...), n, body, bound), nil
}

// openCatalog returns the body of a catalog, and records whether the first key
// has encrypted it. Errors: ErrKey.
func (k *keyring) openCatalog(head, body []byte) ([]byte, error) {
	c := store.Cipher(head[6])
	if c == store.NoCipher {
		k.stale = len(k.keys) > 0
		return body, nil
	}
	for i, key := range k.keys {
		k.stale = i > 0 || key.Cipher != c
		key.Cipher = c
		aead, err := key.AEAD()
		if err != nil && c <= store.AES { // FIPS 140-only mode forbids the cipher
			return nil, fmt.Errorf("%w: %w", ErrKey, err)
		}
		if err != nil {
			return nil, ErrCorrupt
		}
		n := aead.NonceSize()
		if len(body) < n {
			return nil, ErrCorrupt
		}
		if plain, err := aead.Open(nil, body[:n], body[n:], head); err == nil {
			return plain, nil
		}
	}
	return nil, ErrKey
}

const (
	saltBytes   = 16
	sealedBytes = saltBytes + 8 // before the ciphertext
)

// recordSealer encrypts the log records of one shard. Its key is derived from
// the secret and a new salt, so a counter is enough as the nonce.
//
// Shape: salt [16] | counter u64 | ciphertext | tag.
type recordSealer struct {
	aead    cipher.AEAD
	salt    [saltBytes]byte
	counter uint64
	// These are fields, because arguments of an interface's method would be allocated for each record.
	nonce [24]byte
	bound [9]byte
}

// newSealer returns a sealer for records, or nil if they are not encrypted.
func (k *keyring) newSealer() (*recordSealer, error) {
	if k.secret.Cipher == store.NoCipher {
		return nil, nil
	}
	s := &recordSealer{}
	if _, err := io.ReadFull(k.random, s.salt[:]); err != nil {
		return nil, fmt.Errorf("engine: random: %w", err)
	}
	var err error
	s.aead, err = k.recordKey(s.salt[:])
	return s, err
}

func (k *keyring) recordKey(salt []byte) (cipher.AEAD, error) {
	h := hmac.New(sha256.New, k.secret.Secret[:])
	h.Write(salt)
	key := store.Key{Cipher: k.secret.Cipher}
	h.Sum(key.Secret[:0])
	return key.AEAD()
}

// append appends the encrypted form of plain.
func (s *recordSealer) append(dst, plain []byte, owner commitlog.OwnerID, kind commitlog.Kind) []byte {
	s.counter++
	dst = append(dst, s.salt[:]...)
	dst = little.AppendUint64(dst, s.counter)
	little.PutUint64(s.nonce[:], s.counter)
	s.bound = recordBound(owner, kind)
	return s.aead.Seal(dst, s.nonce[:s.aead.NonceSize()], plain, s.bound[:])
}

// recordBound returns the additional data that bind an encrypted record to its
// owner and kind.
func recordBound(owner commitlog.OwnerID, kind commitlog.Kind) (b [9]byte) {
	little.PutUint64(b[:], uint64(owner))
	b[8] = uint8(kind)
	return b
}

// recordOpener decrypts log records on one goroutine.
type recordOpener struct {
	ring  *keyring
	known map[[saltBytes]byte]cipher.AEAD
	plain []byte
}

// open returns the payload of a record, borrowed until the next call. Errors:
// ErrCorrupt.
func (o *recordOpener) open(owner commitlog.OwnerID, kind commitlog.Kind, b []byte) ([]byte, error) {
	if len(b) < sealedBytes || o.ring.secret.Cipher == store.NoCipher {
		return nil, fmt.Errorf("engine: sealed record of %d: %w", owner, ErrCorrupt)
	}
	salt := [saltBytes]byte(b)
	aead := o.known[salt]
	if aead == nil {
		var err error
		if aead, err = o.ring.recordKey(salt[:]); err != nil {
			return nil, err
		}
	}
	var nonce [24]byte
	copy(nonce[:8], b[saltBytes:])
	bound := recordBound(owner, kind)
	plain, err := aead.Open(o.plain[:0], nonce[:aead.NonceSize()], b[sealedBytes:], bound[:])
	if err != nil {
		return nil, fmt.Errorf("engine: sealed record of %d: %w", owner, ErrCorrupt)
	}
	if o.known == nil {
		o.known = map[[saltBytes]byte]cipher.AEAD{}
	}
	o.known[salt] = aead // only after it has decrypted a record
	o.plain = plain
	return plain, nil
}

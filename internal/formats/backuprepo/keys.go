package backuprepo

import (
	"crypto/aes"
	"crypto/cipher"
	"crypto/hkdf"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"slices"
	"strings"
)

// key is the result of HKDF-Extract with SHA-256 for the content of a key file.
type key struct {
	id     uint32 // never 0
	secret []byte
}

// keyForms returns the texts that a key may have had before an editor or a password manager changed its white space. All of them
// decrypt, and the first one encrypts. That is the text itself, except for the output of `od -An -N32 -tx1`, which gets its
// original layout back; see also Place.Continuing.
func keyForms(text string) []string {
	trimmed := strings.TrimSpace(strings.TrimPrefix(text, "\uFEFF"))
	forms := []string{text, trimmed, strings.ReplaceAll(text, "\r\n", "\n")}
	words := strings.Fields(trimmed)
	digits := strings.Join(words, "")
	if raw, err := hex.DecodeString(digits); err == nil && len(raw) == 32 {
		dump := fmt.Sprintf(" % x\n % x", raw[:16], raw[16:])
		forms = append(forms, digits, dump, strings.ReplaceAll(dump, "\n", "\r\n"))
		if len(words) == len(raw) {
			forms = slices.Insert(forms, 0, dump)
		}
	}
	return slices.Compact(forms)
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

package account

import (
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"sync"
)

// proven remembers which password matched each hash of a directory last. A client
// that logs in again with that password needs no slow comparison, so only wrong
// guesses pay for a hash.
//
// An entry is a MAC with a key that only this process has, so it does not reveal
// the password. There is at most one entry for each hash in the configuration.
type proven struct {
	key [sha256.Size]byte

	mu     sync.RWMutex // guards the rest
	byHash map[string][sha256.Size]byte
	next   *proven // of the directory that has replaced this one
}

func newProven() *proven {
	p := &proven{byHash: make(map[string][sha256.Size]byte)}
	_, _ = rand.Read(p.key[:]) // rand.Read never returns an error
	return p
}

// sum returns the MAC for a password that matches hash.
func (p *proven) sum(hash, password string) (out [sha256.Size]byte) {
	h := hmac.New(sha256.New, p.key[:])
	h.Write([]byte(hash))
	h.Write([]byte{0}) // separates hash and password; no hash contains this byte
	h.Write([]byte(password))
	h.Sum(out[:0])
	return out
}

// matches reports whether password is known to match hash. It takes the same
// time with and without an entry for hash.
func (p *proven) matches(hash, password string) bool {
	sum := p.sum(hash, password)
	p.mu.RLock()
	known, ok := p.byHash[hash]
	p.mu.RUnlock()
	return hmac.Equal(sum[:], known[:]) && ok
}

// note remembers that password matches hash. Directories that have replaced p's while the
// hash was computed learn it too, or a client would compute it again after each reload.
func (p *proven) note(hash, password string) {
	sum := p.sum(hash, password)
	for p != nil {
		p.mu.Lock()
		p.byHash[hash] = sum
		next := p.next
		p.mu.Unlock()
		p = next
	}
}

// Passwords compares passwords that belong to no directory, such as those of routes. It
// remembers which one has matched each hash. Any goroutine may use it.
type Passwords struct{ proven *proven }

// NewPasswords returns Passwords that know no hash yet.
func NewPasswords() Passwords { return Passwords{newProven()} }

// Quick reports whether Same can answer without computing a hash.
func (p Passwords) Quick(configured, given string) bool {
	return !IsBcrypt(configured) || p.proven.matches(configured, given)
}

// Same is SamePassword, but computes a hash only once for the right password.
func (p Passwords) Same(configured, given string) bool {
	switch {
	case !IsBcrypt(configured):
		return samePlain(configured, given)
	case p.proven.matches(configured, given):
		return true
	case sameHashed(configured, given):
		p.proven.note(configured, given)
		return true
	}
	return false
}

// Follow copies the entries of old to d, for hashes that both directories have.
// d also learns what old proves later. Call it before d is used.
func (d *Directory) Follow(old *Directory) {
	p, before := d.secrets.proven, old.secrets.proven
	if p == before {
		return
	}
	before.mu.Lock()
	defer before.mu.Unlock()
	before.next = p
	p.key = before.key
	d.hashes(func(hash string) {
		if sum, ok := before.byHash[hash]; ok {
			p.byHash[hash] = sum
		}
	})
}

// hashes calls f for each bcrypt hash among the passwords and the token.
func (d *Directory) hashes(f func(hash string)) { d.contents.hashes(f) }

func (c *Contents) hashes(f func(hash string)) {
	look := func(p string) {
		if IsBcrypt(p) {
			f(p)
		}
	}
	for _, u := range c.Users {
		look(u.Password)
	}
	look(c.Password)
	look(c.Token)
}

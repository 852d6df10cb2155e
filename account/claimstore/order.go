package claimstore

import (
	"errors"
	"io/fs"
	"strings"

	"github.com/nats-io/jwt/v2"

	"peregrine/account/operator"
)

// The time of issue orders the tokens and the deletions of an account (I5).

// Errors of tokens and deletions that come too late. The texts are those of nats-server 2.15.4.
var (
	ErrOlder    = errors.New("jwt is older than the stored jwt, it must be re-issued")
	ErrDeleted  = errors.New("jwt was deleted, it must be re-issued")
	ErrReissued = errors.New("jwt was re-issued after the delete")
)

// Update is Save for a token that an operator pushes. It refuses a token that belongs to another account, that is older
// than the stored one (ErrOlder), or that is not newer than a deletion (ErrDeleted). The error for a token
// of an untrusted issuer is operator.ErrUntrusted.
func (s *Store) Update(key, token string) (changed bool, err error) {
	c, err := s.claimsOf(key, token)
	if err != nil {
		return false, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if _, err := s.checkOrder(key, c); err != nil {
		return false, err
	}
	return s.save(key, token)
}

// SaveIfNewer is Update for tokens from other servers. It ignores a token that comes too late, or whose issuer is not trusted.
func (s *Store) SaveIfNewer(key, token string) (changed bool, err error) {
	c, err := s.claimsOf(key, token)
	if errors.Is(err, operator.ErrUntrusted) {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	old, err := s.checkOrder(key, c)
	if err != nil {
		return false, nil
	}
	// Of two different tokens of one second, all servers must keep the same one.
	if old != nil && old.IssuedAt == c.IssuedAt && (old.ID == c.ID || old.token > token) {
		return false, nil
	}
	return s.save(key, token)
}

// claimsOf verifies that a trusted issuer has signed token for the account key.
func (s *Store) claimsOf(key, token string) (*signedToken, error) {
	if fileOf(key) == "" {
		return nil, errKey
	}
	c, err := s.o.Verify(token)
	if err != nil {
		return nil, err
	}
	if c.Subject != key {
		return nil, errors.New("jwt subject nkey and provided nkey do not match")
	}
	return &signedToken{token, *c}, nil
}

// verifyAny is the default of Options.Verify.
func verifyAny(token string) (*jwt.ClaimsData, error) {
	parsed, err := operator.ParseGeneric(token)
	if err != nil {
		return nil, err
	}
	c, err := operator.VerifyGeneric(parsed, nil)
	if err != nil {
		return nil, err
	}
	return &c.ClaimsData, nil
}

// signedToken is a token or a request with the claims that order it.
type signedToken struct {
	token string
	jwt.ClaimsData
}

// parse does not verify the signature.
func parse(token string) (*signedToken, error) {
	parsed, err := operator.ParseGeneric(token)
	if err != nil {
		return nil, err
	}
	return &signedToken{token, *parsed.UnverifiedClaims().Claims()}, nil
}

// parseFile returns the token in a file, or nil if the file has none.
func (s *Store) parseFile(name string) *signedToken {
	token, err := s.read(name)
	if err != nil {
		return nil
	}
	t, _ := parse(token)
	return t
}

// trusted returns the token in one of an account's files, if it belongs to the account and has a trusted issuer.
func (s *Store) trusted(key, suffix string) *signedToken {
	token, err := s.read(key + suffix)
	if err != nil {
		return nil
	}
	t, _ := s.claimsOf(key, token)
	return t
}

// checkOrder returns an error if c must not become the token of an account. Otherwise it returns the trusted token
// that c would replace, if there is one.
func (s *Store) checkOrder(key string, c *signedToken) (old *signedToken, err error) {
	s.follow(false)
	if t := s.tombstone(key); t != nil && c.IssuedAt <= t.IssuedAt {
		return nil, ErrDeleted
	}
	if old = s.trusted(key, suffix); old != nil {
		if c.IssuedAt < old.IssuedAt {
			return nil, ErrOlder
		}
		return old, nil
	}
	// Earlier releases have kept only the deleted token. The deletion was not before its time of issue.
	if t := s.trusted(key, deletedSuffix); t != nil && c.IssuedAt <= t.IssuedAt {
		return nil, ErrDeleted
	}
	if t := s.trusted(key, expiredSuffix); t != nil && c.IssuedAt < t.IssuedAt {
		return nil, ErrOlder
	}
	return nil, nil
}

// tombstone returns the newest request that has deleted an account, or nil. It counts even if its key has lost the trust since.
func (s *Store) tombstone(key string) *signedToken {
	own := s.parseFile(key + tombstoneSuffix)
	// nats-server 2.15.4 writes the request in place of the deleted token.
	if t := s.parseFile(key + deletedSuffix); t != nil && t.Subject != key && (own == nil || t.IssuedAt > own.IssuedAt) {
		return t
	}
	return own
}

// outlived reports whether a tombstone is at least as new as an account's token.
func (s *Store) outlived(key, token string) bool {
	t := s.tombstone(key)
	if t == nil {
		return false
	}
	c, err := parse(token)
	return err == nil && c.IssuedAt <= t.IssuedAt
}

// DeleteBy is Delete for the signed request of an operator, which the caller has checked. The request stays as the account's
// tombstone, even if there is no token. The error is ErrReissued if the stored token is newer than the request.
func (s *Store) DeleteBy(key, request string) (bool, error) {
	c, err := parse(request)
	switch {
	case fileOf(key) == "":
		return false, errKey
	case s.o.Deletion == NoDeletion:
		return false, errDelete
	case err != nil:
		return false, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.follow(true)
	if t := s.trusted(key, suffix); t != nil && t.IssuedAt > c.IssuedAt {
		return false, ErrReissued
	}
	if t := s.tombstone(key); t == nil || t.IssuedAt < c.IssuedAt {
		err = s.write(key+tombstoneSuffix, request)
	}
	was, e := s.delete(key) // also on a full disk, which has no room for the tombstone
	return was, errors.Join(err, e)
}

// Tombstone returns the newest request that has deleted an account, and its time of issue. The request is empty if there is none.
func (s *Store) Tombstone(key string) (request string, issued int64) {
	if fileOf(key) == "" {
		return "", 0
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if t := s.tombstone(key); t != nil {
		return t.token, t.IssuedAt
	}
	return "", 0
}

// EachTombstone calls f for every account that has a tombstone and no token. f and other goroutines may use the store meanwhile.
func (s *Store) EachTombstone(f func(key, request string)) error {
	s.mu.Lock()
	entries, err := fs.ReadDir(s.root.FS(), ".")
	var keys []string
	for _, e := range entries { // sorted by name
		key, _, _ := strings.Cut(e.Name(), ".")
		isTombstone := e.Name() == key+tombstoneSuffix || e.Name() == key+deletedSuffix
		if isTombstone && s.items[key] == nil && (len(keys) == 0 || keys[len(keys)-1] != key) {
			keys = append(keys, key)
		}
	}
	s.mu.Unlock()
	for _, key := range keys {
		if request, _ := s.Tombstone(key); request != "" {
			f(key, request)
		}
	}
	return err
}

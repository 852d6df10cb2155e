package claimstore

import (
	"container/list"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"github.com/nats-io/jwt/v2"
	"github.com/nats-io/nkeys"

	"peregrine/account/operator"
	"peregrine/internal/vfs"
)

// Deletion selects what Delete does.
type Deletion int

// Delete refuses, renames the file, or removes it.
const (
	NoDeletion Deletion = iota
	Rename
	Remove
)

// Options of a store.
type Options struct {
	Dir   string // created if it does not exist
	Limit int64  // number of tokens; 0: no limit
	Evict bool   // a full store drops the least recently used token instead of refusing the new one
	// TTL is the time after its last use for which a token is kept. 0: until
	// the token itself expires.
	TTL      time.Duration
	Deletion Deletion
	Now      func() time.Time // nil: time.Now
	// Verify returns the claims of a token that the server accepts, or operator.ErrUntrusted. nil: every issuer with an Ed25519 key.
	Verify func(token string) (*jwt.ClaimsData, error)

	sync func(*os.File) error // nil: (*os.File).Sync; tests replace it
}

var (
	errKey    = errors.New("invalid public key")
	errFull   = errors.New("jwt store is full")
	errToken  = errors.New("invalid JWT")
	errDelete = errors.New("store is not set up to for delete")
)

// Store is a folder of tokens.
type Store struct {
	o    Options
	root *os.Root

	mu    sync.Mutex // guards the rest, root and the files
	items map[string]*item
	used  *list.List // list of *item, least recently used first
	hash  [sha256.Size]byte
}

// item is one stored token.
type item struct {
	key     string
	hash    [sha256.Size]byte
	expires time.Time // zero: never
	used    *list.Element
	// synced means that this process has written the token to disk. A token that was
	// only read may be in the page cache alone, if an earlier sync has failed.
	synced bool
}

// Open opens the folder and reads the tokens in it.
func Open(o Options) (*Store, error) {
	if o.Now == nil {
		o.Now = time.Now
	}
	if o.Verify == nil {
		o.Verify = verifyAny
	}
	if o.sync == nil {
		o.sync = (*os.File).Sync
	}
	if o.Dir == "" {
		return nil, errors.New("path is not specified")
	}
	dir, err := filepath.Abs(o.Dir)
	if err != nil {
		return nil, fmt.Errorf("claimstore: %w", err)
	}
	if err := vfs.MakeDir(dir, 0o700); err != nil {
		return nil, fmt.Errorf("claimstore: %w", err)
	}
	root, err := os.OpenRoot(dir)
	if err != nil {
		return nil, fmt.Errorf("claimstore: %w", err)
	}
	o.Dir = dir
	s := &Store{o: o, root: root}
	s.clear()
	if _, err := s.scan(); err != nil {
		root.Close()
		return nil, fmt.Errorf("claimstore: %w", err)
	}
	s.Expire()
	return s, nil
}

// Close closes the folder.
func (s *Store) Close() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.root.Close()
}

// follow switches to the folder that has the store's name now, in case it was
// replaced. If there is none and make is set, follow creates it. A closed store
// stays closed.
func (s *Store) follow(make bool) {
	was, err := s.root.Stat(".")
	if errors.Is(err, os.ErrClosed) {
		return
	}
	if now, err := os.Stat(s.o.Dir); err == nil {
		if was != nil && os.SameFile(now, was) {
			return
		}
	} else if !make || vfs.MakeDir(s.o.Dir, 0o700) != nil {
		return
	}
	if root, err := os.OpenRoot(s.o.Dir); err == nil {
		s.root.Close()
		s.root = root
	}
}

// Dir returns the folder's absolute path.
func (s *Store) Dir() string { return s.o.Dir }

// Deletes returns the store's Deletion.
func (s *Store) Deletes() Deletion { return s.o.Deletion }

func (s *Store) clear() {
	s.items, s.used, s.hash = make(map[string]*item), list.New(), [sha256.Size]byte{}
}

// The names of an account's files are its key and one of these suffixes.
const (
	suffix          = ".jwt"
	deletedSuffix   = ".jwt.deleted"
	expiredSuffix   = ".jwt.expired"
	tombstoneSuffix = ".jwt.tombstone"
)

// fileOf returns the file name for a key, or "" if key is not the id of an account's key (I1).
func fileOf(key string) string {
	if !nkeys.IsValidAccountID(key) {
		return ""
	}
	return key + suffix
}

// scan reads the tokens in the folder and returns their keys.
func (s *Store) scan() (keys []string, err error) {
	entries, err := fs.ReadDir(s.root.FS(), ".")
	if err != nil {
		return nil, err
	}
	for _, e := range entries {
		if isTemporary(e.Name()) {
			_ = s.root.Remove(e.Name())
			continue
		}
		key, ok := strings.CutSuffix(e.Name(), suffix)
		if !ok || fileOf(key) == "" || !e.Type().IsRegular() {
			continue
		}
		token, err := s.read(e.Name())
		if err != nil || token == "" {
			continue
		}
		if s.o.Deletion != NoDeletion && s.outlived(key, token) && s.discard(key) == nil {
			continue // a crash has interrupted the deletion, or an earlier release has taken the token back
		}
		s.track(key, token)
		keys = append(keys, key)
	}
	return keys, nil
}

// Hash returns a hash over the whole store: the XOR of the SHA-256 of its
// tokens.
func (s *Store) Hash() [sha256.Size]byte {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.hash
}

// Keys returns the keys of all stored tokens in no particular order.
func (s *Store) Keys() []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	keys := make([]string, 0, len(s.items))
	for k := range s.items {
		keys = append(keys, k)
	}
	return keys
}

// Has reports whether an account has a token. It does not count as a use.
func (s *Store) Has(key string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.items[key] != nil
}

// Load returns the token of an account. The error is fs.ErrNotExist if there is
// none.
func (s *Store) Load(key string) (string, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	name := fileOf(key)
	if name == "" {
		return "", errKey
	}
	s.follow(false)
	token, err := s.read(name)
	if err != nil {
		return "", err
	}
	s.touch(key)
	return token, nil
}

// save is Save for callers that hold the lock.
func (s *Store) save(key, token string) (changed bool, err error) {
	name := fileOf(key)
	switch {
	case name == "":
		return false, errKey
	case token == "" || len(token) > operator.TokenMax:
		return false, errToken
	}
	it := s.items[key]
	changed = it == nil || it.hash != sha256.Sum256([]byte(token))
	if it != nil {
		s.touch(key)
		if !changed && it.synced {
			return false, nil
		}
	} else if s.o.Limit > 0 && int64(len(s.items)) >= s.o.Limit {
		if err := s.makeRoom(); err != nil {
			return false, err
		}
	}
	s.follow(true)
	if err := s.write(name, token); err != nil {
		if it != nil {
			it.synced = false // the file may already be the new one
		}
		return false, err
	}
	s.track(key, token)
	s.items[key].synced = true
	return changed, nil
}

func (s *Store) makeRoom() error {
	if !s.o.Evict || s.used.Len() == 0 {
		return errFull
	}
	oldest := s.used.Front().Value.(*item)
	if err := s.root.Remove(oldest.key + suffix); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	s.untrack(oldest)
	return nil
}

// discard renames or removes the file of a deleted token.
func (s *Store) discard(key string) error {
	name := fileOf(key)
	switch {
	case name == "":
		return errKey
	case s.o.Deletion == Rename:
		return s.root.Rename(name, key+deletedSuffix)
	case s.o.Deletion == Remove:
		return s.root.Remove(name)
	}
	return errDelete
}

// delete is Delete for callers that hold the lock.
func (s *Store) delete(key string) (bool, error) {
	err := s.discard(key)
	if errors.Is(err, fs.ErrNotExist) {
		return false, s.syncDir() // an earlier attempt may have come this far
	}
	if err != nil {
		return false, err
	}
	if it := s.items[key]; it != nil {
		s.untrack(it)
	}
	return true, s.syncDir()
}

// Each calls f for every token that has not expired, until f returns false. f
// and other goroutines may use the store meanwhile.
func (s *Store) Each(f func(key, token string) bool) {
	for _, key := range s.Keys() {
		s.mu.Lock()
		token, err := s.read(key + suffix)
		s.mu.Unlock()
		if err != nil || token == "" {
			continue
		}
		if c, err := parse(token); err == nil && c.Expires > 0 && c.Expires < s.o.Now().Unix() {
			continue
		}
		if !f(key, token) {
			return
		}
	}
}

// Merge stores tokens from another server. pack has lines of the form
// "key|token". Merge stops at the first invalid line. It returns the keys whose
// tokens are new.
func (s *Store) Merge(pack string) (changed []string, err error) {
	for line := range strings.SplitSeq(pack, "\n") {
		if line == "" {
			continue
		}
		key, token, ok := strings.Cut(line, "|")
		switch {
		case !ok || strings.Contains(token, "|"):
			return changed, errors.New("line in package didn't contain 2 entries")
		case fileOf(key) == "":
			return changed, errors.New("key to merge is not a valid public account key")
		}
		isNew, err := s.SaveIfNewer(key, token)
		if err != nil {
			return changed, err
		}
		if isNew {
			changed = append(changed, key)
		}
	}
	return changed, nil
}

// Expire removes expired tokens and returns their number. A store that is no cache keeps their
// files under another name, so that no older token takes their place.
func (s *Store) Expire() (removed int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	now := s.o.Now()
	for _, it := range s.items {
		if it.expires.IsZero() || it.expires.After(now) {
			continue
		}
		var err error
		if s.o.Evict || s.o.TTL > 0 {
			err = s.root.Remove(it.key + suffix)
		} else {
			err = s.root.Rename(it.key+suffix, it.key+expiredSuffix)
		}
		if err == nil || errors.Is(err, fs.ErrNotExist) {
			s.untrack(it)
			removed++
		}
	}
	return removed
}

// Interval returns how often Expire should be called.
func (s *Store) Interval() time.Duration {
	if d := s.o.TTL / 2; d > 0 && d < time.Minute {
		return d
	}
	return time.Minute
}

// Reload reads the folder again. It returns the keys whose tokens may have
// changed, including those that a cache has dropped although they were in use.
func (s *Store) Reload() (changed []string, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	old := s.items
	s.follow(false)
	s.clear()
	keys, err := s.scan()
	for _, key := range keys {
		if was := old[key]; s.o.Evict && was == nil || was != nil && was.hash != s.items[key].hash {
			changed = append(changed, key)
		}
	}
	return changed, err
}

// track adds a token, which is already in its file, to the store's lists.
func (s *Store) track(key, token string) {
	it := s.items[key]
	if it == nil {
		it = &item{key: key}
		it.used = s.used.PushBack(it)
		s.items[key] = it
	} else {
		s.mix(it.hash)
	}
	it.synced = false
	it.hash, it.expires = sha256.Sum256([]byte(token)), time.Time{}
	s.mix(it.hash)
	if s.o.TTL > 0 {
		it.expires = s.o.Now().Add(s.o.TTL)
	} else if c, err := parse(token); err == nil && c.Expires > 0 {
		it.expires = time.Unix(c.Expires, 0)
	}
}

// touch records that a token was used.
func (s *Store) touch(key string) {
	it := s.items[key]
	if it == nil {
		return
	}
	if s.o.TTL > 0 {
		it.expires = s.o.Now().Add(s.o.TTL)
	}
	s.used.MoveToBack(it.used)
}

func (s *Store) untrack(it *item) {
	s.mix(it.hash)
	s.used.Remove(it.used)
	delete(s.items, it.key)
}

func (s *Store) mix(h [sha256.Size]byte) {
	for i := range h {
		s.hash[i] ^= h[i]
	}
}

package oidc

import (
	"context"
	"crypto/fips140"
	"crypto/rsa"
	"encoding/json"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/go-jose/go-jose/v4"

	"peregrine/internal/base/logging"
)

const (
	// fetchPause is the least time between two fetches that tokens cause, and the time from a failed fetch to the next one.
	fetchPause = 10 * time.Second
	// firstKeysPause replaces fetchPause after a failed fetch while no fetch has ever worked, because no token can log in then.
	firstKeysPause = time.Second
	// refreshInterval is the longest time for which a key works after its issuer has withdrawn it.
	refreshInterval = 5 * time.Minute
	// keysMax bounds the work for a token without a key id.
	keysMax    = 256
	rsaBitsMin = 2048
)

// keySet keeps the keys of one issuer fresh.
type keySet struct {
	source Source
	log    logging.NoticeLog
	wake   chan struct{}
	close  context.CancelFunc

	mu          sync.Mutex // guards the rest
	keys        []jose.JSONWebKey
	fetched     bool      // keys is an answer of the issuer, which may be empty
	err         error     // of the last fetch
	busy        bool      // a fetch is under way or about to begin
	waiting     []func()  // for the end of that fetch; at most one for each connection
	requestedAt time.Time // when a token has last caused a fetch
	closed      bool
}

func newKeySet(source Source, log logging.NoticeLog) *keySet {
	ctx, cancel := context.WithCancel(context.Background())
	s := &keySet{source: source, log: log, wake: make(chan struct{}, 1), close: cancel}
	if source.File != "" {
		s.keys, s.err = parseKeys([]byte(source.Keys))
		s.fetched = s.err == nil
	} else {
		s.busy = true
		s.wake <- struct{}{}
	}
	go s.run(ctx)
	return s
}

var errNotFetched = errors.New("the first fetch has not ended")

// find returns the keys that may have signed a token with this header. lastErr is set if the issuer may have others.
func (s *keySet) find(id, algorithm string) (keys []jose.JSONWebKey, lastErr error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, key := range s.keys {
		if (id == "" || key.KeyID == id) && (key.Algorithm == "" || key.Algorithm == algorithm) {
			keys = append(keys, key)
		}
	}
	if s.err == nil && !s.fetched {
		return keys, errNotFetched
	}
	return keys, s.err
}

func (s *keySet) state() State {
	s.mu.Lock()
	defer s.mu.Unlock()
	return State{URL: s.source.URL, Keys: len(s.keys), Up: s.fetched && s.err == nil}
}

// request calls done after the fetch that is under way, or after a new one, or at once.
func (s *keySet) request(done func()) {
	s.mu.Lock()
	if !s.busy && !s.closed && time.Since(s.requestedAt) >= fetchPause {
		s.busy = true
		s.requestedAt = time.Now()
		select {
		case s.wake <- struct{}{}:
		default:
		}
	}
	waits := s.busy
	if waits {
		s.waiting = append(s.waiting, done)
	}
	s.mu.Unlock()
	if !waits {
		done()
	}
}

func (s *keySet) run(ctx context.Context) {
	timer := time.NewTimer(refreshInterval)
	defer timer.Stop()
	for {
		select {
		case <-ctx.Done():
			s.finish(func() { s.closed = true })
			return
		case <-timer.C:
		case <-s.wake:
		}
		timer.Reset(s.refresh(ctx))
	}
}

// refresh fetches the keys, and returns the time until the next fetch. It logs only changes.
func (s *keySet) refresh(ctx context.Context) time.Duration {
	var keys []jose.JSONWebKey
	text, err := s.source.fetch(ctx)
	if err == nil {
		keys, err = parseKeys(text)
	}
	var failedBefore, fetchedBefore bool
	var known int
	s.finish(func() {
		failedBefore = s.err != nil
		fetchedBefore = s.fetched
		known = len(s.keys)
		s.err = err
		if err == nil {
			s.keys = keys
			s.fetched = true
		}
	})
	switch {
	case ctx.Err() != nil:
	case err != nil && !failedBefore:
		s.log.Warnf("Cannot get the keys of OIDC issuer %q, %d known keys stay in use: %v", s.source.URL, known, err)
	case err != nil:
	case len(keys) == 0 && (known > 0 || !fetchedBefore):
		s.log.Warnf("All tokens of OIDC issuer %q are refused: %v", s.source.URL, errNoUsableKey)
	case len(keys) > 0 && (failedBefore || (fetchedBefore && known == 0)):
		s.log.Noticef("Got the keys of OIDC issuer %q", s.source.URL)
	}
	switch {
	case err != nil && !fetchedBefore:
		return firstKeysPause
	case len(keys) == 0:
		return fetchPause
	}
	return refreshInterval
}

// finish runs change under the lock, and lets the waiting logins go on.
func (s *keySet) finish(change func()) {
	s.mu.Lock()
	change()
	waiting := s.waiting
	s.busy = false
	s.waiting = nil
	select {
	case <-s.wake: // this fetch has served the request
	default:
	}
	s.mu.Unlock()
	for _, done := range waiting {
		done()
	}
}

// CheckKeys returns an error unless text is a JSON Web Key Set with a key that can verify tokens.
func CheckKeys(text string) error {
	keys, err := parseKeys([]byte(text))
	if err == nil && len(keys) == 0 {
		return errNoUsableKey
	}
	return err
}

var errNoUsableKey = fmt.Errorf("the key set has no public key for signatures (RSA with %d bits or more, ECDSA or Ed25519)", rsaBitsMin)

// parseKeys leaves out the keys that cannot verify tokens, as RFC 7517 section 5 asks for unknown types. A set without
// any other key is no error: the issuer has withdrawn all keys.
func parseKeys(text []byte) (keys []jose.JSONWebKey, err error) {
	var set struct {
		Keys json.RawMessage `json:"keys"`
	}
	var list []json.RawMessage // an issuer that is written in Go may send null for an empty list
	if err = json.Unmarshal(text, &set); err == nil && set.Keys == nil {
		return nil, errNoUsableKey // any other object, such as the error of a proxy
	}
	if err != nil || json.Unmarshal(set.Keys, &list) != nil {
		return nil, errors.New(`not a JSON Web Key Set, which has the form {"keys": [ … ]}`)
	}
	if len(list) > keysMax {
		return nil, fmt.Errorf("the key set has more than %d keys", keysMax)
	}
	for _, raw := range list {
		var key jose.JSONWebKey
		var invalid error
		// The library compares the SHA-1 thumbprint of a certificate, which panics in FIPS 140-only mode. The thumbprint protects nothing.
		fips140.WithoutEnforcement(func() { invalid = key.UnmarshalJSON(raw) })
		if invalid != nil || !key.IsPublic() || !key.Valid() || (key.Use != "" && key.Use != "sig") {
			continue
		}
		if public, ok := key.Key.(*rsa.PublicKey); !ok || public.N.BitLen() >= rsaBitsMin {
			keys = append(keys, key)
		}
	}
	return keys, nil
}

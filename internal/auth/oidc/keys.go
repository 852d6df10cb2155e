package oidc

import (
	"context"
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
	} else {
		s.busy = true
		s.wake <- struct{}{}
	}
	go s.run(ctx)
	return s
}

// find returns the keys that may have signed a token with this header, and the error of the last fetch.
func (s *keySet) find(id, algorithm string) (keys []jose.JSONWebKey, lastErr error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, key := range s.keys {
		if (id == "" || key.KeyID == id) && (key.Algorithm == "" || key.Algorithm == algorithm) {
			keys = append(keys, key)
		}
	}
	return keys, s.err
}

// request calls done after the fetch that is under way, or after a new one, or at once.
func (s *keySet) request(done func()) {
	s.mu.Lock()
	if !s.busy && !s.closed && time.Since(s.requestedAt) >= fetchPause {
		s.busy, s.requestedAt = true, time.Now()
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
		if s.refresh(ctx) {
			timer.Reset(refreshInterval)
		} else {
			timer.Reset(fetchPause)
		}
	}
}

// refresh fetches the keys, and reports whether that has worked. It logs only changes between success and failure.
func (s *keySet) refresh(ctx context.Context) bool {
	var keys []jose.JSONWebKey
	text, err := s.source.fetch(ctx)
	if err == nil {
		keys, err = parseKeys(text)
	}
	var failedBefore bool
	var known int
	s.finish(func() {
		if failedBefore, s.err = s.err != nil, err; err == nil {
			s.keys = keys
		}
		known = len(s.keys)
	})
	switch {
	case ctx.Err() != nil:
	case err != nil && !failedBefore:
		s.log.Warnf("Cannot get the keys of OIDC issuer %q, %d known keys stay in use: %v", s.source.URL, known, err)
	case err == nil && failedBefore:
		s.log.Noticef("Got the keys of OIDC issuer %q", s.source.URL)
	}
	return err == nil
}

// finish runs change under the lock, and lets the waiting logins go on.
func (s *keySet) finish(change func()) {
	s.mu.Lock()
	change()
	waiting := s.waiting
	s.busy, s.waiting = false, nil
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
	_, err := parseKeys([]byte(text))
	return err
}

// parseKeys leaves out the keys that cannot verify tokens, as RFC 7517 section 5 asks for unknown types.
func parseKeys(text []byte) (keys []jose.JSONWebKey, err error) {
	var set struct {
		Keys []json.RawMessage `json:"keys"`
	}
	if json.Unmarshal(text, &set) != nil {
		return nil, errors.New(`not a JSON Web Key Set, which has the form {"keys": [ … ]}`)
	}
	if len(set.Keys) > keysMax {
		return nil, fmt.Errorf("the key set has more than %d keys", keysMax)
	}
	for _, raw := range set.Keys {
		var key jose.JSONWebKey
		if key.UnmarshalJSON(raw) != nil || !key.IsPublic() || !key.Valid() || key.Use != "" && key.Use != "sig" {
			continue
		}
		if public, ok := key.Key.(*rsa.PublicKey); !ok || public.N.BitLen() >= rsaBitsMin {
			keys = append(keys, key)
		}
	}
	if len(keys) == 0 {
		return nil, fmt.Errorf("the key set has no public key for signatures (RSA with %d bits or more, ECDSA or Ed25519)", rsaBitsMin)
	}
	return keys, nil
}

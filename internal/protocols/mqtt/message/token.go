package message

import (
	"bytes"
	"hash/maphash"
	"strconv"
	"sync"
	"time"

	"peregrine/codec"
)

// keyFencingToken begins like the lines of a stored retained message, so no version copies it into one.
const keyFencingToken = "Nmqtt-Rank"

// WithFencingToken appends a fencing token to a header block, unless the token is empty. A token is a name for the
// client, a blank, and a number that is higher for each later connection of the client.
func WithFencingToken(header []byte, token string) []byte {
	if token == "" {
		return header
	}
	return codec.AppendHeaderEnd(appendLine(header[:len(header)-len("\r\n")], keyFencingToken, token))
}

// MayHaveFencingToken reports whether a header block of this size has room for a token. It saves most messages the search.
func MayHaveFencingToken(size int) bool { return size > plainSize }

// HasFencingToken reports whether a header block has a token.
func HasFencingToken(header []byte) bool {
	return !plain(header) && codec.HeaderGet(header, keyFencingToken) != nil
}

// FencingTokens remembers the highest token with which each client has recently published to each subject. Any goroutine may use it.
type FencingTokens struct {
	mu           sync.Mutex // guards the rest
	newer, older map[uint64]uint64
	until        int64 // the end of the generation newer
}

// A generation of FencingTokens ends after tokenLife, or with tokensMax pairs. A silent link is closed sooner by default.
const (
	tokenLife = 10 * time.Minute
	tokensMax = 64 << 10
)

var tokenSeed = maphash.MakeSeed()

// Late notes a message, and reports whether a later connection of its client has published to the same subject before.
// now is in nanoseconds of a monotonic clock.
func (t *FencingTokens) Late(subject, header []byte, now int64) bool {
	if plain(header) {
		return false
	}
	client, digits, ok := bytes.Cut(codec.HeaderGet(header, keyFencingToken), []byte(" "))
	if !ok {
		return false
	}
	token, err := strconv.ParseUint(string(digits), 10, 64)
	if err != nil {
		return false
	}
	key := maphash.Bytes(tokenSeed, client)*31 + maphash.Bytes(tokenSeed, subject)
	t.mu.Lock()
	defer t.mu.Unlock()
	if now >= t.until+int64(tokenLife) {
		t.newer = nil
	}
	if t.newer == nil || now >= t.until || len(t.newer) >= tokensMax {
		t.newer, t.older, t.until = make(map[uint64]uint64), t.newer, now+int64(tokenLife)
	}
	if token < max(t.newer[key], t.older[key]) {
		return true
	}
	t.newer[key] = token
	return false
}

// Reset forgets all tokens.
func (t *FencingTokens) Reset() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.newer, t.older = nil, nil
}

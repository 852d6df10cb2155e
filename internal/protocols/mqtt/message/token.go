package message

import (
	"bytes"
	"hash/maphash"
	"strconv"
	"sync"
	"time"

	"peregrine/codec"
)

// keyRank begins like the lines of a stored retained message, so no version copies it into one.
const keyRank = "Nmqtt-Rank"

// WithRank appends a rank to a header block, unless the rank is empty. A rank is a name for the client, a blank, and a number
// that is higher for each later connection of the client.
func WithRank(header []byte, rank string) []byte {
	if rank == "" {
		return header
	}
	return codec.AppendHeaderEnd(appendLine(header[:len(header)-len("\r\n")], keyRank, rank))
}

// MayHaveRank reports whether a header block of this size has room for a rank. It saves most messages the search.
func MayHaveRank(size int) bool { return size > plainSize }

// HasRank reports whether a header block has a rank.
func HasRank(header []byte) bool { return !plain(header) && codec.HeaderGet(header, keyRank) != nil }

// Ranks remembers the highest rank with which each client has lately published to each subject. Any goroutine may use it.
type Ranks struct {
	mu           sync.Mutex // guards the rest
	newer, older map[uint64]uint64
	until        int64 // the end of the generation newer
}

// A generation of Ranks ends after rankLife, or with ranksMax pairs. A silent link is closed sooner by default.
const (
	rankLife = 10 * time.Minute
	ranksMax = 64 << 10
)

var rankSeed = maphash.MakeSeed()

// Late notes a message, and reports whether a later connection of its client has published to the same subject before.
// now is in nanoseconds of a monotonic clock.
func (r *Ranks) Late(subject, header []byte, now int64) bool {
	if plain(header) {
		return false
	}
	client, digits, ok := bytes.Cut(codec.HeaderGet(header, keyRank), []byte(" "))
	if !ok {
		return false
	}
	rank, err := strconv.ParseUint(string(digits), 10, 64)
	if err != nil {
		return false
	}
	key := maphash.Bytes(rankSeed, client)*31 + maphash.Bytes(rankSeed, subject)
	r.mu.Lock()
	defer r.mu.Unlock()
	if now >= r.until+int64(rankLife) {
		r.newer = nil
	}
	if r.newer == nil || now >= r.until || len(r.newer) >= ranksMax {
		r.newer, r.older, r.until = make(map[uint64]uint64), r.newer, now+int64(rankLife)
	}
	if rank < max(r.newer[key], r.older[key]) {
		return true
	}
	r.newer[key] = rank
	return false
}

// Reset forgets all ranks.
func (r *Ranks) Reset() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.newer, r.older = nil, nil
}

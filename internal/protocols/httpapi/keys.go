package httpapi

import (
	"context"
	"errors"
	"hash/maphash"
	"strings"

	"peregrine/codec"
)

const (
	// keyBytes is the most memory that a Go map needs for one hash of a key.
	keyBytes = 42
	// keysStep is the number of keys that a listing reserves without a wait.
	keysStep = smallBody / keyBytes
)

// errKeysMemory has no status, so the feed does not try again.
var errKeysMemory = errors.New("the server has no memory for the keys that were added during the listing")

// listKeys sends the keys while it reads them.
func (x *exchange) listKeys(bucket string) error {
	f, prefix, err := x.bucketFeed(bucket)
	if err != nil {
		return err
	}
	l := &keyList{feed: f, prefix: prefix, seed: maphash.MakeSeed(), listed: make(map[uint64]bool)}
	f.listing = true
	f.expect = l.reserve
	f.take = l.addKey
	f.caughtUp = l.finish
	if err := f.prepare(x); err != nil {
		return err
	}
	if f.streaming, err = x.openStreaming(Cookies{}); err != nil {
		return err
	}
	return f.end(f.run())
}

// keyList writes the JSON array of a listing. It remembers the keys, because one that changes meanwhile is delivered twice.
type keyList struct {
	*feed
	prefix string // of the bucket's subjects
	seed   maphash.Seed
	listed map[uint64]bool // by the hash of the subject
	room   int64           // number of keys whose memory is reserved
}

// reserve takes the memory for the keys that exist when the listing begins. A large listing waits for its turn.
func (l *keyList) reserve(keys uint64) error {
	if l.room > 0 {
		return nil
	}
	if keys > keysStep {
		room := int64(min(keys, 1<<40)) // the answer may be forged
		ctx, cancel := context.WithTimeout(l.reader, memoryWait)
		defer cancel()
		if !l.reservedKeys.await(ctx, l.api.memory.listings, l.pipe.Session, room*keyBytes) {
			return errResponseMemory
		}
		l.room = room
		return nil
	}
	if !l.grow() {
		return errResponseMemory
	}
	return nil
}

// grow reserves a few more keys. It does not wait, because listings that hold memory could wait for each other.
func (l *keyList) grow() bool {
	if !l.addState(keysStep * keyBytes) {
		return false
	}
	l.room += keysStep
	return true
}

func (l *keyList) addKey(m *codec.Frame, _ delivery) error {
	sum := maphash.Bytes(l.seed, m.Subject)
	if operationOf(m.Header()) != operationPut || l.listed[sum] {
		return nil
	}
	if int64(len(l.listed)) == l.room && !l.grow() {
		return errKeysMemory
	}
	separator := ","
	if len(l.listed) == 0 {
		separator = "["
	}
	l.add(separator + string(encode(strings.TrimPrefix(string(m.Subject), l.prefix))))
	l.listed[sum] = true
	return nil
}

func (l *keyList) finish() (goOn bool) {
	if len(l.listed) == 0 {
		l.add("[")
	}
	l.add("]\n")
	return false
}

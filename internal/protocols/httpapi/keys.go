package httpapi

import (
	"context"
	"errors"
	"net/http"
	"strings"

	"peregrine/codec"
)

const (
	// smallTable is the size in bytes up to which the keys of a listing are state, and do not wait behind other listings.
	smallTable = 64 << 10
	// overflowStep is the number of unexpected keys that a listing reserves at a time.
	overflowStep = smallBody / overflowBytes
)

var (
	errTooManyKeys = failf(http.StatusBadRequest, "the server has too little memory to list so many keys: use a filter")
	// errKeysMemory has no status, so the feed does not try again.
	errKeysMemory = errors.New("the server has no memory for the keys that were added during the listing")
)

// listKeys sends the keys while it reads them.
func (x *exchange) listKeys(bucket string) error {
	f, err := x.bucketFeed(bucket)
	if err != nil {
		return err
	}
	l := &keyList{feed: f}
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
	listed  *keySet // nil before reserve
	hasKeys bool
}

// reserve takes the memory for the keys that exist when the listing begins. A large listing waits for its turn.
func (l *keyList) reserve(keys uint64) error {
	if l.listed != nil {
		return nil
	}
	m := &l.api.memory
	bytes := int64(slotsFor(min(keys, 1<<40))) * slotBytes // the count may be forged
	switch {
	case bytes <= smallTable:
		if !l.addState(bytes) {
			return errResponseMemory
		}
	case bytes > m.budget.Heap()/6: // enough for a bucket that fills the state budget
		return errTooManyKeys
	default:
		ctx, cancel := context.WithTimeout(l.reader, memoryWait)
		defer cancel()
		if !l.reservedKeys.await(ctx, m.listings, l.pipe.Session, bytes) {
			return errResponseMemory
		}
	}
	l.listed = newKeySet(keys)
	return nil
}

// addKey does not wait for memory, because listings that hold some could wait for each other.
func (l *keyList) addKey(m *codec.Frame, _ delivery) error {
	if operationOf(m.Header()) != operationPut || !l.listed.add(m.Subject) {
		return nil
	}
	beginsStep := len(l.listed.overflow)%overflowStep == 1
	if beginsStep && !l.addState(overflowStep*overflowBytes) {
		return errKeysMemory
	}
	separator := "["
	if l.hasKeys {
		separator = ","
	}
	l.hasKeys = true
	l.add(separator + string(encode(strings.TrimPrefix(string(m.Subject), l.prefix))))
	return nil
}

func (l *keyList) finish() (goOn bool) {
	if !l.hasKeys {
		l.add("[")
	}
	l.add("]\n")
	return false
}

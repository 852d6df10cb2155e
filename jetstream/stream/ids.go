package stream

import (
	"bytes"
	"encoding/binary"
	"math"

	"github.com/cespare/xxhash/v2"

	"peregrine/internal/formats/idlist"
	"peregrine/jetstream/api"
	"peregrine/jetstream/internal/base/nanos"
	"peregrine/jetstream/store"
)

// IDs stores the message ids of the duplicate window. The entries are in chunks, one
// after the other, oldest first. A map finds them by the hash of the id. It has no
// pointers, so the garbage collector need not scan it.
//
//	chunks   lists of package idlist
//	index    hash of an id ─▶ place of its newest entry
//	clashes  id ─▶ place, for an id whose hash another one has in index
//
// Both maps use idlist.Lookup of an id. An expired entry does not count, whether it was removed yet or not.
//
// Invariants: I8 and I9. The maps point only into chunks, see assertParts.
type IDs struct {
	*environment
	last []byte // message id of the last message; empty if it had none

	window  int64 // nanoseconds; 0: no ids are stored
	index   map[uint64]position
	clashes map[string]position
	chunks  []idChunk
	bytes   int    // the sum of idChunk.own
	open    bool   // append may write to the spare capacity of the last chunk
	first   uint32 // the number of chunks[0]
	read    int    // offset of the oldest entry in chunks[0]

	// These fields tell which ids Options.Saver has.
	unsaved position  // the entries before it are saved
	saved   store.Seq // an earlier run has saved the ids up to it
	due     store.Seq // SaveDue saves the ids up to it

	forgotten int64 // Halve has dropped ids up to this time; 0: none

	newest    store.Seq // of the last entry
	hasCopies bool      // an entry may belong to a copy

	hash func([]byte) uint64 // for tests; nil: xxh64
}

// An idChunk has consecutive entries. Their bytes never change, so the IDSaver shares them, and saving an id takes no further memory.
type idChunk struct {
	list  []byte
	own   int   // the part of its memory that the IDSaver does not count
	shift int64 // jumps of the clock since the times in list
}

// position is the position of an entry: the number of its chunk and the offset in
// it, 32 bits each.
type position uint64

const (
	idHeadMax    = 3 * binary.MaxVarintLen64
	idChunkLeast = 1 << 10
	idChunkMost  = 64 << 10
	// idExpire is the maximum number of old entries that a new one removes, so that
	// after a pause a single publish does not pay for all of them.
	idExpire = 32
)

func (d *IDs) sum(id []byte) uint64 {
	if d.hash != nil {
		return d.hash(id)
	}
	return xxhash.Sum64(id)
}

// find returns the sequence of the message with this id in the window.
func (d *IDs) find(id []byte, now int64) (store.Seq, bool) {
	seq, found := d.lookUp(id, now)
	return seq, found != nil
}

// lookUp is find, and also returns the whole id of the entry. Without an entry, the results are 0 and nil.
func (d *IDs) lookUp(id []byte, now int64) (store.Seq, []byte) {
	if len(d.index) == 0 {
		return 0, nil
	}
	id = idlist.Lookup(id)
	p, ok := d.index[d.sum(id)]
	if !ok {
		return 0, nil
	}
	at, seq, found, _ := d.entry(p)
	if !bytes.Equal(idlist.Lookup(found), id) {
		if p, ok = d.clashes[string(id)]; !ok {
			return 0, nil
		}
		at, seq, found, _ = d.entry(p)
	}
	if now-at >= d.window {
		return 0, nil
	}
	return seq, found
}

// add stores the id of a message. id is borrowed; at is the time of the
// message.
func (d *IDs) add(id []byte, seq store.Seq, at int64) { d.addListed(id, seq, at, nil) }

// addListed is add for an id that may be the first element of listed, which is shared.
func (d *IDs) addListed(id []byte, seq store.Seq, at int64, listed []byte) {
	if d.window <= 0 {
		return
	}
	d.expire(at, idExpire)
	p := d.append(idlist.ID{Seq: seq, Time: at, ID: id}, listed)
	if seq <= d.saved {
		d.unsaved = p&^math.MaxUint32 | position(len(d.chunks[len(d.chunks)-1].list))
	}
	if d.index == nil {
		d.index = make(map[uint64]position)
	}
	d.newest = seq
	d.hasCopies = d.hasCopies || idlist.IsCopy(id)
	id = idlist.Lookup(id)
	hash := d.sum(id)
	if old, ok := d.index[hash]; ok {
		if _, _, found, _ := d.entry(old); !bytes.Equal(idlist.Lookup(found), id) {
			if d.clashes == nil {
				d.clashes = make(map[string]position)
			}
			d.clashes[string(id)] = p
			return
		}
	}
	d.index[hash] = p
}

// append adds an entry at the end. It copies the entry, unless listed begins with it and the last chunk is full.
func (d *IDs) append(id idlist.ID, listed []byte) position {
	var last idChunk
	if n := len(d.chunks); n > 0 {
		last = d.chunks[n-1]
	}
	spare := last.list[len(last.list):cap(last.list)]
	size := idHeadMax + len(id.ID)
	first, rest, ok := idlist.Cut(listed)
	switch {
	case d.open && len(spare) >= size:
	case !ok || first.Seq != id.Seq || first.Time != id.Time || !bytes.Equal(first.ID, id.ID):
		room := max(min(2*len(last.list), idChunkMost), idChunkLeast, size)
		d.chunks = append(d.chunks, idChunk{list: make([]byte, 0, room), own: room})
		d.bytes += room
		d.open = true
	case len(spare) == 0 || &spare[0] != &listed[0] || last.shift != 0: // otherwise listed continues the last chunk
		d.chunks = append(d.chunks, idChunk{list: listed[:0]})
		d.open = false
	}
	c := &d.chunks[len(d.chunks)-1]
	p := position(uint64(d.first)+uint64(len(d.chunks)-1))<<32 | position(len(c.list))
	if d.open {
		c.list = idlist.Append(c.list, id)
	} else {
		c.list = c.list[:len(c.list)+len(listed)-len(rest)]
	}
	return p
}

func (d *IDs) chunk(p position) *idChunk { return &d.chunks[uint32(p>>32)-d.first] }

// entry decodes an entry. next is the offset after it.
func (d *IDs) entry(p position) (at int64, seq store.Seq, id []byte, next int) {
	c := d.chunk(p)
	e, rest, _ := idlist.Cut(c.list[uint32(p):])
	return nanos.Add(e.Time, c.shift), e.Seq, e.ID, len(c.list) - len(rest)
}

// expire removes expired entries, up to the limit most. more means that there may be others.
func (d *IDs) expire(now int64, most int) (more bool) {
	if d.forgotten != 0 && now-d.forgotten >= d.window {
		d.forgotten = 0
	}
	for ; len(d.chunks) > 0; most-- {
		if d.read == len(d.chunks[0].list) {
			d.bytes -= d.chunks[0].own
			d.chunks[0] = idChunk{}
			d.chunks = d.chunks[1:]
			d.first++
			d.read = 0
			continue
		}
		p := position(d.first)<<32 | position(d.read)
		at, _, id, next := d.entry(p)
		if now-at < d.window {
			return false
		}
		if most <= 0 {
			return true
		}
		id = idlist.Lookup(id)
		if hash := d.sum(id); d.index[hash] == p {
			delete(d.index, hash)
			d.adopt(hash)
		} else if len(d.clashes) > 0 && d.clashes[string(id)] == p {
			delete(d.clashes, string(id))
		}
		d.read = next
	}
	if len(d.index) == 0 {
		d.index, d.clashes = nil, nil // maps do not shrink
		d.hasCopies = false
	}
	return false
}

// Halve forgets the older half of the message ids. Until those would have expired, the stream refuses unknown ids.
func (d *IDs) Halve() {
	d.expire(nanos.Never, len(d.index)/2)
	for oldest := range d.from(0) {
		d.forgotten = oldest.Time
		break
	}
}

// adopt moves an id with the given hash from clashes to the index, after the
// entry there was removed.
func (d *IDs) adopt(hash uint64) {
	if len(d.clashes) == 0 {
		return
	}
	best := position(0)
	name := ""
	for id, p := range d.clashes { // in any order, because the newest one is taken
		if d.sum([]byte(id)) == hash && (name == "" || p > best) {
			best = p
			name = id
		}
	}
	if name != "" {
		delete(d.clashes, name)
		d.index[hash] = best
	}
}

// next returns the time at which the oldest entry expires, or false if there is
// none.
func (d *IDs) next() (int64, bool) {
	if len(d.chunks) == 0 || len(d.index) == 0 {
		return 0, false
	}
	if d.read == len(d.chunks[0].list) {
		return 0, true // expire goes on to the next chunk
	}
	at, _, _, _ := d.entry(position(d.first)<<32 | position(d.read))
	return nanos.Add(at, d.window), true
}

// setWindow changes the time for which ids are stored. With 0, none are.
func (d *IDs) setWindow(window int64) {
	if d.window = max(window, 0); d.window == 0 {
		*d = IDs{environment: d.environment, last: d.last}
	}
}

// remember stores the message id, for finding duplicates and for publishers that
// expect it to be the last one.
func (d *IDs) remember(op *Op, seq store.Seq) {
	d.setLast(op.ID)
	if len(op.ID) > 0 {
		d.add(op.ID, seq, op.Time)
		_, held := d.messages.Held() // 0 if the message exceeds max_bytes
		if op.Kind == OpSkip || expires(op.TTL) || held == 0 || idlist.IsUnmarkedCopy(op.ID) {
			d.due = seq
		}
		if d.options.IDs != nil {
			d.keep(op.ID, seq, op.Time)
		}
	}
}

func (d *IDs) setLast(id []byte) { d.last = append(d.last[:0], idlist.MsgID(id)...) }

// keep passes an id to the other replicas. An older one also gets the Nats-Msg-Id of a copy, which recall skips.
func (d *IDs) keep(id []byte, seq store.Seq, at int64) {
	until := nanos.Add(at, d.window)
	d.options.IDs.KeepID(id, seq, at, until)
	if idlist.IsCopy(id) && d.olderReplicas() {
		d.options.IDs.KeepID(idlist.MsgID(id), seq, at, until)
	}
}

// known reports whether a message id is in the duplicate window. A mirror accepts every message of its origin.
func (d *IDs) known(id []byte, now int64) (store.Seq, bool) {
	if d.config.Mirror != nil {
		return 0, false
	}
	return d.find(id, now)
}

// checkForgotten refuses an unknown id while it may be one that Halve has dropped.
func (d *IDs) checkForgotten(id []byte, now int64) *api.Error {
	if len(id) == 0 || d.forgotten == 0 || now-d.forgotten >= d.window {
		return nil
	}
	err := *api.ErrInsufficientResources.Err()
	err.Description += ": the server has no memory for all message IDs of the stream; shorten its duplicate_window, or add memory"
	return &err
}

package engine

import (
	"cmp"
	"encoding/binary"
	"errors"
	"io"

	"peregrine/internal/base/fields"
	"peregrine/jetstream/store"
	"peregrine/raft"
)

// A Snapshot is a group at one committed index, as a stream of bytes for a replica that lags. It belongs
// to the group's shard. Files that it has not read yet stay on disk until Close.
//
// The bytes are records, see entryVersion:
//
//	recordOffer | records of store.Pin | recordContent | recordEnd
type Snapshot struct {
	group   *Group
	to      raft.ReplicaID
	after   store.Seq
	ready   func(*Snapshot, error) // nil once it was called
	source  *groupContent
	pin     *store.Pin
	reading bool
	closed  bool

	// Owned by a worker while reading is set.
	content *frozenContent // nil when out has the last record
	out     []byte
	sent    int    // bytes of out that Next has returned
	before  []byte // the memory of out before the last read; the caller may still use it
}

const (
	recordOffer   = 128 + iota // identity of the store | index | number of erasures | offer of raft
	recordContent              // the records of frozenContent
	recordEnd
)

// errSnapshotEnded is the error of a snapshot whose group has changed its content, or that was closed.
var errSnapshotEnded = errors.New("engine: the snapshot has ended")

// OpenSnapshot begins a snapshot for a replica whose last sequence is after, see TakeSnapshot. ready runs when the current
// state is committed, or with an error. The caller reports the outcome to raft.Replica.SnapshotSent. Errors: those of
// raft.Replica.Offer and of Err; any other if the group reloads.
func (g *Group) OpenSnapshot(to raft.ReplicaID, after store.Seq, ready func(*Snapshot, error)) {
	if !g.content.live || g.raft == nil || g.snapshotInstall != nil {
		ready(nil, cmp.Or(g.err, raft.ErrNotLeader))
		return
	}
	g.snapshots = append(g.snapshots, &Snapshot{group: g, to: to, after: after, ready: ready})
	g.touch()
	g.host.ring()
}

// pinSnapshots captures the group for the snapshots that wait. It writes no checkpoint.
func (g *Group) pinSnapshots() {
	g.proposeAll()
	if !g.content.live {
		return
	}
	k := g.capture()
	if k == nil {
		return
	}
	k.snapshots, g.snapshots = g.snapshots, nil
	for _, sn := range k.snapshots {
		sn.source, sn.content, sn.pin = g.content, k.content, g.content.messages.Pin(sn.after)
	}
}

// offer makes a snapshot ready whose state is committed.
func (sn *Snapshot) offer(k *groupCheckpoint) {
	offer, err := sn.group.raft.Offer(k.raft, sn.to)
	if err != nil {
		sn.fail(err)
		return
	}
	sn.out = appendRecord(nil, 0, recordOffer,
		fields.Append(nil, sn.source.messages.Identity(), uint64(k.raft.Index), k.content.erasures), offer)
	ready := sn.ready
	sn.ready = nil
	ready(sn, nil)
}

// fail ends a snapshot that is not ready yet.
func (sn *Snapshot) fail(err error) {
	sn.Close()
	sn.ready(nil, err)
}

// Next reads at most size bytes on a worker. done gets them on the shard; they are borrowed until the call after the next one. Next must
// not be called again before done has run. With the last bytes, err is io.EOF. done does not run after Close.
func (sn *Snapshot) Next(size int, done func(piece []byte, err error)) {
	var err error
	sn.reading = true
	sn.group.host.submit(func() {
		if sn.pin != nil {
			err = sn.fill(size)
		}
	}, func() {
		sn.reading = false
		switch {
		case sn.closed:
			sn.release()
		case !sn.source.live:
			done(nil, errSnapshotEnded)
		case err != nil:
			if errors.Is(err, store.ErrCorrupt) {
				sn.group.unsendable(sn.pin.Suspect(), err)
			}
			done(nil, err)
		default:
			piece := sn.out[sn.sent:min(sn.sent+size, len(sn.out))]
			if sn.sent += len(piece); sn.content == nil && sn.sent == len(sn.out) {
				err = io.EOF
			}
			done(piece, err)
		}
	})
}

// fill reads until size bytes are buffered or the snapshot ends.
func (sn *Snapshot) fill(size int) error {
	if len(sn.out)-sn.sent >= size {
		return nil
	}
	sn.out, sn.before, sn.sent = append(sn.before[:0], sn.out[sn.sent:]...), sn.out, 0
	for sn.content != nil && len(sn.out) < size {
		at := len(sn.out)
		kind, out, err := sn.pin.Next(append(sn.out, make([]byte, wideHead)...))
		switch {
		case err == io.EOF:
			sn.out = appendRecord(appendRecord(sn.out, 0, recordContent, nil, sn.content.records()), 0, recordEnd, nil, nil)
			sn.content = nil
		case err != nil:
			return err
		case len(out) > at+wideHead:
			putWideHead(out[at:], kind)
			sn.out = out
		}
	}
	return nil
}

// wideHead is the size of a record's head whose length has five bytes. The data can then be written before its length is known.
const wideHead = 2 + binary.MaxVarintLen32

// putWideHead completes a record without an owner.
func putWideHead(record []byte, kind uint8) {
	record[0], record[1] = 0, kind
	for i, n := 2, len(record)-wideHead; i < wideHead; i, n = i+1, n>>7 {
		record[i] = byte(n) | 0x80
	}
	record[wideHead-1] &^= 0x80
}

// Close ends a snapshot at any time.
func (sn *Snapshot) Close() {
	sn.closed = true
	if !sn.reading {
		sn.release()
	}
}

func (sn *Snapshot) release() {
	if sn.pin == nil {
		return
	}
	sn.pin.Release()
	sn.pin = nil
	st := sn.group.stream
	st.space.known, st.want = false, st.want || st.Messages.Garbage() > 0
	sn.group.host.enqueue(st)
	sn.group.host.ring()
}

package raft

import (
	"bytes"

	pb "go.etcd.io/raft/v3/raftpb"

	"peregrine/internal/base/fields"
)

// counterMax bounds terms, indexes and other counters in all formats, so that sums of them cannot overflow.
const counterMax = 1 << 62

// A reader also decodes the values of raft: counters, replicas, members and entries.
type reader struct{ fields.Reader }

func (r *reader) counter() uint64 { return r.UpTo(counterMax) }

// replica reads the id of a replica, or 0.
func (r *reader) replica() ReplicaID {
	id := ReplicaID(r.Number())
	if id != 0 && !id.Server().Valid() {
		r.Fail()
		return 0
	}
	return id
}

// newEntry returns an entry with a copy of data. The library's entries point to their numbers, so one allocation
// holds both.
func newEntry(index Index, term Term, change bool, data []byte) *pb.Entry {
	e := &struct {
		entry       pb.Entry
		index, term uint64
		kind        pb.EntryType
	}{index: uint64(index), term: uint64(term)}
	e.entry.Index, e.entry.Term = &e.index, &e.term
	if change {
		e.kind = pb.EntryConfChangeV2
		e.entry.Type = &e.kind
	}
	if len(data) > 0 {
		e.entry.Data = bytes.Clone(data)
	}
	return &e.entry
}

// isChange reports whether an entry changes the members.
func isChange(e *pb.Entry) bool { return e.GetType() == pb.EntryConfChangeV2 }

// appendEntries appends consecutive entries without their indexes.
//
// Shape, in uvarints: count | for each entry: term | change (0 or 1) | length | data.
func appendEntries(dst []byte, entries []*pb.Entry) []byte {
	dst = fields.Append(dst, uint64(len(entries)))
	for _, e := range entries {
		dst = append(fields.Append(dst, e.GetTerm(), fields.Bit(isChange(e)), uint64(len(e.Data))), e.Data...)
	}
	return dst
}

// entries reads the entries that follow the entry at after, up to the limit most. Their terms must not decrease, and must
// not exceed term. Their data is borrowed.
func (r *reader) entries(after position, term Term, most int) []*pb.Entry {
	const smallest = 3 // bytes of an empty entry
	count := r.UpTo(uint64(min(most, len(r.Rest)/smallest)))
	if count == 0 {
		return nil
	}
	entries := make([]*pb.Entry, count)
	for i := range entries {
		own := Term(r.UpTo(uint64(term)))
		change := r.Flag()
		data := r.Take(r.UpTo(EntryBytesMax))
		if r.Failed() || own < max(after.term, 1) {
			r.Fail()
			return nil
		}
		after = position{after.index + 1, own}
		entries[i] = newEntry(after.index, own, change, nil)
		if len(data) > 0 {
			entries[i].Data = data
		}
	}
	return entries
}

package watermarks

import (
	"strconv"

	"peregrine/raft"
)

const witnessHead = "NATS/1.0\r\nPeregrine-Witness: "

// A Follower is the replica on this server of a stream with strong reads.
type Follower interface {
	Witness() (raft.Witness, bool)
}

// AddFollower gives the gets for the group of f a witness instead of a watermark, until RemoveFollower.
func (t *Table) AddFollower(f Follower) {
	w, _ := f.Witness()
	t.followers.Store(w.Group, f)
}

// RemoveFollower undoes AddFollower, if that was called.
func (t *Table) RemoveFollower(f Follower) {
	w, _ := f.Witness()
	t.followers.CompareAndDelete(w.Group, f)
}

func (t *Table) witness(group raft.GroupID) (w raft.Witness, ok bool) {
	if f, found := t.followers.Load(group); found {
		return f.(Follower).Witness()
	}
	return w, false
}

// appendWitness appends a header block with a witness and the lines of header, which may be empty.
func appendWitness(dst, header []byte, w raft.Witness) []byte {
	dst = strconv.AppendUint(append(dst, witnessHead...), uint64(w.Group), 10)
	dst = strconv.AppendUint(append(dst, ' '), uint64(w.Replica), 10)
	return appendLines(strconv.AppendUint(append(dst, ' '), uint64(w.Term), 10), header)
}

// Witnessed returns the witness of a get that has come from another server.
func Witnessed(header []byte) (_ raft.Witness, ok bool) {
	n, ok := cutNumbers(header, witnessHead)
	return raft.Witness{Group: raft.GroupID(n[0]), Replica: raft.ReplicaID(n[1]), Term: raft.Term(n[2])}, ok
}

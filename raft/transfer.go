package raft

import (
	"encoding/binary"
	"fmt"
	"slices"

	etcd "go.etcd.io/raft/v3"
)

// Transfer transfers leadership to another voter. If to is 0, it chooses the reachable voter that has the most entries. The
// leader first commits its proposals and releases their output, so it needs no reload. Machine.Follow reports success.
// After 10 to 20 heartbeats without success, the leader resumes as soon as the successor is unreachable or has confirmed
// that it does not campaign; see succession.go. A leader may also start a transfer while it reloads.
//
// Errors: ErrNotLeader; ErrBusy during another transfer or if no such voter is reachable; ErrInvalid if to is not
// another voter.
func (r *Replica) Transfer(to ReplicaID) error {
	switch {
	case !r.serving() && (r.lead == nil || !r.reloading()):
		return ErrNotLeader
	case to == 0:
		to = r.bestSuccessor()
	case to == r.id || !slices.Contains(r.members.Voters, to):
		return fmt.Errorf("%w: %v is not another voter", ErrInvalid, to)
	}
	ls := r.lead
	if to == 0 || ls.transfer != noTransfer || !r.reachable(to) {
		return ErrBusy
	}
	transferTransitions.Enter(&ls.transfer, transferDraining)
	ls.successor = to
	ls.waited = 0
	r.shard.markBusy(r)
	r.touch()
	return nil
}

// Transferring reports whether the replica leads, and a Transfer is in progress.
func (r *Replica) Transferring() bool { return r.lead != nil && r.lead.transfer != noTransfer }

func (r *Replica) bestSuccessor() (best ReplicaID) {
	var most Index
	for _, id := range r.members.Voters {
		if f := r.lead.follower(id); f != nil && r.reachable(id) && f.match > most {
			best = id
			most = f.match
		}
	}
	return best
}

// startTransfer passes a transfer to the library when the leader has drained.
func (r *Replica) startTransfer() {
	ls := r.lead
	if ls == nil || ls.transfer != transferDraining {
		return
	}
	if !r.reloading() && (ls.released < r.tail.last() || ls.reported < r.round) { // a machine that reloads holds no output
		return
	}
	if f := ls.follower(ls.successor); f != nil && f.match == r.tail.last() {
		transferTransitions.Enter(&ls.transfer, transferRequested)
		ls.waited = 0
		r.do(func(n *etcd.RawNode) { n.TransferLeader(uint64(ls.successor)) })
	}
}

// withdrawTicks is the time between two attempts to withdraw a transfer.
const withdrawTicks = 4

// watchTransfer gives up a transfer that takes too long. Each tick calls it.
func (ls *leaderState) watchTransfer(r *Replica) {
	if ls.transfer == noTransfer {
		return
	}
	ls.waited++
	if ls.transfer == transferRequested && ls.waited >= electionTicks {
		transferTransitions.Enter(&ls.transfer, transferWithdrawing)
		ls.waited = 0
		r.do(func(n *etcd.RawNode) { n.TransferLeader(uint64(r.id)) }) // ends the library's transfer
	}
	f := ls.follower(ls.successor)
	withdrawing := ls.transfer == transferWithdrawing
	withdrawn := withdrawing && (f == nil || f.reads > ls.readsSent || !r.reachable(f.id))
	switch {
	case withdrawn, ls.transfer == transferDraining && ls.waited > electionTicks:
		transferTransitions.Enter(&ls.transfer, noTransfer)
		ls.successor = 0
		ls.rest = electionTicks
	case withdrawing && ls.waited%withdrawTicks == 0: // a read gives the beats a new count, which the answers repeat
		r.do(func(n *etcd.RawNode) { n.ReadIndex(binary.LittleEndian.AppendUint64(nil, uint64(ls.confirmed))) })
	}
}

// hasAskedSuccessor reports whether the successor may have begun its campaign.
func (ls *leaderState) hasAskedSuccessor() bool {
	return ls.transfer == transferRequested || ls.transfer == transferWithdrawing
}

// withdrawsIn reports whether a beat withdraws the request to campaign. It sees each beat that is sent. ls may be nil.
func (ls *leaderState) withdrawsIn(beat *body) bool {
	if ls == nil {
		return false
	}
	if ls.transfer != transferWithdrawing {
		ls.readsSent = max(ls.readsSent, beat.extra)
	}
	return ls.transfer == transferWithdrawing
}

// DeclineTransfer makes a follower ignore the transfers of its current term, or accept them again.
func (r *Replica) DeclineTransfer(declines bool) {
	r.succession.declines = declines
	r.timer.takeOver = r.timer.takeOver && !declines
}

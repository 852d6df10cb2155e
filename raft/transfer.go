package raft

import (
	"fmt"
	"slices"

	etcd "go.etcd.io/raft/v3"
)

// Transfer hands the leadership to another voter. With 0 it chooses the reachable voter that has the most entries.
// The leader first commits its proposals and releases their output, so it needs no reload. Machine.Follow reports
// success. After 10 to 20 heartbeats without success, the leader goes on. A leader may also hand over while it reloads.
//
// Errors: ErrNotLeader; ErrBusy during another transfer or if no such voter is reachable; ErrInvalid if to is not
// another voter.
func (r *Replica) Transfer(to ReplicaID) error {
	switch {
	case !r.serving() && (r.office == nil || !r.reloading):
		return ErrNotLeader
	case to == 0:
		to = r.bestSuccessor()
	case to == r.id || !slices.Contains(r.members.Voters, to):
		return fmt.Errorf("%w: %v is not another voter", ErrInvalid, to)
	}
	o := r.office
	if to == 0 || o.successor != 0 || !r.reachable(to) {
		return ErrBusy
	}
	o.successor, o.waited = to, 0
	r.shard.markBusy(r)
	r.touch()
	return nil
}

func (r *Replica) bestSuccessor() (best ReplicaID) {
	var most Index
	for _, id := range r.members.Voters {
		if f := r.office.follower(id); f != nil && r.reachable(id) && f.match > most {
			best, most = id, f.match
		}
	}
	return best
}

// handOver passes a transfer to the library when the leader has drained.
func (r *Replica) handOver() {
	o := r.office
	if o == nil || o.successor == 0 || o.handing {
		return
	}
	if !r.reloading && (o.released < r.window.last() || o.reported < r.round) { // a machine that reloads holds no output
		return
	}
	if f := o.follower(o.successor); f != nil && f.match == r.window.last() {
		o.handing = true
		r.do(func(n *etcd.RawNode) { n.TransferLeader(uint64(o.successor)) })
	}
}

// watchTransfer gives up a transfer that takes too long. Each tick calls it.
func (r *Replica) watchTransfer() {
	o := r.office
	if o.successor == 0 {
		return
	}
	o.waited++
	if o.handing && r.node.BasicStatus().LeadTransferee == etcd.None || !o.handing && o.waited > electionTicks {
		o.successor, o.handing, o.rest = 0, false, electionTicks
	}
}

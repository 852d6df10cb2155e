package raft

import (
	"errors"
	"strings"
	"testing"
	"time"

	etcd "go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"

	"peregrine/internal/base/invariant"
)

func TestAssertionsStopOnlyTheirReplica(t *testing.T) {
	// The follower starts in term 2, and has applied its whole log, which ends at index 2.
	receive := func(r *Replica, term Term, commit Index, entries ...*pb.Entry) {
		b := body{kind: kindAppend, from: r.leader, to: r.id, term: term, index: 2, logTerm: 2, commit: commit, entries: entries}
		r.step(b.toLibrary())
	}
	next := func() *pb.Entry { return newEntry(3, 2, false, nil) }
	for want, violate := range map[string]func(*Replica){
		"the term moves back": func(r *Replica) {
			r.term = 9
			receive(r, 3, 2)
		},
		"the commit index moves back": func(r *Replica) {
			r.commit = 3
			receive(r, 3, 2)
		},
		"entry 3 is written": func(r *Replica) {
			r.commit = 3
			receive(r, 2, 2, next())
		},
		"the commit index 3 is not between": func(r *Replica) {
			r.commit = 3
			r.do(func(*etcd.RawNode) {})
		},
		"the commit index 2 is not between": func(r *Replica) {
			r.tail.applied = 3
			r.do(func(*etcd.RawNode) {})
		},
		"entry 3 is applied from": func(r *Replica) {
			receive(r, 2, 2, next())
			r.appliable = 3
			r.apply()
		},
		"I1": func(r *Replica) {
			r.passes(r.assertReady(&etcd.Ready{Messages: []*pb.Message{{Type: pb.MsgVoteResp.Enum()}}}))
		},
		"I2": func(r *Replica) {
			r.term = 3
			r.serveState = leading
			r.lead = &leaderState{}
			r.release()
			r.serveState = following // the machine has never led
		},
		"I3": func(r *Replica) {
			r.tip = position{3, 1}
			r.serveState = leading
			r.Propose([]byte("change"))
			r.serveState = following
		},
		"I4": func(r *Replica) {
			r.BeginCheckpoint()
			r.commit = 1
			r.finishCheckpoint()
		},
		"entry 4 is applied in place": func(r *Replica) {
			receive(r, 2, 3, next())
			r.tail.at(3).Index = new(uint64(4))
			r.appliable = 3
			r.apply()
		},
	} {
		t.Run(want, func(t *testing.T) {
			w := led(t, 2, Options{})
			m := w.at(2, 1)
			check := func(err error) {
				if !errors.Is(err, invariant.ErrFailed) || errors.Is(err, ErrLostState) || !strings.Contains(err.Error(), want) {
					t.Fatalf("got error %v", err)
				}
			}
			if invariant.Enabled {
				defer func() {
					err, _ := recover().(error)
					check(err)
				}()
				violate(m.replica)
				return
			}
			m.do(func() { violate(m.replica) })
			check(m.replica.Status().Err)
			own := w.at(0, 1).request(opWrite, 0)
			w.at(0, 2).request(opWrite, 0)
			if !w.await(time.Second, func() bool { return own.returned != 0 && len(w.at(2, 2).values) == 1 }) {
				t.Error("the other replicas do not continue")
			}
		})
	}
}

// I6
func TestIdleReplicaThatCountsMemory(t *testing.T) {
	r := led(t, 2, Options{}).at(0, 1).replica
	r.tail.count(entryOverhead, 0)
	defer func() {
		err, _ := recover().(error)
		if failed := errors.Is(err, invariant.ErrFailed); failed != invariant.Enabled || !r.running() {
			t.Errorf("got panic %v and error %v", err, r.err)
		}
	}()
	r.trim()
}

// I5
func TestReplicaWithLostStateSendsNothing(t *testing.T) {
	r := led(t, 2, Options{}).at(2, 1).replica
	leader := r.leader
	r.lose("planted")
	if invariant.Enabled {
		defer func() {
			if err, _ := recover().(error); !errors.Is(err, invariant.ErrFailed) {
				t.Errorf("got error %v", err)
			}
		}()
	}
	r.tell(leader, kindWake, r.term)
	if frame := r.shard.peers[leader.Server()].frames[LaneControl]; len(frame) > 0 {
		t.Errorf("the replica sends %x", frame)
	}
}

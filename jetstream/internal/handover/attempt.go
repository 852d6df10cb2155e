package handover

import (
	"encoding/binary"
	"fmt"
	"slices"
	"time"

	"peregrine/internal/base/invariant"
	"peregrine/jetstream/internal/host"
	"peregrine/jetstream/internal/notes"
	"peregrine/jetstream/internal/timers"
	"peregrine/raft"
)

// attempt is a hand-over on the leader.
type attempt struct {
	*Handover
	state     attemptState
	to        raft.ReplicaID
	far       bool   // the successor is in another cluster
	stopWatch func() // nil until the successor was told to stand by
	timeout   timers.Timer
}

type attemptState string

const (
	planned      attemptState = "planned"      // the note for the successor waits for a task
	calling      attemptState = "calling"      // the successor was told to stand by
	flushing     attemptState = "flushing"     // the successor is ready
	transferring attemptState = "transferring" // raft has the transfer
	ended        attemptState = "ended"
)

// After a timeout, the transfer begins although the successor is not ready.
var attemptTransitions = invariant.Transitions[attemptState]{
	planned:      {calling, transferring, ended},
	calling:      {flushing, transferring, ended},
	flushing:     {transferring, ended},
	transferring: {ended},
}

const (
	// nearTimeout is the time after which a transfer begins although the successor is not ready.
	nearTimeout = time.Second
	// farTimeout replaces it for a successor in another cluster. That needs three round trips between clusters, which
	// wait behind the traffic of a busy gateway. Only a move has such a successor, and a move is not urgent.
	farTimeout = 10 * time.Second
	// transferTimeout is longer than raft tries a transfer.
	transferTimeout = 3 * time.Second
)

// readyTimeout returns the time for which a leader waits until its successor is ready.
func readyTimeout(far bool) time.Duration {
	if far {
		return farTimeout
	}
	return nearTimeout
}

// Begin starts to move the leadership to another voter. The errors are those of raft.Replica.Transfer.
func (h *Handover) Begin(to raft.ReplicaID) error {
	if h.replica.Term() == 0 {
		return raft.ErrNotLeader
	}
	switch status := h.replica.Status(); {
	case h.attempt != nil || to == 0:
		return raft.ErrBusy
	case to == h.replica.Self() || !slices.Contains(status.Members.Voters, to):
		return fmt.Errorf("%w: %v is not another voter", raft.ErrInvalid, to)
	case !slices.ContainsFunc(status.Followers, func(f raft.FollowerStatus) bool { return f.Replica == to && f.Reachable }):
		return raft.ErrBusy
	case !h.stream.Leads(): // it has no subscriptions yet
		return h.replica.Transfer(to)
	}
	a := &attempt{Handover: h, state: planned, to: to, far: h.replica.IsFar(to)}
	h.attempt, a.timeout = a, timers.New(a)
	h.stream.ArmIn(&a.timeout, readyTimeout(a.far))
	h.stream.Do(a.callSuccessor)
	return nil
}

// Note implements host.Overlap. It tells the successor that the leader takes these items. The note comes before their
// changes, so no entry has a change without its note.
func (h *Handover) Note(items []host.Item) {
	if h.attempt == nil || !h.attempt.called() {
		return
	}
	note := notes.Taken.Append(nil)
	for k := range items {
		if i := &items[k]; onlyOnce(i) {
			note = binary.LittleEndian.AppendUint64(note, fingerprint(i))
		}
	}
	if len(note) > 1 {
		h.replica.Tell(note)
	}
}

func (a *attempt) enter(next attemptState) { attemptTransitions.Enter(&a.state, next) }

// called reports whether the successor was told to stand by.
func (a *attempt) called() bool { return a.stopWatch != nil }

// callSuccessor runs as a task.
func (a *attempt) callSuccessor() {
	if a.state != planned {
		return
	}
	a.enter(calling)
	le, term := binary.LittleEndian, a.replica.Term()
	a.replica.Tell(le.AppendUint64(le.AppendUint64(notes.StandBy.Append(nil), uint64(a.to)), uint64(term)))
	a.stopWatch = a.replica.WatchReady(term, a.successorReady)
}

// successorReady waits for the messages that other servers have sent to this one alone.
func (a *attempt) successorReady() {
	if a.state == calling {
		a.enter(flushing)
		a.stream.AfterFlush(a.far, a.transfer)
	}
}

func (a *attempt) transfer() {
	if a.state == transferring || a.state == ended {
		return
	}
	a.enter(transferring)
	if err := a.replica.Transfer(a.to); err != nil {
		a.cancel(err)
		return
	}
	a.stream.Disarm(&a.timeout) // an armed timer keeps its earlier time
	a.stream.ArmIn(&a.timeout, transferTimeout)
}

func (a *attempt) cancel(reason error) {
	a.stream.Log().Debugf("JetStream %s is not handed over: %v", a.Title(), reason)
	if a.called() {
		a.replica.Tell(notes.Cancel.Append(nil))
	}
	a.end()
}

func (a *attempt) end() {
	a.enter(ended)
	a.attempt = nil
	a.stream.Disarm(&a.timeout)
	if a.called() {
		a.stopWatch()
	}
}

// Fire implements timers.Owner.
func (a *attempt) Fire() (more bool) {
	if a.state == transferring {
		a.cancel(raft.ErrBusy)
	} else {
		a.transfer()
	}
	return false
}

// Title implements timers.Owner.
func (a *attempt) Title() string { return a.stream.Title() }

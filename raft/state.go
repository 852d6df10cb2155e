package raft

import "peregrine/internal/base/invariant"

// This file has the states of a Replica. The library decides the Role: follower, candidate or leader. The replica adds
// three states beside the Role:
//
//	runState     whether the replica takes part in its group
//	applyState   whether the Machine can take committed entries
//	serveState   whether the Machine may propose
//
// These three overlap, because only Shard.Step calls the Machine. For example, a leader that stops during a turn is
// stopping and stepping down until the next step. A leader also has a transferState and a rescueState, which end with
// its leaderState. Builds tagged invariants check each transition against its table.

// runState tells whether a replica takes part in its group.
type runState uint8

const (
	running  runState = iota // the replica has a node of the library
	stopping                 // Replica.err has the reason, and Machine.Stopped is due
	stopped                  // the machine gets no more calls
)

var runTransitions = invariant.Transitions[runState]{
	running: {
		stopping, // lost state, divergence, a failure of the library, a failed assertion, or Close
	},
	stopping: {
		stopped, // a step calls Machine.Stopped, or Close cancels that call
	},
}

func (s runState) String() string {
	return [...]string{"running", "stopping", "stopped"}[s]
}

func (r *Replica) running() bool { return r.runState == running }

// applyState tells whether the machine can take committed entries. A stop leaves the state as it is.
type applyState uint8

const (
	applyReady    applyState = iota // the machine gets each committed entry
	applyPaused                     // the machine has got an entry, and has not taken it yet
	reloadDue                       // the machine's state is invalid, and Machine.Reload is due
	reloadRunning                   // the machine rebuilds its state from its checkpoint and the log
	installing                      // the machine stores a snapshot, and the replica drops the library's messages
)

var applyTransitions = invariant.Transitions[applyState]{
	applyReady: {
		applyPaused, // Machine.Apply begins
		reloadDue,   // Reload: proposals were overwritten, have failed, or are given up
		installing,  // the library accepts the snapshot of Restore
	},
	applyPaused: {
		applyReady, // Machine.Apply returns true, or Resume
		reloadDue,  // Reload
		installing, // the library accepts the snapshot of Restore
	},
	reloadDue: {
		reloadRunning, // a step calls Machine.Reload
	},
	reloadRunning: {
		applyReady, // Reloaded
	},
	installing: {
		applyReady, // Restored
	},
}

func (s applyState) String() string {
	return [...]string{"ready", "paused", "reload due", "reload running", "installing"}[s]
}

func (r *Replica) reloading() bool { return r.applyState == reloadDue || r.applyState == reloadRunning }

// rebuilding reports whether a reload or a snapshot replaces the machine's state.
func (r *Replica) rebuilding() bool { return r.reloading() || r.applyState == installing }

// serveState is the leadership as the machine knows it. That leadership begins later than the Role Leader, and a
// reload interrupts it.
type serveState uint8

const (
	following    serveState = iota // before Machine.Lead, or after Machine.Follow
	leading                        // the machine may propose
	throttled                      // the machine leads, and waits for Machine.Proceed
	steppingDown                   // the leadership has ended, and Machine.Follow is due
)

var serveTransitions = invariant.Transitions[serveState]{
	following: {
		leading, // the elected leader has applied its whole log and is not stranded: Machine.Lead
	},
	leading: {
		throttled,    // MayPropose returns ErrBusy
		steppingDown, // the library gives up the Role, Reload, or a stop
	},
	throttled: {
		leading,      // there is room again: Machine.Proceed
		steppingDown, // as from leading
	},
	steppingDown: {
		following, // a step calls Machine.Follow, or Close cancels that call
	},
}

func (s serveState) String() string {
	return [...]string{"following", "leading", "throttled", "stepping down"}[s]
}

// serving reports whether the leadership that the machine knows still exists. Replica.lead is not nil then.
func (r *Replica) serving() bool { return r.serveState == leading || r.serveState == throttled }

// stepDown ends the machine's leadership, if it has one.
func (r *Replica) stepDown() {
	if r.serving() {
		serveTransitions.Enter(&r.serveState, steppingDown)
	}
}

// transferState is the progress of Replica.Transfer. A transfer that succeeds ends with the leaderState.
type transferState uint8

const (
	noTransfer          transferState = iota // the leader has no successor
	transferDraining                         // MayPropose refuses, and the leader commits its proposals
	transferRequested                        // the library has asked the successor to campaign
	transferWithdrawing                      // the leader takes that request back, and the successor has not confirmed it
)

var transferTransitions = invariant.Transitions[transferState]{
	noTransfer: {
		transferDraining, // Transfer
	},
	transferDraining: {
		transferRequested, // all output is released, and the successor has the whole log
		noTransfer,        // more than electionTicks have passed
	},
	transferRequested: {
		transferWithdrawing, // more than electionTicks have passed
	},
	transferWithdrawing: {
		noTransfer, // the successor has confirmed, or is unreachable
	},
}

func (s transferState) String() string {
	return [...]string{"none", "draining", "requested", "withdrawing"}[s]
}

// rescueState tells whether a leader was elected in a rescue, see rescue.go.
type rescueState uint8

const (
	noRescue      rescueState = iota // a quorum has elected the leader
	rescueRunning                    // the leader answers for the lost voters
	rescueDone                       // the living voters are a quorum again
)

var rescueTransitions = invariant.Transitions[rescueState]{
	noRescue: {
		rescueRunning, // the votes of all living replicas have just elected the leader
	},
	rescueRunning: {
		rescueDone, // the group is no longer stranded
	},
}

func (s rescueState) String() string {
	return [...]string{"none", "running", "done"}[s]
}

package metagroup

import "peregrine/internal/base/invariant"

// This file has the states of a Node:
//
//	membership     whether this server belongs to a cluster
//	replicaState   the local replica of the meta group
//	syncState      the round that waits for the meta leader's newest revision
//	peerState      one for each server
//	dataState      one for each local stream
//
// The server is the meta leader while Node.lead is not nil. Builds tagged invariants check each transition against its
// table.

// membership tells whether this server belongs to a cluster. The order of the values matters.
type membership uint8

const (
	bootstrapping membership = iota // the server looks for a cluster, see package bootstrap
	joined                          // the server is a member
	leaveDue                        // the server applies no more changes, and has to store that it leaves
	leaveStoring                    // the identity file is being written
	leftCluster                     // JetStream has to restart, with a new Node
)

var membershipTransitions = invariant.Transitions[membership]{
	bootstrapping: {
		joined, // the identity file names a cluster, at the start or after the bootstrap
	},
	joined: {
		leaveDue, // the cluster gives way to another one (split_brain.go), or no server has any state (stall.go)
	},
	leaveDue: {
		leaveStoring, // at once, or in the tick after a failed write
	},
	leaveStoring: {
		leftCluster, // the write is durable
		leaveDue,    // the write has failed
	},
}

func (s membership) String() string {
	return [...]string{"bootstrapping", "joined", "leave due", "storing the leave", "left"}[s]
}

// leaving reports whether the server has decided to leave its cluster.
func (n *Node) leaving() bool { return n.membership >= leaveDue }

// replicaState is the state of the local replica of the meta group.
type replicaState uint8

const (
	replicaUnknown  replicaState = iota // the replica has not reported its stored state yet
	replicaOpen                         // the replica takes part in the meta group, or is about to join it
	replicaLost                         // the replica has lost state, and needs a new generation
	replicaRenewing                     // the identity file is being written with that generation
)

var replicaTransitions = invariant.Transitions[replicaState]{
	replicaUnknown: {
		replicaOpen, // the first GroupEvents.Changed or GroupEvents.Lost
	},
	replicaOpen: {
		replicaLost, // GroupEvents.Lost, or an operator has rescued the group without this server
	},
	replicaLost: {
		replicaRenewing, // at once, or in the tick after a failed write
	},
	replicaRenewing: {
		replicaOpen, // the write is durable, and the new generation joins
		replicaLost, // the write has failed
	},
}

func (s replicaState) String() string {
	return [...]string{"unknown", "open", "lost", "renewing"}[s]
}

// lacksReplica reports whether the replica has lost state, and has no durable successor yet.
func (n *Node) lacksReplica() bool { return n.replica == replicaLost || n.replica == replicaRenewing }

// syncState is the progress of a round of Node.Sync. The end of the first round sets Node.current.
type syncState uint8

const (
	syncIdle       syncState = iota // no round runs
	syncAsking                      // the round waits for the meta leader's revision
	syncCatchingUp                  // the round waits until the view has that revision
)

var syncTransitions = invariant.Transitions[syncState]{
	syncIdle: {
		syncAsking, // Start, Sync, or callers have come during the last round
	},
	syncAsking: {
		syncCatchingUp, // the meta leader answers
		syncAsking,     // the meta leader changes, or is greeted again
	},
	syncCatchingUp: {
		syncIdle,       // the view has the revision
		syncAsking,     // the meta leader changes, or is greeted again
		syncCatchingUp, // the answer arrives twice
	},
}

func (s syncState) String() string {
	return [...]string{"idle", "asking", "catching up"}[s]
}

// peerState is the state of the connection to a server. The entry for this server begins as peerMember.
type peerState uint8

const (
	peerClosed    peerState = iota // the server is not connected
	peerConnected                  // only the statements of the server count
	peerMember                     // the server is connected, and in this server's cluster
)

var peerTransitions = invariant.Transitions[peerState]{
	peerClosed: {
		peerConnected, // Node.Connected
	},
	peerConnected: {
		peerMember, // both servers state the same cluster
		peerClosed, // Node.Closed
	},
	peerMember: {
		peerClosed, // Node.Closed, or its release is too old
	},
}

func (s peerState) String() string {
	return [...]string{"closed", "connected", "member"}[s]
}

func (p *peer) connected() bool { return p.state != peerClosed }
func (p *peer) member() bool    { return p.state == peerMember }

// dataState tells what happens to the data of a local stream.
type dataState uint8

const (
	dataKept       dataState = iota // the replica is open, or may be opened
	dataUnassigned                  // the data is reported, and not served
	dataDeleting                    // the host deletes the data
	dataDeleted                     // the server reports the deletion until the view no longer asks for it
)

var dataTransitions = invariant.Transitions[dataState]{
	dataKept: {
		dataUnassigned, // the current view assigns no replica to this server
		dataDeleting,   // a tombstone or a release
	},
	dataUnassigned: {
		dataKept,     // the view assigns a replica to this server again
		dataDeleting, // a tombstone, a release, or Node.DeleteUnassigned
	},
	dataDeleting: {
		dataDeleted, // the host has finished
	},
}

func (s dataState) String() string {
	return [...]string{"kept", "unassigned", "deleting", "deleted"}[s]
}

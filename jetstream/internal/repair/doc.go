// Package repair mends the damaged messages of a replica with copies from its peers.
//
// A replica asks all other replicas for the messages that are damaged in its files. Reads of these messages wait
// meanwhile. If no replica has a message, the leader removes it and says so. If the index of the messages is damaged,
// too, the replica serves nothing until it has all of them, and is replaced if the others cannot supply one.
//
// repair.go has the side that asks, supply.go the side that answers, and frames.go the format. The stream's shard owns all state.
package repair

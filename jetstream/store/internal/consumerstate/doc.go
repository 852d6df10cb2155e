// Package consumerstate holds the state of a consumer in memory, and encodes its changes as log records.
//
// The package opens no file. store.ConsumerState embeds a State, and adds checkpoints and recovery. So each exported method here is
// public, and the operations that only the store may use are functions. One goroutine owns a State.
package consumerstate

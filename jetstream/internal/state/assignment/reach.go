package assignment

import "peregrine/internal/seams/peers"

// BetterConnected returns the servers that reach more servers than this one in a partial partition. The caller must not change the list.
func (v *View) BetterConnected() []peers.ServerID {
	v.mu.RLock()
	defer v.mu.RUnlock()
	return v.betterConnected
}

// SetBetterConnected sets the result of BetterConnected.
func (v *View) SetBetterConnected(servers []peers.ServerID) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.betterConnected = servers
}

// Stuck says why this server takes part in no group, or returns "". All peers count as down meanwhile, and are not to blame.
func (v *View) Stuck() string {
	v.mu.RLock()
	defer v.mu.RUnlock()
	return v.stuck
}

// SetStuck sets the result of Stuck.
func (v *View) SetStuck(reason string) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.stuck = reason
}

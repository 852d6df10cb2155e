package invariant

import "sync/atomic"

// Owner checks that some state has one owner at a time, and is used only between Acquire and Release. It is not a lock.
// The zero value has no owner.
//
// Owner does not tell goroutines apart, because the tasks of an owner run on coroutines. In the simulation nothing runs
// beside the owner, and elsewhere the race detector finds such a use.
type Owner struct {
	held atomic.Bool
}

// Acquire makes the caller the owner. It panics if there is an owner already.
func (o *Owner) Acquire() {
	if Enabled && o.held.Swap(true) {
		panic("invariant: the state has an owner already")
	}
}

// Release ends the ownership that Acquire began.
func (o *Owner) Release() {
	if Enabled && !o.held.Swap(false) {
		panic("invariant: the state is released twice")
	}
}

// Check panics if the state has no owner.
func (o *Owner) Check() {
	if Enabled && !o.held.Load() {
		panic("invariant: the state is used without its owner")
	}
}

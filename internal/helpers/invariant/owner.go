package invariant

import (
	"bytes"
	"runtime"
	"runtime/debug"
	"sync/atomic"
)

// Owner checks that one goroutine at a time uses some state, and only between Acquire and Release. It is not a lock.
// The zero value has no owner.
type Owner struct {
	goroutine atomic.Uint64 // 0: none
}

// Acquire makes the caller the owner. It panics if there is an owner already.
func (o *Owner) Acquire() {
	if Enabled && !o.goroutine.CompareAndSwap(0, goroutineID()) {
		panic("invariant: the state has an owner already")
	}
}

// Release ends the ownership that Acquire began.
func (o *Owner) Release() {
	if Enabled && o.goroutine.Swap(0) == 0 {
		panic("invariant: the state has no owner")
	}
}

// Check panics unless the caller is the owner. A coroutine of iter.Pull passes while there is an owner, because the runtime
// does not tell which goroutine has resumed it.
func (o *Owner) Check() {
	if Enabled && o.goroutine.Load() != goroutineID() && (o.goroutine.Load() == 0 || !onCoroutine()) {
		panic("invariant: the caller does not own the state")
	}
}

func onCoroutine() bool { return bytes.Contains(debug.Stack(), []byte("\ncreated by iter.Pull")) }

// goroutineID reads the number in the first line of the caller's stack, "goroutine 17 [running]:".
func goroutineID() (id uint64) {
	var line [32]byte
	for _, c := range line[len("goroutine "):runtime.Stack(line[:], false)] {
		if c < '0' || c > '9' {
			break
		}
		id = id*10 + uint64(c-'0')
	}
	return id
}

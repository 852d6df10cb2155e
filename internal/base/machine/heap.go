package machine

import (
	"cmp"
	"runtime/debug"
	"sync/atomic"
)

// Heap returns the part of a process's usable memory that is left for the Go runtime. The
// rest is for the program's code, and for the buffers of the disk, which the runtime does
// not count.
func Heap(usable int64) int64 {
	if usable == NoLimit {
		return NoLimit
	}
	return usable - min(24<<20+usable/6, 88<<20, usable/2)
}

// processLimit is the argument of the last call of SetProcessLimit; nil before the first.
var processLimit atomic.Pointer[int64]

// runtimeLimit is the last limit that the runtime has got. Asking the runtime stops the world.
var runtimeLimit atomic.Int64

// SetProcessLimit makes the garbage collector keep the resident memory of the whole process
// below limit, as far as the live memory allows. Only a command calls it: the runtime of an
// embedded server belongs to the program around it.
func SetProcessLimit(limit int64) {
	processLimit.Store(&limit)
	debug.SetMemoryLimit(Heap(limit))
	runtimeLimit.Store(Heap(limit))
}

// ProcessLimit returns the limit from SetProcessLimit, else the limit of the Go runtime, or
// NoLimit.
func ProcessLimit() int64 {
	if limit := processLimit.Load(); limit != nil {
		return *limit
	}
	return debug.SetMemoryLimit(-1)
}

// unknownMemory stands for the usable memory if the system does not tell it.
const unknownMemory = 1 << 30

// HeapFor returns the heap of this process. configured is the argument of UsableMemory.
func HeapFor(configured int64) int64 { return Heap(cmp.Or(UsableMemory(configured), unknownMemory)) }

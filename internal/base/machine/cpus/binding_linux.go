package cpus

import (
	"fmt"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"
)

// A Binding keeps a CPU for whichever thread does a job at present. Unlike Pin, it locks no goroutine to the thread.
// So the job can switch between coroutines, and can move to another thread if its own is blocked.
// One goroutine at a time may use it.
type Binding struct {
	cpu     int
	thread  atomic.Int64 // 0: none; written under the lock of bound
	calls   uint8
	threads int // of the process, at the last count
}

// bound records which threads have a Binding.
var bound struct {
	sync.Mutex
	free      unix.CPUSet // the affinity of all other threads
	used      unix.CPUSet // the CPUs of all Bindings so far
	threads   map[int]*Binding
	settled   map[int]bool // threads that searchRegularly has examined; an operator may have set their affinity since
	searching bool         // a call of searchRegularly is scheduled
}

// ThreadID returns the id of the calling thread.
func ThreadID() int { return unix.Gettid() }

// Bind returns a Binding without a thread, or an error if the process cannot use the CPU.
func Bind(cpu int) (*Binding, error) {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	bound.Lock()
	defer bound.Unlock()
	var before unix.CPUSet
	if err := unix.SchedGetaffinity(0, &before); err != nil {
		return nil, fmt.Errorf("reading the CPU affinity: %w", err)
	}
	if bound.threads == nil {
		bound.threads = map[int]*Binding{}
		bound.settled = map[int]bool{}
		bound.free = before
	}
	if err := restrict(0, cpu); err != nil {
		return nil, fmt.Errorf("pinning to CPU %d: %w", cpu, err)
	}
	bound.used.Set(cpu)
	return &Binding{cpu: cpu}, unix.SchedSetaffinity(0, &before)
}

// usable is Allowed without the effect of Bindings: any goroutine can run on a bound thread.
func usable() ([]int, error) {
	bound.Lock()
	defer bound.Unlock()
	if bound.threads == nil {
		return Allowed()
	}
	return listOf(&bound.free), nil
}

// Follow gives the CPU to a thread, and frees the previous one. It makes no system call if the thread has the CPU already.
func (b *Binding) Follow(thread int) {
	if int64(thread) != b.thread.Load() {
		b.move(thread)
		b.calls = 0
	}
	if b.calls == 0 {
		b.CheckThreads()
	}
	b.calls++
}

// Release frees the thread.
func (b *Binding) Release() { b.move(0) }

// move ignores errors: a thread may have ended, or the process may have lost the CPU. The job goes on without it then.
func (b *Binding) move(thread int) {
	bound.Lock()
	defer bound.Unlock()
	if previous := int(b.thread.Swap(int64(thread))); previous != 0 {
		delete(bound.threads, previous)
		free(previous, b.cpu)
	}
	if other := bound.threads[thread]; other != nil {
		other.thread.Store(0) // its job may return to this thread
	}
	if thread != 0 {
		bound.threads[thread] = b
		_ = restrict(thread, b.cpu)
	}
	scheduleSearch()
}

// CheckThreads frees most new threads at once. They inherit the affinity of their creator. Follow calls it regularly.
func (b *Binding) CheckThreads() {
	n, _ := runtime.ThreadCreateProfile(nil)
	if n != b.threads {
		b.threads = n
		time.AfterFunc(time.Millisecond, searchEarly) // the runtime counts a thread before it exists
	}
}

// free moves a thread away from a CPU, and then allows it all CPUs.
func free(thread, cpu int) {
	others := bound.free
	others.Clear(cpu)
	_ = unix.SchedSetaffinity(thread, &others)
	_ = unix.SchedSetaffinity(thread, &bound.free)
}

func restrict(thread, cpu int) error {
	var set unix.CPUSet
	set.Set(cpu)
	return unix.SchedSetaffinity(thread, &set)
}

package cpus

import (
	"runtime"
	"slices"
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
	free      unix.CPUSetDynamic // the affinity of all other threads
	used      unix.CPUSetDynamic // the CPUs of all Bindings so far
	threads   map[int]*Binding
	settled   map[int]bool // threads that searchRegularly has examined; an operator may have set their affinity since
	searching bool         // a call of searchRegularly is scheduled
}

// ThreadID returns the id of the calling thread.
func ThreadID() int { return unix.Gettid() }

// Bind returns a Binding without a thread, or an error if the process cannot use the CPU.
func Bind(cpu int) (*Binding, error) {
	if err := Check(cpu); err != nil {
		return nil, err
	}
	bound.Lock()
	defer bound.Unlock()
	if bound.threads == nil {
		free, err := affinityOf(0)
		if err != nil {
			return nil, err
		}
		bound.free = free
		bound.used = unix.NewCPUSet(cpusMax)
		bound.threads = map[int]*Binding{}
		bound.settled = map[int]bool{}
	}
	bound.used.Set(cpu)
	return &Binding{cpu: cpu}, nil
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
	others := slices.Clone(bound.free)
	others.Clear(cpu)
	_ = unix.SchedSetaffinityDynamic(thread, others)
	_ = unix.SchedSetaffinityDynamic(thread, bound.free)
}

func restrict(thread, cpu int) error {
	set := unix.NewCPUSet(cpusMax)
	set.Set(cpu)
	return unix.SchedSetaffinityDynamic(thread, set)
}

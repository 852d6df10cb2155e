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
	locked  bool         // it belongs to Pin, and ends with its thread
	thread  atomic.Int64 // 0: none; written under the lock of bound
	calls   uint8
	threads int // of the process, at the last count
}

// bound records which threads have a Binding.
var bound struct {
	sync.Mutex
	initial   unix.CPUSetDynamic // the affinity before the first Binding
	free      unix.CPUSetDynamic // the affinity of all other threads; it has pinned CPUs only if the process has no others
	pinned    map[int]int        // the number of Bindings, by CPU
	threads   map[int]*Binding
	searching bool // a call of searchRegularly is scheduled
}

// ThreadID returns the id of the calling thread.
func ThreadID() int { return unix.Gettid() }

// Bind returns a Binding without a thread, or an error if the process cannot use the CPU.
// Until Release, all threads without a Binding avoid that CPU, if the process has another one.
func Bind(cpu int) (*Binding, error) {
	if err := Check(cpu); err != nil {
		return nil, err
	}
	bound.Lock()
	defer bound.Unlock()
	if len(bound.pinned) == 0 {
		initial, err := affinityOf(0)
		if err != nil {
			return nil, err
		}
		bound.initial = initial
		bound.free = initial
		bound.pinned = map[int]int{}
		bound.threads = map[int]*Binding{}
	}
	reserve(cpu, 1)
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

// Release frees the thread and the CPU. It ends the Binding.
func (b *Binding) Release() {
	b.move(0)
	bound.Lock()
	defer bound.Unlock()
	reserve(b.cpu, -1)
}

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
		time.AfterFunc(time.Millisecond, search) // the runtime counts a thread before it exists
	}
}

// free moves a thread away from a CPU, even if it has to be allowed that CPU afterwards.
func free(thread, cpu int) {
	if bound.free.IsSet(cpu) {
		others := slices.Clone(bound.free)
		others.Clear(cpu)
		_ = unix.SchedSetaffinityDynamic(thread, others)
	}
	_ = unix.SchedSetaffinityDynamic(thread, bound.free)
}

func restrict(thread, cpu int) error { return unix.SchedSetaffinityDynamic(thread, only(cpu)) }

func only(cpu int) unix.CPUSetDynamic {
	set := unix.NewCPUSet(cpusMax)
	set.Set(cpu)
	return set
}

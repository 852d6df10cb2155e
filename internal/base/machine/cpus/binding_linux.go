package cpus

import (
	"errors"
	"fmt"
	"os"
	"runtime"
	"strconv"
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
	locked    map[int]bool // the threads of Pin, which may share a CPU with a Binding
	searching bool         // a call of searchRegularly is scheduled
}

// searchEvery is the interval between searches for threads with an inherited affinity.
const searchEvery = time.Second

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

// scheduleSearch keeps the regular search running while any thread is bound. The caller holds the lock of bound.
func scheduleSearch() {
	if len(bound.threads) > 0 && !bound.searching {
		bound.searching = true
		time.AfterFunc(searchEvery, searchRegularly)
	}
}

// searchRegularly frees the threads that CheckThreads misses: on a busy machine, a thread can appear long after the
// runtime has counted it, and the count stays the same if another thread ends.
func searchRegularly() {
	freeInherited()
	bound.Lock()
	defer bound.Unlock()
	bound.searching = false
	scheduleSearch()
}

// CheckThreads frees most new threads at once. They inherit the affinity of their creator. Follow calls it regularly.
func (b *Binding) CheckThreads() {
	n, _ := runtime.ThreadCreateProfile(nil)
	if n != b.threads {
		b.threads = n
		time.AfterFunc(time.Millisecond, freeInherited) // the runtime counts a thread before it exists
	}
}

func freeInherited() {
	entries, _ := os.ReadDir("/proc/self/task")
	for _, entry := range entries {
		if thread, err := strconv.Atoi(entry.Name()); err == nil {
			freeIfUnbound(thread)
		}
	}
	forgetEnded()
}

// forgetEnded removes the threads of Pin that have ended, because the kernel reuses their IDs.
func forgetEnded() {
	bound.Lock()
	defer bound.Unlock()
	for thread := range bound.locked {
		if errors.Is(unix.Tgkill(os.Getpid(), thread, 0), unix.ESRCH) {
			delete(bound.locked, thread)
		}
	}
}

func freeIfUnbound(thread int) {
	bound.Lock()
	defer bound.Unlock()
	if bound.threads[thread] != nil || bound.locked[thread] {
		return
	}
	var set unix.CPUSet
	if unix.SchedGetaffinity(thread, &set) != nil || set.Count() != 1 {
		return
	}
	for cpu := range cpusMax {
		if set.IsSet(cpu) && bound.used.IsSet(cpu) {
			free(thread, cpu)
		}
	}
}

// lockTo restricts the calling thread to a CPU until the thread ends.
func lockTo(cpu int) error {
	bound.Lock()
	defer bound.Unlock()
	if err := restrict(0, cpu); err != nil {
		return err
	}
	if bound.locked == nil {
		bound.locked = map[int]bool{}
	}
	bound.locked[ThreadID()] = true
	return nil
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

package cpus

import (
	"errors"
	"os"
	"slices"
	"strconv"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"
)

// This file keeps the threads without a Binding off the CPUs of all Bindings.

// searchEvery is the interval of the regular search.
const searchEvery = time.Second

var isolating atomic.Bool

// Isolate makes Pin use a Binding from now on. Only a program that owns all threads of its process may call it.
func Isolate() { isolating.Store(true) }

// reserve counts one Binding more or less for a CPU, and moves the other threads. The caller holds the lock of bound.
func reserve(cpu, change int) {
	usable := slices.Clone(bound.free)
	for pinned := range bound.pinned {
		if bound.initial.IsSet(pinned) {
			usable.Set(pinned)
		}
	}
	bound.pinned[cpu] += change
	if bound.pinned[cpu] == 0 {
		delete(bound.pinned, cpu)
	}
	bound.free = usable
	if rest := unpinned(usable); rest.Count() > 0 {
		bound.free = rest
	}
	for _, thread := range threadIDs() {
		if bound.threads[thread] == nil {
			_ = unix.SchedSetaffinityDynamic(thread, bound.free) // the thread may have ended
		}
	}
}

// unpinned returns the CPUs of set that have no Binding. The caller holds the lock of bound.
func unpinned(set unix.CPUSetDynamic) unix.CPUSetDynamic {
	rest := slices.Clone(set)
	for cpu := range bound.pinned {
		rest.Clear(cpu)
	}
	return rest
}

// scheduleSearch keeps the regular search running while any thread is bound. The caller holds the lock of bound.
func scheduleSearch() {
	if len(bound.threads) > 0 && !bound.searching {
		bound.searching = true
		time.AfterFunc(searchEvery, searchRegularly)
	}
}

// searchRegularly finds what the search of CheckThreads misses. On a busy machine, a thread can appear long after the runtime has counted
// it, and the count stays the same if another thread ends. Also, taskset or a change of the cpuset can reset each affinity.
func searchRegularly() {
	releaseEnded()
	search()
	bound.Lock()
	defer bound.Unlock()
	bound.searching = false
	scheduleSearch()
}

// search corrects the affinity of each thread. It takes the lock for one thread at a time, because a loop may need it.
func search() {
	threads := threadIDs()
	followProcess(threads)
	for _, thread := range threads {
		bound.Lock()
		correct(thread)
		bound.Unlock()
	}
}

// followProcess adopts the CPUs that taskset or the cpuset has left to the threads without a Binding. The first thread with an unpinned CPU
// shows them. If there is none, the process has only pinned CPUs, and the widest affinity counts.
func followProcess(threads []int) {
	bound.Lock()
	defer bound.Unlock()
	var widest unix.CPUSetDynamic
	for _, thread := range threads {
		set, err := affinityOf(thread)
		if err != nil || bound.threads[thread] != nil {
			continue
		}
		if rest := unpinned(set); rest.Count() > 0 {
			bound.free = rest
			return
		}
		if set.Count() > widest.Count() {
			widest = set
		}
	}
	if widest != nil {
		bound.free = widest
	}
}

// correct gives a bound thread its CPU, and takes the pinned CPUs from any other. The caller holds the lock of bound.
func correct(thread int) {
	set, err := affinityOf(thread)
	if err != nil {
		return
	}
	want := unpinned(set)
	switch b := bound.threads[thread]; {
	case b != nil:
		want = only(b.cpu)
	case want.Count() == 0: // it has inherited the CPU of its creator
		want = bound.free
	}
	if !slices.Equal(set, want) {
		_ = unix.SchedSetaffinityDynamic(thread, want) // the thread may have ended, or the process may have lost the CPUs
	}
}

// releaseEnded releases the Bindings of Pin whose threads have ended, because the kernel reuses their IDs.
func releaseEnded() {
	var ended []*Binding
	bound.Lock()
	for thread, b := range bound.threads {
		if b.locked && errors.Is(unix.Tgkill(os.Getpid(), thread, 0), unix.ESRCH) {
			delete(bound.threads, thread)
			b.thread.Store(0)
			ended = append(ended, b)
		}
	}
	bound.Unlock()
	for _, b := range ended {
		b.Release()
	}
}

// threadIDs returns the threads of the process. The kernel lists the oldest first.
func threadIDs() (threads []int) {
	dir, err := os.Open("/proc/self/task")
	if err != nil {
		return nil
	}
	defer dir.Close()
	names, _ := dir.Readdirnames(0)
	for _, name := range names {
		if thread, err := strconv.Atoi(name); err == nil {
			threads = append(threads, thread)
		}
	}
	return threads
}

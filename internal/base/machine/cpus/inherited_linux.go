package cpus

import (
	"errors"
	"os"
	"strconv"
	"time"

	"golang.org/x/sys/unix"
)

// This file frees threads that have inherited the CPU of a Binding from their creator.

// searchEvery is the interval of the regular search.
const searchEvery = time.Second

// scheduleSearch keeps the regular search running while any thread is bound. The caller holds the lock of bound.
func scheduleSearch() {
	if len(bound.threads) > 0 && !bound.searching {
		bound.searching = true
		time.AfterFunc(searchEvery, searchRegularly)
	}
}

// searchEarly frees the new threads that exist already. It does not settle them, because the kernel may copy the
// affinity once more before the thread starts.
func searchEarly() {
	for _, thread := range threadIDs() {
		bound.Lock()
		freeIfInherited(thread)
		bound.Unlock()
	}
}

// searchRegularly examines each thread once. It finds the threads that searchEarly misses: on a busy machine, a thread
// can appear long after the runtime has counted it, and the count stays the same if another thread ends.
func searchRegularly() {
	threads := threadIDs()
	for _, thread := range threads {
		bound.Lock()
		freeIfInherited(thread)
		bound.settled[thread] = true
		bound.Unlock()
	}
	bound.Lock()
	defer bound.Unlock()
	for thread, b := range bound.threads {
		_ = restrict(thread, b.cpu) // taskset or a change of the cpuset may have reset the affinity
	}
	if len(bound.settled) > len(threads) {
		forgetEnded()
	}
	bound.searching = false
	scheduleSearch()
}

func threadIDs() (threads []int) {
	entries, _ := os.ReadDir("/proc/self/task")
	for _, entry := range entries {
		if thread, err := strconv.Atoi(entry.Name()); err == nil {
			threads = append(threads, thread)
		}
	}
	return threads
}

// freeIfInherited frees a new thread that has only the CPU of a Binding. The caller holds the lock of bound.
func freeIfInherited(thread int) {
	if bound.threads[thread] != nil || bound.settled[thread] {
		return
	}
	set, err := affinityOf(thread)
	if err != nil || set.Count() != 1 {
		return
	}
	for cpu := range cpusMax {
		if set.IsSet(cpu) && bound.used.IsSet(cpu) {
			free(thread, cpu)
		}
	}
}

// forgetEnded removes the threads that have ended, because the kernel reuses their IDs. The caller holds the lock of bound.
func forgetEnded() {
	process := os.Getpid()
	for thread := range bound.settled {
		if errors.Is(unix.Tgkill(process, thread, 0), unix.ESRCH) {
			delete(bound.settled, thread)
		}
	}
}

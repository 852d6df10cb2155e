package cpus

import (
	"runtime"
	"slices"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"peregrine/internal/testworld/poll"
)

// takeThread returns the ID of a thread that ends with the test.
func takeThread(t *testing.T) int {
	ids := make(chan int)
	for {
		go func() {
			runtime.LockOSThread()
			ids <- ThreadID()
			<-t.Context().Done()
		}()
		if id := <-ids; id != unix.Getpid() { // Go never ends the main thread
			return id
		}
	}
}

// inheritingThread returns a thread that has only the given CPU when a search first sees it.
func inheritingThread(t *testing.T, cpu int) int {
	bound.Lock()
	defer bound.Unlock()
	thread := takeThread(t)
	for bound.settled[thread] {
		thread = takeThread(t)
	}
	if err := restrict(thread, cpu); err != nil {
		t.Fatal(err)
	}
	return thread
}

func cpusOf(t *testing.T, thread int) []int {
	set, err := affinityOf(thread)
	if err != nil {
		t.Fatal(err)
	}
	return listOf(set)
}

func await(t *testing.T, what string, holds func() bool) {
	t.Helper()
	poll.Until(t, 30*time.Second, what, holds)
}

func isSettled(thread int) bool {
	bound.Lock()
	defer bound.Unlock()
	return bound.settled[thread]
}

func awaitSearch(t *testing.T, thread int) {
	t.Helper()
	await(t, "a regular search has examined the thread", func() bool { return isSettled(thread) })
}

// A thread can appear at any time after the last call of CheckThreads.
func TestALateThreadIsFreed(t *testing.T) {
	allowed, first, _ := twoBindings(t)
	if len(allowed) < 2 {
		t.Skip("needs two CPUs")
	}
	first.Follow(ThreadID())
	for range 2 { // the search must repeat
		thread := inheritingThread(t, first.cpu)
		awaitSearch(t, thread)
		if got := cpusOf(t, thread); !slices.Equal(got, allowed) {
			t.Errorf("the thread has CPUs %v, want %v", got, allowed)
		}
	}
	if own := cpusOf(t, 0); !slices.Equal(own, []int{first.cpu}) {
		t.Errorf("the bound thread has CPUs %v, want %d", own, first.cpu)
	}
}

// An operator can confine the threads of a running server with taskset.
func TestASearchKeepsAnAffinityThatWasSetLater(t *testing.T) {
	_, first, _ := twoBindings(t)
	first.Follow(ThreadID())
	thread := takeThread(t)
	awaitSearch(t, thread)
	if err := restrict(thread, first.cpu); err != nil {
		t.Fatal(err)
	}
	searchEarly()
	if got := cpusOf(t, thread); !slices.Equal(got, []int{first.cpu}) {
		t.Errorf("the thread has CPUs %v, want %d", got, first.cpu)
	}
}

func TestASearchForgetsAnEndedThread(t *testing.T) {
	_, first, _ := twoBindings(t)
	first.Follow(ThreadID())
	var thread int
	t.Run("the thread runs", func(t *testing.T) {
		thread = takeThread(t)
		awaitSearch(t, thread)
	})
	await(t, "the thread is forgotten", func() bool { return !isSettled(thread) })
}

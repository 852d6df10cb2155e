package cpus

import (
	"errors"
	"fmt"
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

// twoCPUs locks the test to its thread, and returns the allowed CPUs.
func twoCPUs(t *testing.T) []int {
	runtime.LockOSThread()
	t.Cleanup(runtime.UnlockOSThread)
	allowed := cpusOf(t, 0)
	if len(allowed) < 2 {
		t.Skip("needs two CPUs")
	}
	return allowed
}

func mustBind(t *testing.T, cpu int) *Binding {
	b, err := Bind(cpu)
	if err != nil {
		t.Fatal(err)
	}
	return b
}

func expectCPUs(t *testing.T, when string, thread int, want []int) {
	t.Helper()
	if got := cpusOf(t, thread); !slices.Equal(got, want) {
		t.Errorf("%s, the thread has CPUs %v, want %v", when, got, want)
	}
}

// taskset does what `taskset --all-tasks` does, but not in the middle of a search.
func taskset(cpus []int) {
	bound.Lock()
	defer bound.Unlock()
	set := unix.NewCPUSet(cpusMax)
	for _, cpu := range cpus {
		set.Set(cpu)
	}
	for _, thread := range threadIDs() {
		_ = unix.SchedSetaffinityDynamic(thread, set)
	}
}

// I1
func TestOtherThreadsAvoidPinnedCPUsWhileThereAreOthers(t *testing.T) {
	allowed, other := twoCPUs(t), takeThread(t)
	var bindings []*Binding
	for i, cpu := range allowed {
		bindings = append(bindings, mustBind(t, cpu))
		bindings[0].Follow(ThreadID())
		want := allowed[i+1:]
		if len(want) == 0 {
			want = allowed
		}
		expectCPUs(t, "after Bind", other, want)
		search()
		expectCPUs(t, "after a search", other, want)
		expectCPUs(t, "with the Binding", 0, allowed[:1])
	}
	for i, b := range bindings {
		b.Release()
		expectCPUs(t, "after Release", other, allowed[:i+1])
	}
}

// I1: a thread can appear at any time after the last call of CheckThreads.
func TestALateThreadIsFreed(t *testing.T) {
	allowed := twoCPUs(t)
	b := mustBind(t, allowed[0])
	defer b.Release()
	b.Follow(ThreadID())
	for range 2 { // the search must repeat
		thread := takeThread(t)
		if err := restrict(thread, b.cpu); err != nil {
			t.Fatal(err)
		}
		await(t, "the thread has the other CPUs", func() bool { return slices.Equal(cpusOf(t, thread), allowed[1:]) })
	}
	expectCPUs(t, "with the Binding", 0, allowed[:1])
}

// An operator can change the CPUs of a running server, with taskset or with its cpuset.
func TestASearchFollowsTheCPUsOfTheProcess(t *testing.T) {
	allowed, other := twoCPUs(t), takeThread(t)
	b := mustBind(t, allowed[0])
	defer b.Release()
	b.Follow(ThreadID())
	for _, c := range [][2][]int{{allowed[:1], allowed[:1]}, {allowed[1:2], allowed[1:2]}, {allowed, allowed[1:]}} {
		taskset(c[0])
		search()
		expectCPUs(t, fmt.Sprint("after taskset ", c[0]), other, c[1])
		expectCPUs(t, "with the Binding", 0, allowed[:1])
	}
}

// I2
func TestPinMovesOtherThreadsOnlyAfterIsolate(t *testing.T) {
	allowed, other := twoCPUs(t), takeThread(t)
	takeMainThread := func(pinned chan<- error) bool { // Go never ends that thread
		runtime.LockOSThread()
		if ThreadID() != unix.Getpid() {
			return false
		}
		pinned <- unix.EAGAIN
		<-t.Context().Done()
		runtime.UnlockOSThread()
		return true
	}
	whilePinned := func(want []int) {
		pinned, done := make(chan error), make(chan struct{})
		defer close(done)
		var err error = unix.EAGAIN
		for ; errors.Is(err, unix.EAGAIN); err = <-pinned {
			go func() {
				if !takeMainThread(pinned) {
					pinned <- Pin(allowed[0])
					<-done
				}
			}()
		}
		if err != nil {
			t.Fatal(err)
		}
		expectCPUs(t, fmt.Sprint("with isolation ", isolating.Load()), other, want)
	}
	whilePinned(allowed)
	Isolate()
	defer isolating.Store(false)
	whilePinned(allowed[1:])
	await(t, "the CPU of the ended thread is free", func() bool {
		bound.Lock()
		defer bound.Unlock()
		return len(bound.pinned) == 0
	})
	expectCPUs(t, "at the end", other, allowed)
}

package cpus

import (
	"runtime"
	"slices"
	"testing"
	"time"
)

// twoBindings locks the test to its thread, and returns the allowed CPUs with Bindings for the first and the last of them.
func twoBindings(t *testing.T) (allowed []int, first, last *Binding) {
	runtime.LockOSThread()
	t.Cleanup(runtime.UnlockOSThread)
	allowed, err := Allowed()
	if err != nil {
		t.Fatal(err)
	}
	bind := func(cpu int) *Binding {
		b, err := Bind(cpu)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(b.Release)
		return b
	}
	return allowed, bind(allowed[0]), bind(allowed[len(allowed)-1])
}

// Go's scheduler can run another pinned job on a thread while the first one waits for a lock.
func TestABindingTakesItsThreadBack(t *testing.T) {
	_, first, last := twoBindings(t)
	for _, leaves := range []bool{false, true} {
		first.Follow(ThreadID())
		last.Follow(ThreadID())
		if leaves {
			last.Release()
		}
		first.Follow(ThreadID())
		if own, _ := Allowed(); !slices.Equal(own, []int{first.cpu}) {
			t.Errorf("the other job has left: %v; the thread has CPUs %v, want %d", leaves, own, first.cpu)
		}
	}
}

// Any goroutine can run on a bound thread for a moment, such as the one that checks the options of a reload.
func TestCheckIgnoresABinding(t *testing.T) {
	allowed, first, last := twoBindings(t)
	first.Follow(ThreadID())
	for _, cpu := range allowed {
		if err := Check(cpu); err != nil {
			t.Error(err)
		}
	}
	if Check(last.cpu+1) == nil {
		t.Error("a CPU beyond the allowed ones is accepted")
	}
}

// A thread can appear at any time after the runtime has counted it. An existing thread takes its place here.
func TestALateThreadIsFreed(t *testing.T) {
	allowed, first, _ := twoBindings(t)
	first.Follow(ThreadID())
	done := make(chan struct{})
	go func() {
		defer close(done)
		runtime.LockOSThread() // the thread ends with the goroutine
		for round := range 3 { // the search that Follow has started can free the thread only once
			if err := restrict(0, first.cpu); err != nil {
				t.Error(err)
				return
			}
			if !getsCPUs(allowed) {
				t.Errorf("round %d: the thread stays pinned", round)
				return
			}
		}
	}()
	<-done
	if own, _ := Allowed(); !slices.Equal(own, []int{first.cpu}) {
		t.Errorf("the bound thread has CPUs %v, want %d", own, first.cpu)
	}
}

// getsCPUs reports whether the calling thread has the given affinity within 30 seconds.
func getsCPUs(want []int) bool {
	poll := time.NewTicker(10 * time.Millisecond)
	defer poll.Stop()
	for end := time.Now().Add(30 * time.Second); time.Now().Before(end); <-poll.C {
		if own, _ := Allowed(); slices.Equal(own, want) {
			return true
		}
	}
	return false
}

// A gnet loop uses Pin, and may share its CPU with a shard that has a Binding.
func TestTheSearchLeavesAThreadOfPinAlone(t *testing.T) {
	_, first, _ := twoBindings(t)
	first.Follow(ThreadID())
	pinned := make(chan []int)
	go func() {
		if err := Pin(first.cpu); err != nil {
			t.Error(err)
		}
		freeInherited()
		own, _ := Allowed()
		pinned <- own
	}()
	if own := <-pinned; !slices.Equal(own, []int{first.cpu}) {
		t.Errorf("the thread has CPUs %v, want %d", own, first.cpu)
	}
}

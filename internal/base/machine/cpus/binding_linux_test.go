package cpus

import (
	"runtime"
	"slices"
	"testing"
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
			last.move(0)
		}
		first.Follow(ThreadID())
		if own, _ := Allowed(); !slices.Equal(own, []int{first.cpu}) {
			t.Errorf("the other job has left: %v; the thread has CPUs %v, want %d", leaves, own, first.cpu)
		}
	}
}

// The CPUs of isolcpus are outside the inherited affinity. The options of a reload may be checked on a bound thread.
func TestCheckIgnoresTheAffinity(t *testing.T) {
	allowed, first, _ := twoBindings(t)
	first.Follow(ThreadID())
	for _, cpu := range allowed {
		if err := Check(cpu); err != nil {
			t.Error(err)
		}
	}
	if own, _ := Allowed(); !slices.Equal(own, []int{first.cpu}) {
		t.Errorf("the check has changed the thread's CPUs to %v", own)
	}
	if Check(cpusMax-1) == nil {
		t.Error("a CPU that does not exist is accepted")
	}
}

func TestTheSearchPinsAThreadAgain(t *testing.T) {
	_, first, last := twoBindings(t)
	first.Follow(ThreadID())
	if err := restrict(0, last.cpu); err != nil {
		t.Fatal(err)
	}
	search()
	if own, _ := Allowed(); !slices.Equal(own, []int{first.cpu}) {
		t.Errorf("the thread has CPUs %v, want %d", own, first.cpu)
	}
}

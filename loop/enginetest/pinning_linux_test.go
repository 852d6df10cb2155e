package enginetest

import (
	"runtime"
	"testing"

	"golang.org/x/sys/unix"

	"peregrine/loop"
)

// TestPinning: a pinned loop runs on its CPU alone; a CPU that is not there is
// refused.
func TestPinning(t *testing.T) { each(t, testPinning) }

func testPinning(t *testing.T) {
	// An unlocked goroutine could continue on the pinned thread of a parked loop.
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	for _, cpu := range []int{-1, 1023, 5000} {
		if err := loop.CheckCPU(cpu); err == nil {
			t.Errorf("CPU %d is accepted", cpu)
		}
	}
	var usable unix.CPUSet
	if err := unix.SchedGetaffinity(0, &usable); err != nil {
		t.Skipf("this system does not tell the CPU affinity: %v", err)
	}
	if g, err := loop.NewGroup(loop.Config{Loops: 2, PinCPUs: []int{0}, NewEngine: newEngine}); err == nil {
		g.Stop()
		t.Error("one CPU for two loops is accepted")
	}
	var cpus []int
	for cpu := 0; len(cpus) < 2 && cpu < 1024; cpu++ {
		if usable.IsSet(cpu) {
			cpus = append(cpus, cpu)
		}
	}
	for _, cpu := range cpus {
		if err := loop.CheckCPU(cpu); err != nil {
			t.Error(err)
		}
	}
	g, err := loop.NewGroup(loop.Config{Loops: len(cpus), PinCPUs: cpus, NewEngine: newEngine})
	if err != nil {
		t.Skipf("CPU affinity cannot be set here: %v", err)
	}
	defer g.Stop()
	for i, l := range g.Loops() {
		for range 20 {
			got := make(chan unix.CPUSet)
			l.Post(func() {
				runtime.Gosched()
				var set unix.CPUSet
				_ = unix.SchedGetaffinity(0, &set)
				got <- set
			})
			if set := <-got; set.Count() != 1 || !set.IsSet(cpus[i]) {
				t.Fatalf("loop %d may run on %d CPUs, on CPU %d: %v", i, set.Count(), cpus[i], set.IsSet(cpus[i]))
			}
		}
		if st := g.Stats()[i]; st.CPU != cpus[i] {
			t.Errorf("loop %d reports CPU %d", i, st.CPU)
		}
	}
	var now unix.CPUSet
	if err := unix.SchedGetaffinity(0, &now); err != nil || now.Count() < usable.Count() {
		t.Errorf("this thread may run on %d CPUs now, %d before", now.Count(), usable.Count())
	}
}

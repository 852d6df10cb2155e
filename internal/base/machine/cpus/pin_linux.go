package cpus

import (
	"fmt"
	"runtime"

	"golang.org/x/sys/unix"
)

// Allowed returns the CPUs on which the calling thread may run, in ascending order.
func Allowed() ([]int, error) {
	set, err := affinityOf(0)
	return listOf(set), err
}

// affinityOf returns the affinity of a thread, or with 0 that of the calling thread.
func affinityOf(thread int) (unix.CPUSetDynamic, error) {
	set := unix.NewCPUSet(cpusMax)
	if err := unix.SchedGetaffinityDynamic(thread, set); err != nil {
		return nil, fmt.Errorf("reading the CPU affinity: %w", err)
	}
	return set, nil
}

// Check returns an error if the kernel does not let this process run on cpu. The inherited affinity is no limit, because it
// lacks the CPUs of isolcpus.
func Check(cpu int) error {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	bound.Lock() // the calling thread may have a Binding
	defer bound.Unlock()
	before, err := affinityOf(0)
	if err != nil {
		return err
	}
	if cpu < 0 || restrict(0, cpu) != nil {
		return fmt.Errorf("CPU %d is not there, or this process may not use it", cpu)
	}
	return unix.SchedSetaffinityDynamic(0, before)
}

func listOf(set unix.CPUSetDynamic) (list []int) {
	for cpu := range cpusMax {
		if set.IsSet(cpu) {
			list = append(list, cpu)
		}
	}
	return list
}

// Pin binds the calling goroutine to its thread, and the thread to cpu. The thread ends with the goroutine, so no other
// goroutine inherits its affinity. Other threads keep their CPUs, unless Isolate has been called.
func Pin(cpu int) error {
	if isolating.Load() {
		b, err := Bind(cpu)
		if err != nil {
			return err
		}
		runtime.LockOSThread()
		b.locked = true
		b.move(ThreadID())
		return nil
	}
	runtime.LockOSThread()
	if err := restrict(0, cpu); err != nil {
		runtime.UnlockOSThread()
		return fmt.Errorf("pinning to CPU %d: %w", cpu, err)
	}
	return nil
}

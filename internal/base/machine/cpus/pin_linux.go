package cpus

import (
	"fmt"
	"runtime"

	"golang.org/x/sys/unix"
)

// Allowed returns the CPUs on which the calling thread may run, in ascending order.
func Allowed() ([]int, error) {
	var set unix.CPUSet
	if err := unix.SchedGetaffinity(0, &set); err != nil {
		return nil, fmt.Errorf("reading the CPU affinity: %w", err)
	}
	return listOf(&set), nil
}

func listOf(set *unix.CPUSet) (list []int) {
	for cpu := range cpusMax {
		if set.IsSet(cpu) {
			list = append(list, cpu)
		}
	}
	return list
}

// Pin binds the calling goroutine to its thread, and the thread to cpu. The thread ends with the goroutine, so no other
// goroutine inherits its affinity.
func Pin(cpu int) error {
	runtime.LockOSThread()
	if err := restrict(0, cpu); err != nil {
		runtime.UnlockOSThread()
		return fmt.Errorf("pinning to CPU %d: %w", cpu, err)
	}
	return nil
}

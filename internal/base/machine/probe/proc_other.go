//go:build !linux

package probe

import (
	"errors"
	"time"
)

var errNoProc = errors.New("CPU and memory of another process are read from /proc, which this system lacks")

func ReadCPU(int) (CPU, error) { return CPU{}, errNoProc }

func ExactCPU(int) (time.Duration, error) { return 0, errNoProc }

func ReadMemory(int) (now, peak int64, err error) { return 0, 0, errNoProc }

func ReadMachine() (Times, error) { return Times{}, errNoProc }

func ResetPeak(int) error { return errNoProc }

func ReadWritten(int) (int64, error) { return 0, errNoProc }

func DeletedSpace(int, string) int64 { return 0 }

func ReadPrivateMemory(int) int64 { return 0 }

func ReadSwitches(int) int64 { return 0 }

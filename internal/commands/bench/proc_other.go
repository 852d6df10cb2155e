//go:build !linux

package bench

import (
	"errors"
	"time"
)

var errNoProc = errors.New("CPU and memory of another process are read from /proc, which this system lacks")

func readCPU(int) (CPU, error) { return CPU{}, errNoProc }

func exactCPU(int) (time.Duration, error) { return 0, errNoProc }

func readMemory(int) (now, peak int64, err error) { return 0, 0, errNoProc }

func readMachine() (machine, error) { return machine{}, errNoProc }

func resetPeak(int) error { return errNoProc }

func readWritten(int) (int64, error) { return 0, errNoProc }

func deletedSpace(int, string) int64 { return 0 }

func readPrivateMemory(int) int64 { return 0 }

func readSwitches(int) int64 { return 0 }

//go:build !linux

package bench

import (
	"errors"
	"os/exec"
)

func dieWithParent(*exec.Cmd) {}

var errPin = errors.New("this system cannot pin a process to CPUs")

func onCPUs(cpus []int, start func() error) error {
	if len(cpus) > 0 {
		return errPin
	}
	return start()
}

func pinSelf([]int) error { return errPin }

func allowedCPUs() ([]int, error) { return nil, errPin }

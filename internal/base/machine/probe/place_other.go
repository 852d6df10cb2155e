//go:build !linux

package probe

import (
	"errors"
	"os/exec"
)

func DieWithParent(*exec.Cmd) {}

var errPin = errors.New("this system cannot pin a process to CPUs")

func OnCPUs(cpus []int, start func() error) error {
	if len(cpus) > 0 {
		return errPin
	}
	return start()
}

func PinSelf([]int) error { return errPin }

func AllowedCPUs() ([]int, error) { return nil, errPin }

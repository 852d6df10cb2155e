package bench

import (
	"peregrine/internal/base/machine"
	"peregrine/internal/base/machine/probe"
)

// selfCPU returns the CPU time of this process.
func selfCPU() probe.CPU {
	user, sys := machine.CPUTimes()
	return probe.CPU{User: user, Sys: sys}
}

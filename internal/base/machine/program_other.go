//go:build !linux

package machine

// PrepareProgramPages has an effect only on Linux.
func PrepareProgramPages() {}

// ReturnProgramPages has an effect only on Linux.
func ReturnProgramPages() {}

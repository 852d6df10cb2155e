//go:build !linux

package machine

// ReturnProgramPages has an effect only on Linux.
func ReturnProgramPages() {}

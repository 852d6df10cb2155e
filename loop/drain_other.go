//go:build !linux

package loop

// Other systems discard the input of a socket that is shut down, so no connection drains.
const keepsInput = false

func shutDown(int)        {}
func socketInput(int) int { return 0 }
func inputEnded(int) bool { return false }

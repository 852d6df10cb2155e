//go:build !linux

package loop

import "time"

// transmits returns false, because only Linux tells what a socket has sent. Elsewhere a write shows the progress.
func transmits(int, time.Duration) bool { return false }

package machine

import (
	"fmt"
	"os"
)

// Resident returns the resident memory of this process in bytes, or 0.
func Resident() int64 {
	var total, resident int64 // pages
	statm, _ := os.ReadFile("/proc/self/statm")
	_, _ = fmt.Sscan(string(statm), &total, &resident)
	return resident * int64(os.Getpagesize())
}

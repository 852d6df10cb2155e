package probe

import (
	"os"
	"strings"
	"time"
)

// CPU is processor time, divided as the kernel divides it.
type CPU struct{ User, Sys time.Duration }

// Total returns the sum of both parts.
func (c CPU) Total() time.Duration { return c.User + c.Sys }

// Minus returns the time that was used since d.
func (c CPU) Minus(d CPU) CPU { return CPU{User: c.User - d.User, Sys: c.Sys - d.Sys} }

// Times are the CPU times of all processors since the machine has started.
type Times struct {
	All    time.Duration
	Busy   time.Duration // without idle time; it includes the kernel's own work and stolen time
	Stolen time.Duration // the host ran something else although the processor had work
}

// StolenSince returns the part of the time since before that the host has taken, in percent.
func (m Times) StolenSince(before Times) float64 {
	if m.All <= before.All {
		return 0
	}
	return 100 * float64(m.Stolen-before.Stolen) / float64(m.All-before.All)
}

// Field returns the value of the first line "key: value" in a file, or "".
func Field(path, key string) string {
	b, err := os.ReadFile(path)
	if err != nil {
		return ""
	}
	for line := range strings.Lines(string(b)) {
		if k, v, ok := strings.Cut(line, ":"); ok && strings.TrimSpace(k) == key {
			return strings.TrimSpace(v)
		}
	}
	return ""
}

package invariant

import (
	"errors"
	"fmt"
)

// ErrFailed means that a value in memory is wrong. The stored data is presumed valid, so it must not be replaced.
var ErrFailed = errors.New("assertion failed")

// Failf returns the ErrFailed with which the caller must stop its replica or stream. With Enabled, it panics with that error.
func Failf(format string, args ...any) error {
	err := fmt.Errorf("%w: %s", ErrFailed, fmt.Sprintf(format, args...))
	if Enabled {
		panic(err)
	}
	return err
}

//go:build !linux

package cpus

import (
	"errors"
	"runtime"
)

var errNoPinning = errors.New("pinning to CPUs is not supported on " + runtime.GOOS)

// Allowed reports that this system cannot pin.
func Allowed() ([]int, error) { return nil, errNoPinning }

// Check reports that this system cannot pin.
func Check(int) error { return errNoPinning }

// Pin reports that this system cannot pin.
func Pin(int) error { return errNoPinning }

// Isolate does nothing on this system.
func Isolate() {}

// A Binding exists only on Linux, so nothing calls its methods here.
type Binding struct{}

// Bind reports that this system cannot pin.
func Bind(int) (*Binding, error) { return nil, errNoPinning }

func (*Binding) Follow(int)    {}
func (*Binding) Release()      {}
func (*Binding) CheckThreads() {}

// ThreadID is not known on this system.
func ThreadID() int { return 0 }

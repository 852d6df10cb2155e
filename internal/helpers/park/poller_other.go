//go:build !linux

package park

import (
	"errors"
	"time"
)

const possible = false

// A Signal exists only on Linux.
type Signal struct{}

// NewSignal returns errors.ErrUnsupported.
func NewSignal() (*Signal, error) { return nil, errors.ErrUnsupported }

// Wait returns false.
func (*Signal) Wait(func() bool) bool { return false }

// Raise does nothing.
func (*Signal) Raise() {}

// Close does nothing.
func (*Signal) Close() {}

type alarm struct{}

func newAlarm(func()) (*alarm, error) { return nil, errors.ErrUnsupported }

func (*alarm) set(time.Duration) {}

func (*alarm) close() {}

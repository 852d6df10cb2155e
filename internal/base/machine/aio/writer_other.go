//go:build !linux

package aio

import (
	"errors"

	"peregrine/internal/base/park"
)

// A Writer exists only on Linux.
type Writer struct{}

// New returns an error.
func New(uintptr, *park.Bell) (*Writer, error) { return nil, errors.New("the system is not Linux") }

// WriteSync writes nothing.
func (*Writer) WriteSync(uintptr, []byte, int64) (done bool, err error) { return false, nil }

// Close does nothing.
func (*Writer) Close() {}

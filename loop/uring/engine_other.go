//go:build !linux

package uring

import (
	"errors"

	"peregrine/loop"
)

// New returns an error, because only Linux has io_uring.
func New() (loop.Engine, error) { return nil, errors.New("the engine io_uring exists only on Linux") }

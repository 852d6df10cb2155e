//go:build !linux

package epoll

import (
	"errors"

	"peregrine/loop"
)

// New returns an error, because only Linux has epoll.
func New() (loop.Engine, error) { return nil, errors.New("the engine epoll exists only on Linux") }

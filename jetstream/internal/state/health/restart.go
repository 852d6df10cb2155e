package health

import (
	"errors"
	"io/fs"

	"peregrine/internal/base/machine"
)

// Halt records that a part on which all streams depend has stopped until the next start. The first reason stays.
func (r *Registry) Halt(reason error) { r.halted.CompareAndSwap(nil, &reason) }

// Halted returns the reason of Halt or Fail, or nil.
func (r *Registry) Halted() error {
	if reason := r.halted.Load(); reason != nil {
		return *reason
	}
	return nil
}

// concernsAll reports whether the error that has stopped one stream or consumer is about the whole directory.
func concernsAll(err error) bool {
	return errors.Is(err, fs.ErrPermission) || machine.IsReadOnly(err)
}

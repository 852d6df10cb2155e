package vfs

import (
	"runtime"
	"runtime/debug"
)

// guard runs access, which reads or writes mapped memory. If the file has been cut and a
// page is missing, guard returns ErrFault; without guard that would end the
// process. Other panics pass through. Only the calling goroutine is protected.
func guard(access func()) (err error) {
	before := debug.SetPanicOnFault(true)
	defer func() {
		debug.SetPanicOnFault(before)
		switch r := recover().(type) {
		case nil:
		case interface {
			runtime.Error
			Addr() uintptr
		}:
			err = ErrFault
		default:
			panic(r)
		}
	}()
	access()
	return nil
}

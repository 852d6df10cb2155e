package vfs

import (
	"runtime"
	"runtime/debug"
)

// Guard runs read, which reads mapped memory. If the file has been cut and a
// page is missing, Guard returns ErrFault; without Guard that would end the
// process. Other panics pass through. Only the calling goroutine is protected.
func Guard(read func()) (err error) {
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
	read()
	return nil
}

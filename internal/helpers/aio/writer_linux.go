package aio

import (
	"errors"
	"os"
	"runtime"
	"syscall"
	"unsafe"

	"golang.org/x/sys/unix"

	"peregrine/internal/helpers/park"
)

// A Writer has one write under way at most. One goroutine owns it.
type Writer struct {
	context uintptr
	bell    *park.Bell
	signal  int // eventfd; it is edge-triggered and never read
	request request
	list    [1]*request
	event   event
}

// request is struct iocb on a little-endian machine.
type request struct {
	_                    uint64 // data
	_, writeFlags        uint32
	op, _                uint16
	fd                   uint32
	buf, size, offset, _ uint64
	flags, eventFD       uint32
}

// event is struct io_event.
type event struct {
	_, _      uint64 // data and request
	result, _ int64
}

const (
	opWrite     = 1 // IOCB_CMD_PWRITE
	withEventFD = 1 // IOCB_FLAG_RESFD
)

// New returns a Writer for files on the file system of the descriptor fd. The error says why there is none.
// The caller owns bell, and is a part of package park. A write may consume other rings of the bell.
func New(fd uintptr, bell *park.Bell) (*Writer, error) {
	var st unix.Statfs_t
	if err := unix.Fstatfs(int(fd), &st); err != nil {
		return nil, os.NewSyscallError("fstatfs", err)
	}
	if st.Type != unix.EXT4_SUPER_MAGIC && st.Type != unix.XFS_SUPER_MAGIC {
		return nil, errors.New("the file system is neither ext4 nor XFS")
	}
	w := &Writer{bell: bell}
	if _, _, errno := unix.Syscall(unix.SYS_IO_SETUP, 1, uintptr(unsafe.Pointer(&w.context)), 0); errno != 0 {
		return nil, os.NewSyscallError("io_setup", errno)
	}
	var err error
	if w.signal, err = unix.Eventfd(0, unix.EFD_NONBLOCK|unix.EFD_CLOEXEC); err != nil {
		w.destroy()
		return nil, os.NewSyscallError("eventfd", err)
	}
	if err = bell.Watch(w.signal, park.Edge); err != nil {
		w.destroy()
		_ = unix.Close(w.signal)
		return nil, err
	}
	w.list[0] = &w.request
	return w, nil
}

// WriteSync writes p at off, and returns when it is on disk. fd must be open for direct I/O, and p must not be empty.
// If done is false, no sync has failed, and the caller has to write p in another way.
func (w *Writer) WriteSync(fd uintptr, p []byte, off int64) (done bool, err error) {
	defer runtime.KeepAlive(p)
	w.request = request{
		op: opWrite, writeFlags: unix.RWF_DSYNC, fd: uint32(fd), flags: withEventFD, eventFD: uint32(w.signal),
		buf: uint64(uintptr(unsafe.Pointer(&p[0]))), size: uint64(len(p)), offset: uint64(off),
	}
	if _, _, errno := unix.Syscall(unix.SYS_IO_SUBMIT, w.context, 1, uintptr(unsafe.Pointer(&w.list))); errno != 0 {
		return false, nil
	}
	if errno := w.await(); errno != 0 {
		return true, os.NewSyscallError("io_getevents", errno)
	}
	if w.event.result < 0 {
		return true, os.NewSyscallError("synced write", syscall.Errno(-w.event.result))
	}
	return w.event.result == int64(len(p)), nil
}

// await returns when the write has ended.
func (w *Writer) await() syscall.Errno {
	var now unix.Timespec
	w.bell.Wait()
	for {
		n, _, errno := unix.RawSyscall6(unix.SYS_IO_GETEVENTS, w.context, 0, 1, uintptr(unsafe.Pointer(&w.event)), uintptr(unsafe.Pointer(&now)), 0)
		switch {
		case errno == unix.EINTR:
		case errno != 0 || n == 1:
			return errno
		default:
			w.bell.Wait()
		}
	}
}

// Close frees the Writer.
func (w *Writer) Close() {
	w.destroy()
	w.bell.Unwatch()
	_ = unix.Close(w.signal)
}

func (w *Writer) destroy() { _, _, _ = unix.Syscall(unix.SYS_IO_DESTROY, w.context, 0, 0) }

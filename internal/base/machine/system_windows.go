package machine

import (
	"io/fs"
	"os"
	"syscall"
	"time"
	"unsafe"

	"golang.org/x/sys/windows"
)

// The errors of Unix stay in these lists, because simulated disks return them.
var (
	fullErrors = []syscall.Errno{
		syscall.ENOSPC, syscall.EDQUOT, windows.ERROR_DISK_FULL, windows.ERROR_HANDLE_DISK_FULL, windows.ERROR_DISK_QUOTA_EXCEEDED,
	}
	ioErrors = []syscall.Errno{
		syscall.EIO, windows.ERROR_CRC, windows.ERROR_IO_DEVICE, windows.ERROR_READ_FAULT, windows.ERROR_WRITE_FAULT,
		windows.ERROR_DEVICE_HARDWARE_ERROR, windows.ERROR_FILE_CORRUPT, windows.ERROR_DATA_CHECKSUM_ERROR,
	}
	readOnlyErrors = []syscall.Errno{syscall.EROFS, windows.ERROR_WRITE_PROTECT}
)

// These are the errors of a connection that the peer has ended.
const ErrReset, ErrBrokenPipe = windows.WSAECONNRESET, windows.WSAECONNABORTED

// PlainFile has no flags, because a folder of Windows cannot contain a pipe.
const PlainFile = 0

// NoCertStore is the reason for which the key cert_store is refused.
const NoCertStore = "cert_store is not supported by Peregrine: export the certificate, and use cert_file and key_file"

// CPUTimes returns the processor time that this process has used outside and inside the kernel.
func CPUTimes() (user, system time.Duration) {
	var created, ended, kernel, outside windows.Filetime
	_ = windows.GetProcessTimes(windows.CurrentProcess(), &created, &ended, &kernel, &outside) // fails only for a bad handle
	duration := func(t windows.Filetime) time.Duration {
		return time.Duration(int64(t.HighDateTime)<<32|int64(t.LowDateTime)) * 100
	}
	return duration(outside), duration(kernel)
}

var globalMemoryStatusEx = windows.NewLazySystemDLL("kernel32.dll").NewProc("GlobalMemoryStatusEx")

// installedMemory returns the memory of the machine in bytes, or 0.
func installedMemory() int64 {
	var status struct { // MEMORYSTATUSEX
		length, _ uint32
		physical  uint64
		_         [6]uint64
	}
	status.length = uint32(unsafe.Sizeof(status))
	_, _, _ = globalMemoryStatusEx.Call(uintptr(unsafe.Pointer(&status))) // a failure leaves 0
	return int64(status.physical)
}

// OpenFile is like os.OpenFile, but the file can be renamed and removed while it is open. It ignores O_TRUNC and O_SYNC.
// A new file inherits the permissions of its folder.
func OpenFile(name string, flag int, _ fs.FileMode) (*os.File, error) {
	access := uint32(windows.GENERIC_READ)
	switch {
	case flag&os.O_APPEND != 0:
		access = windows.FILE_APPEND_DATA | windows.FILE_READ_ATTRIBUTES | windows.SYNCHRONIZE
	case flag&(os.O_WRONLY|os.O_RDWR) != 0:
		access |= windows.GENERIC_WRITE
	}
	disposition := uint32(windows.OPEN_EXISTING)
	switch flag & (os.O_CREATE | os.O_EXCL) {
	case os.O_CREATE:
		disposition = windows.OPEN_ALWAYS
	case os.O_CREATE | os.O_EXCL:
		disposition = windows.CREATE_NEW
	}
	return createFile(name, access, disposition, windows.FILE_ATTRIBUTE_NORMAL)
}

// OpenDir opens the directory of root for File.Sync.
func OpenDir(root *os.Root) (*os.File, error) { return OpenDirPath(root.Name()) }

// OpenDirPath opens a directory for File.Sync. FlushFileBuffers needs the right to write.
func OpenDirPath(name string) (*os.File, error) {
	return createFile(name, windows.GENERIC_WRITE, windows.OPEN_EXISTING, windows.FILE_FLAG_BACKUP_SEMANTICS)
}

func createFile(name string, access, disposition, flags uint32) (*os.File, error) {
	const share = windows.FILE_SHARE_READ | windows.FILE_SHARE_WRITE | windows.FILE_SHARE_DELETE
	var handle windows.Handle
	wide, err := windows.UTF16PtrFromString(name)
	if err == nil {
		handle, err = windows.CreateFile(wide, access, share, nil, disposition, flags, 0)
	}
	if err != nil {
		return nil, &fs.PathError{Op: "open", Path: name, Err: err}
	}
	return os.NewFile(uintptr(handle), name), nil
}

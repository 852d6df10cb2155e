package vfs

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
)

// BlockSize is the unit of direct I/O. On files opened with Direct, offsets,
// lengths and buffer addresses must be multiples of it. Only the length of a write may have a
// smaller unit, see Sector.
const BlockSize = 4096

// Flag holds the options of FS.Open. The zero value opens an existing file for
// reading.
type Flag uint8

// Flags of FS.Open.
const (
	// Write allows writing in addition to reading.
	Write Flag = 1 << iota
	// Create creates the file if it does not exist; it implies Write.
	Create
	// Exclusive, with Create, fails with fs.ErrExist if the file exists.
	Exclusive
	// Direct asks for I/O that bypasses the page cache. Reads and writes must
	// be aligned (BlockSize) even if the file system refuses direct I/O; see
	// File.Direct.
	Direct
)

// Callers test for these errors with errors.Is. Other errors are those of io/fs
// (ErrNotExist, ErrExist, ErrClosed) and of the system (syscall.ENOSPC,
// syscall.EIO).
var (
	// ErrUnaligned means that a transfer on a Direct file is not aligned, which
	// is a bug of the caller.
	ErrUnaligned = errors.New("vfs: unaligned direct transfer")
	// ErrCrashed is the result of every call after a simulated crash.
	ErrCrashed = errors.New("vfs: crashed")
	// ErrFault means that a page of a mapping is beyond the end of the file, or cannot be brought into memory.
	ErrFault = errors.New("vfs: mapped page is not available")
	// ErrLocked means that another process or another FS holds the lock.
	ErrLocked = errors.New("vfs: locked by another process")
	// ErrReadOnly means that a call would change a disk that was opened
	// read-only.
	ErrReadOnly = errors.New("vfs: opened read-only")
	// ErrPath means that a name is empty, absolute or outside the root.
	ErrPath = errors.New("vfs: invalid path")
)

// An FS is one directory tree. Names are relative to its root, with slashes
// between their elements. Any goroutine may call the methods.
//
// Only synced changes survive a power cut. Sync, SyncData and WriteSync make a
// file's bytes and length durable. SyncDir makes names durable, that is the
// creation, removal and renaming of files in that directory.
type FS interface {
	// Open opens or creates a regular file.
	Open(name string, flag Flag) (File, error)
	// Remove removes a file or an empty directory.
	Remove(name string) error
	// Rename renames atomically. It replaces an existing target file. If source
	// and target are in different directories, the caller must sync both.
	Rename(from, to string) error
	// MkdirAll creates a directory and its parents. Their names become durable
	// with SyncDir of the directories above them.
	MkdirAll(dir string) error
	// List returns the entries of a directory, sorted by name.
	List(dir string) ([]Entry, error)
	// Stat describes a file or directory.
	Stat(name string) (Entry, error)
	// SyncDir makes the names in a directory durable.
	SyncDir(dir string) error
	// Lock takes an exclusive advisory lock on the named file, and creates the
	// file if necessary. Close on the result releases the lock. Errors:
	// ErrLocked.
	Lock(name string) (io.Closer, error)
	// Space returns the size of the disk and its free space, in bytes.
	Space() (Space, error)
	// Root returns the path of the root directory, or "" for a file system that is not a directory of the operating system.
	Root() string
	// Stamp returns the stamp of a directory. It is zero without a Root.
	Stamp(dir string) Stamp
}

// A File is an open regular file. ReadAt, WriteAt and the syncs may run
// concurrently. ReadAt and WriteAt follow io.ReaderAt and io.WriterAt: if they
// transfer less, they return an error. Buffers are borrowed until the call
// returns.
type File interface {
	io.ReaderAt
	io.WriterAt
	io.Closer

	// WriteSync writes p at off. When it returns, p is on disk, together with all
	// earlier writes to this file and the length that they need. It has the
	// effect of WriteAt and SyncData, with as few system calls as the platform
	// allows.
	WriteSync(p []byte, off int64) error
	// SyncData makes the file's bytes and length durable (fdatasync).
	SyncData() error
	// Sync makes bytes and all attributes durable (fsync).
	Sync() error
	// Allocate reserves space for [off, off+n) and extends the file to that
	// length; new bytes read as zero. If the file system cannot reserve space,
	// Allocate only extends the file.
	Allocate(off, n int64) error
	// Truncate sets the length; new bytes read as zero.
	Truncate(size int64) error
	// Size returns the length in bytes.
	Size() (int64, error)
	// Direct reports whether transfers bypass the page cache. It is false for
	// files opened without Direct, and if the file system refuses direct I/O.
	Direct() bool
	// Map maps the first size bytes read-only. The file must be at least that
	// long and must not change while it is mapped. A Disk returns errors.ErrUnsupported
	// on Windows, and with 32 bits when 256 MiB are mapped; the caller then uses ReadAt.
	Map(size int64) (Mapping, error)
	// Sector returns the unit for the length of a write to a file that was opened with Direct. It is the physical
	// sector of the device if that is known and smaller than a block, and BlockSize otherwise. Offsets stay multiples
	// of BlockSize, so writes to different blocks never share a sector of up to that size.
	Sector() int64
	// Allocated returns the disk space that the file occupies, in bytes. The error is errors.ErrUnsupported if the system does not tell.
	Allocated() (int64, error)
	// FirstHole returns the offset of the first byte that was never written, or the length of the file. It is only
	// a hint: a file system may count allocated space as written, and zeros as a hole. Errors: as for Allocated.
	FirstHole() (int64, error)
	// Name returns the name with which the file was opened.
	Name() string
}

// A Mapping is a read-only view of a file. It does not expose its memory: a goroutine that waits in a page fault cannot be
// preempted, so the next garbage collection would stop the whole process until the disk answers.
type Mapping interface {
	// Read fills p with the bytes at off. It waits for the disk only in a system call. Errors: ErrFault.
	Read(p []byte, off int64) error
	// Close unmaps the memory.
	Close() error
}

// An Entry describes a file or directory.
type Entry struct {
	Name string // only the last element
	Size int64  // bytes; 0 for directories
	Dir  bool
}

// Space is the size of a disk, in bytes.
type Space struct {
	Total int64
	Free  int64 // available to this process
	// Reserved is neither used nor available: the file system keeps it for root.
	Reserved int64
}

// CheckName returns ErrPath for names that could lead outside the root.
func CheckName(op, name string) error {
	if !fs.ValidPath(name) {
		return fmt.Errorf("vfs: %s %q: %w", op, name, ErrPath)
	}
	return nil
}

// PathError returns err as the result of the call op on a name.
func PathError(op, name string, err error) error {
	return fmt.Errorf("vfs: %w", &fs.PathError{Op: op, Path: name, Err: err})
}

// Writes reports whether the flag allows writing.
func (f Flag) Writes() bool { return f&(Write|Create) != 0 }

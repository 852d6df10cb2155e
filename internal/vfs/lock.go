package vfs

import (
	"errors"
	"fmt"
	"io"
	"os"
	"strconv"
	"strings"
	"unicode"
)

// A LockError is ErrLocked with a description of the holder.
type LockError struct {
	Name string
	// Shared means that only read-only disks hold the lock.
	Shared bool
	// Holder describes the process with the exclusive lock, such as "process 12 on host a".
	// It is empty if that process has not signed the file.
	Holder string
}

func (e *LockError) Error() string {
	switch {
	case e.Shared:
		return fmt.Sprintf("file %q is locked by a process that reads the directory", e.Name)
	case e.Holder == "":
		return fmt.Sprintf("file %q is locked by another process", e.Name)
	}
	return fmt.Sprintf("file %q is locked by %s", e.Name, e.Holder)
}

// Unwrap returns ErrLocked.
func (e *LockError) Unwrap() error { return ErrLocked }

// diskLock is a held lock. An exclusive lock has the holder's process number and host name in
// its file until Close.
type diskLock struct {
	file   *systemFile
	disk   *Disk
	signed bool
}

// Lock implements FS. A read-only disk takes a shared lock. If the lock is held, the error is
// a LockError.
func (d *Disk) Lock(name string) (io.Closer, error) {
	full, err := d.path("lock", name)
	if err != nil {
		return nil, err
	}
	mode := os.O_RDWR | os.O_CREATE
	if d.options.ReadOnly {
		mode = os.O_RDONLY
	}
	f, err := openFile(full, mode)
	if err != nil {
		return nil, wrap(err)
	}
	if err := lockFile(f, d.options.ReadOnly); err != nil {
		defer f.Close()
		if errors.Is(err, ErrLocked) {
			return nil, &LockError{Name: name, Shared: lockFile(f, true) == nil, Holder: holder(f)}
		}
		return nil, fmt.Errorf("vfs: lock %s: %w", name, err)
	}
	l := &diskLock{file: f, disk: d, signed: !d.options.ReadOnly}
	if l.signed {
		d.anchor()
		// The signature only serves an error message, so a full disk may refuse it.
		host, _ := os.Hostname()
		_ = f.Truncate(0)
		_, _ = f.WriteAt(fmt.Appendf(nil, "%d %s\n", os.Getpid(), host), 0)
	}
	return l, nil
}

// Close releases the lock.
func (l *diskLock) Close() error {
	if l.signed {
		l.signed = false
		l.disk.unanchor()
		_ = l.file.Truncate(0) // the next holder replaces a signature that stays
	}
	return l.file.Close()
}

// holder describes the process that has signed a lock file, or returns "".
func holder(f *systemFile) string {
	var b [300]byte
	n, _ := f.ReadAt(b[:], 0)
	line, whole := strings.CutSuffix(string(b[:n]), "\n")
	number, host, _ := strings.Cut(line, " ")
	pid, err := strconv.ParseUint(number, 10, 32)
	if !whole || err != nil || strings.ContainsFunc(host, func(r rune) bool { return !unicode.IsPrint(r) }) {
		return ""
	}
	return fmt.Sprintf("process %d on host %s", pid, host)
}

package vfs

import (
	"fmt"

	"golang.org/x/sys/unix"
)

// mappedShared is a Shared whose Put stores to a writable mapping.
type mappedShared struct {
	writtenShared
	fd    int
	bytes []byte
}

// mapShared returns nil if the system does not tell which pages of f are ready. A store could then wait in a page fault.
func mapShared(f *diskFile, size int64) Shared {
	if !mayCall(unix.SYS_CACHESTAT) {
		return nil
	}
	b, err := unix.Mmap(f.fd, 0, int(size), unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
	if err != nil {
		return nil
	}
	s := &mappedShared{writtenShared{file: f}, f.fd, b}
	_ = unix.Mlock(b) // keeps the pages in memory, if the limit for locked memory allows that
	// File systems in memory and stacked ones never report dirty pages.
	if s.Reset(0, 0, size) != nil || !dirty(f.fd, 0, 1) {
		_ = s.Close()
		return nil
	}
	return s
}

// Put implements Shared. A dirty page stays writable until the system writes it back.
func (s *mappedShared) Put(p []byte, off int64) bool {
	return dirty(s.fd, off, int64(len(p))) && guard(func() { copy(s.bytes[off:off+int64(len(p))], p) }) == nil
}

// Reset implements Shared. The kernel takes all page faults.
func (s *mappedShared) Reset(off, used, size int64) error {
	if err := s.writtenShared.Reset(off, used, size); err != nil {
		return err
	}
	if err := unix.Madvise(pagesOf(s.bytes, off, int(size)), unix.MADV_POPULATE_WRITE); err != nil {
		return fmt.Errorf("vfs: reset %s: %w: %w", s.file.Name(), ErrFault, err)
	}
	return nil
}

// Close implements Shared.
func (s *mappedShared) Close() error { return wrap(unmap(s.bytes)) }

//go:build unix

package vfs

import (
	"fmt"

	"golang.org/x/sys/unix"
)

// diskShared is a writable mapping of a file of a Disk.
type diskShared struct {
	file  *diskFile
	bytes []byte
	tells bool // the system tells which pages are dirty
}

func shareDisk(f *diskFile, size int64) (Shared, error) {
	b, err := unix.Mmap(f.fd, 0, int(size), unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
	if err != nil {
		return nil, fmt.Errorf("vfs: share %s: %w", f.name, err)
	}
	s := &diskShared{file: f, bytes: b}
	_ = unix.Mlock(b) // keeps the pages in memory, if the limit for locked memory allows that
	if err := s.Reset(0, 0, size); err != nil {
		_ = s.Close()
		return nil, err
	}
	// File systems in memory and stacked ones never report dirty pages.
	s.tells = mayAskDirty() && dirty(f.fd, 0, 1)
	return s, nil
}

// Put implements Shared. A dirty page stays writable until the system writes it back.
func (s *diskShared) Put(p []byte, off int64) bool {
	if s.tells && !dirty(s.file.fd, off, int64(len(p))) {
		return false
	}
	return Guard(func() { copy(s.bytes[off:off+int64(len(p))], p) }) == nil
}

// Reset implements Shared.
func (s *diskShared) Reset(off, used, size int64) error {
	b := s.bytes[off : off+size]
	err := Guard(func() {
		clear(b[:used])
		for i := 0; i < len(b); i += BlockSize {
			b[i] = 0
		}
	})
	if err != nil {
		return fmt.Errorf("vfs: reset %s: %w", s.file.name, err)
	}
	return nil
}

// Sync implements Shared.
func (s *diskShared) Sync() error {
	if err := unix.Msync(s.bytes, unix.MS_SYNC); err != nil {
		return fmt.Errorf("vfs: msync %s: %w", s.file.name, err)
	}
	return s.file.SyncData() // on macOS, msync does not empty the cache of the device
}

// Close implements Shared.
func (s *diskShared) Close() error { return wrap(unmap(s.bytes)) }

package vfs

import (
	"errors"
	"fmt"
	"os"
	"sync/atomic"

	"peregrine/internal/base/park"
)

// mappedBytes and mappings are the size and the number of the read-only mappings of the process.
var mappedBytes, mappings atomic.Int64

// mappingsMax leaves most of Linux's default limit of 65,530 mappings to the Go runtime, which cannot do without them.
const mappingsMax = 16 << 10

// mapCounted maps size bytes of the file, within the limits of the process.
func (f *diskFile) mapCounted(size int64) (b []byte, err error) {
	if bytes, n := mappedBytes.Add(size), mappings.Add(1); bytes > mappedMax || n > mappingsMax {
		err = fmt.Errorf("%d mappings of %d bytes: %w", n, bytes, errors.ErrUnsupported)
	} else {
		b, err = mapFile(f.fd, size)
	}
	if err != nil {
		mappedBytes.Add(-size)
		mappings.Add(-1)
		return nil, fmt.Errorf("vfs: map %s: %w", f.name, err)
	}
	return b, nil
}

// unmapCounted undoes mapCounted. b may be nil.
func unmapCounted(b []byte) error {
	if b == nil {
		return nil
	}
	mappedBytes.Add(-int64(len(b)))
	mappings.Add(-1)
	return wrap(unmap(b))
}

// Map implements File.
func (f *diskFile) Map(size int64) (Mapping, error) {
	if size == 0 {
		return BytesMapping{}, nil
	}
	have, err := f.Size()
	if err != nil {
		return nil, err
	}
	if size < 0 || size > have {
		return nil, fmt.Errorf("vfs: map %s: %d of %d bytes: %w", f.name, size, have, ErrFault)
	}
	b, err := f.mapCounted(size)
	if err != nil {
		return nil, err
	}
	return &diskMapping{b: b}, nil
}

// pagesOf returns the part of a mapping from the page with the byte at off up to off+n. It returns nil if the mapping lacks these bytes.
func pagesOf(mapping []byte, off int64, n int) []byte {
	if off < 0 || off+int64(n) > int64(len(mapping)) {
		return nil
	}
	return mapping[off&^int64(os.Getpagesize()-1) : off+int64(n)]
}

// diskMapping is memory mapped from a file.
type diskMapping struct{ b []byte }

func (m *diskMapping) Read(p []byte, off int64) error {
	pages := pagesOf(m.b, off, len(p))
	park.Share()
	if pages == nil || pageIn(pages) != nil {
		return ErrFault
	}
	return guard(func() { copy(p, m.b[off:]) })
}

func (m *diskMapping) Close() error {
	b := m.b
	m.b = nil
	return unmapCounted(b)
}

// BytesMapping is a Mapping of bytes on the heap.
type BytesMapping []byte

// Read implements Mapping.
func (m BytesMapping) Read(p []byte, off int64) error {
	if off < 0 || off+int64(len(p)) > int64(len(m)) {
		return ErrFault
	}
	copy(p, m[off:])
	return nil
}

// Close implements Mapping.
func (m BytesMapping) Close() error { return nil }

package wire

import (
	"math/bits"
	"sync"
)

// A Buffer holds bytes in pooled memory of less than twice the largest size that was asked for. The zero value is empty.
type Buffer struct {
	Bytes  []byte
	memory *[]byte
}

// pools has the memory of 1<<i bytes at index i.
var pools [31]sync.Pool

const bufferBytesMin = 256

// Grow makes room for n more bytes.
func (b *Buffer) Grow(n int) {
	if cap(b.Bytes)-len(b.Bytes) < n {
		b.replace(len(b.Bytes) + n)
	}
}

func (b *Buffer) replace(size int) {
	class := bits.Len(uint(max(size, bufferBytesMin) - 1))
	memory, _ := pools[class].Get().(*[]byte)
	if memory == nil {
		memory = new(make([]byte, 0, 1<<class))
	}
	content := append(*memory, b.Bytes...)
	b.Free()
	*b = Buffer{content, memory}
}

// Append appends a copy of bytes.
func (b *Buffer) Append(bytes []byte) {
	b.Grow(len(bytes))
	b.Bytes = append(b.Bytes, bytes...)
}

// Size returns the memory of the buffer.
func (b *Buffer) Size() int64 {
	if b.memory == nil {
		return 0
	}
	return int64(cap(*b.memory))
}

// Free empties the buffer, and returns its memory.
func (b *Buffer) Free() {
	if b.memory != nil {
		pools[bits.Len(uint(cap(*b.memory)-1))].Put(b.memory)
	}
	*b = Buffer{}
}

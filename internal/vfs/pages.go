package vfs

import "runtime"

const (
	hugePage = 2 << 20 // on most systems
	pagesMin = 128 << 10
)

// Pages is memory for large transfers. Its address is aligned. Large Pages are outside
// the Go heap, and on huge pages if the system has them. Writing 1 MiB from huge pages
// takes half the time and two thirds of the CPU, because kernel and disk handle fewer
// pages than with 4 KiB each.
type Pages struct{ b []byte }

// NewPages returns at least n bytes of zeros. The memory goes back to the system
// when the Pages are no longer reachable.
func NewPages(n int) *Pages {
	if n < pagesMin {
		return &Pages{Buffer(n)}
	}
	size := (n + hugePage - 1) &^ (hugePage - 1)
	b, err := mapPages(size)
	if err != nil {
		return &Pages{Buffer(n)}
	}
	p := &Pages{b}
	runtime.AddCleanup(p, unmapPages, b)
	return p
}

// Bytes returns the memory. The caller must keep the Pages as long as it uses
// the bytes.
func (p *Pages) Bytes() []byte { return p.b }

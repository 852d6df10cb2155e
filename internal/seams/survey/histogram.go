package survey

import (
	"sync/atomic"
	"time"
)

// Histogram counts durations since the start of the server.
type Histogram struct {
	// Bounds are the upper limits of the classes. Counts has one more class, without a limit.
	Bounds []time.Duration `json:"bounds"`
	Counts []int64         `json:"counts"`
	Sum    time.Duration   `json:"sum"`
}

// Count returns the number of all durations.
func (h *Histogram) Count() (n int64) {
	for _, c := range h.Counts {
		n += c
	}
	return n
}

// diskBounds reach from a disk with a protected cache to one that hangs.
var diskBounds = [...]time.Duration{
	50 * time.Microsecond, 100 * time.Microsecond, 250 * time.Microsecond, 500 * time.Microsecond,
	time.Millisecond, 2500 * time.Microsecond, 5 * time.Millisecond, 10 * time.Millisecond, 25 * time.Millisecond,
	50 * time.Millisecond, 100 * time.Millisecond, 250 * time.Millisecond, time.Second, 5 * time.Second,
}

// Recorder collects a Histogram of the times that a disk takes. The zero value is empty.
type Recorder struct {
	counts [len(diskBounds) + 1]atomic.Int64
	sum    atomic.Int64
}

// Record counts one duration. It does not allocate.
func (r *Recorder) Record(d time.Duration) {
	class := 0
	for class < len(diskBounds) && d > diskBounds[class] {
		class++
	}
	r.counts[class].Add(1)
	r.sum.Add(int64(max(d, 0)))
}

// Histogram returns a copy of the counts. Any goroutine may call it.
func (r *Recorder) Histogram() Histogram {
	h := Histogram{Bounds: diskBounds[:], Counts: make([]int64, len(r.counts)), Sum: time.Duration(r.sum.Load())}
	for i := range r.counts {
		h.Counts[i] = r.counts[i].Load()
	}
	return h
}

package delays

import (
	"slices"
	"sync/atomic"
	"time"

	"peregrine/internal/seams/survey"
)

// bounds are the upper limits of the classes: six for each power of ten, from 10 µs to 10 s.
var bounds = func() (b [37]time.Duration) {
	decade := time.Microsecond
	for i := range b {
		b[i] = decade * [...]time.Duration{10, 15, 20, 30, 50, 70}[i%6]
		if i%6 == 5 {
			decade *= 10
		}
	}
	return b
}()

// Histogram counts durations. The zero value is empty.
type Histogram struct {
	classes [len(bounds) + 1]atomic.Int64
	sum     atomic.Int64
}

// Record counts a duration n times.
func (h *Histogram) Record(d time.Duration, n int) {
	class := 0
	if d > bounds[0] {
		class, _ = slices.BinarySearch(bounds[:], d)
	}
	h.classes[class].Add(int64(n))
	h.sum.Add(int64(max(d, 0)) * int64(n))
}

// counts is a copy of one or more histograms.
type counts struct {
	classes [len(bounds) + 1]int64
	sum     time.Duration
}

func (c *counts) add(h *Histogram) {
	for i := range c.classes {
		c.classes[i] += h.classes[i].Load()
	}
	c.sum += time.Duration(h.sum.Load())
}

// coarse returns the counts in half as many classes, whose limits begin with 1, 2 and 5.
func (c *counts) coarse() survey.Histogram {
	h := survey.Histogram{Sum: c.sum}
	pending := int64(0)
	for i, bound := range bounds {
		pending += c.classes[i]
		if i%2 == 0 {
			h.Bounds = append(h.Bounds, bound)
			h.Counts = append(h.Counts, pending)
			pending = 0
		}
	}
	h.Counts = append(h.Counts, c.classes[len(bounds)])
	return h
}

// since returns the percentiles of the durations that were counted after before.
func (c *counts) since(before *counts) survey.Percentiles {
	var added counts
	var n int64
	for i := range c.classes {
		added.classes[i] = c.classes[i] - before.classes[i]
		n += added.classes[i]
	}
	if n == 0 {
		return survey.Percentiles{}
	}
	rank := float64(n)
	return survey.Percentiles{Count: n, P50: added.at(0.5 * rank), P99: added.at(0.99 * rank), P999: added.at(0.999 * rank)}
}

// at returns the duration with that rank. It interpolates within a class.
func (c *counts) at(rank float64) time.Duration {
	lower := time.Duration(0)
	for i, upper := range bounds {
		n := float64(c.classes[i])
		if rank <= n {
			return lower + time.Duration(float64(upper-lower)*rank/n)
		}
		rank -= n
		lower = upper
	}
	return lower
}

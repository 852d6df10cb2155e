package clock

import (
	"math"
	"slices"
)

// Jumps remembers the offsets that the wall time has had, so that a jump forward does not add to the age of a timestamp. One
// goroutine owns it. The zero value has the offset 0, and so has a nil Jumps.
type Jumps struct {
	offset int64
	since  int64    // the wall time of the last jump
	past   []period // oldest first
}

// A period is the range of the timestamps that were made with one offset.
type period struct{ from, to, offset int64 }

const periodsMax = 16

// Set records the offset at a steady time.
func (j *Jumps) Set(offset, steady int64) {
	if offset == j.offset {
		return
	}
	ended := period{from: j.since, to: steady + j.offset, offset: j.offset}
	if len(j.past) == 0 {
		ended.from = math.MinInt64
	}
	if offset > j.offset { // a timestamp may be a little ahead of the clock
		ended.to += min((offset-j.offset)/2, Future)
	}
	j.past = append(j.past, ended)
	j.offset = offset
	j.since = steady + offset
	if len(j.past) > periodsMax {
		j.merge()
	}
}

// merge joins the two neighbours whose offsets differ least. No lag gets smaller.
func (j *Jumps) merge() {
	distance := func(i int) int64 {
		return max(j.past[i].offset-j.past[i+1].offset, j.past[i+1].offset-j.past[i].offset)
	}
	at := 0
	for i := range len(j.past) - 1 {
		if distance(i) < distance(at) {
			at = i
		}
	}
	a, b := j.past[at], j.past[at+1]
	j.past = slices.Replace(j.past, at, at+2, period{min(a.from, b.from), max(a.to, b.to), min(a.offset, b.offset)})
}

// Offset returns the last offset.
func (j *Jumps) Offset() int64 {
	if j == nil {
		return 0
	}
	return j.offset
}

// Any reports whether the wall time has jumped.
func (j *Jumps) Any() bool { return j != nil && len(j.past) > 0 }

// Lag returns the nanoseconds that the wall time has skipped since it has shown a timestamp.
func (j *Jumps) Lag(timestamp int64) (lag int64) {
	if j == nil {
		return 0
	}
	for _, p := range j.past {
		if timestamp >= p.from && timestamp <= p.to {
			lag = max(lag, j.offset-p.offset)
		}
	}
	return lag
}

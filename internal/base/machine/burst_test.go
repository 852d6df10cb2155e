package machine

import (
	"slices"
	"testing"
	"time"
)

func TestOnlyABurstOnASmallHeapGetsRoom(t *testing.T) {
	for _, c := range []struct {
		name   string
		liveMB []uint64 // by period
		work   []int
		want   []int
	}{
		{"single logins", []uint64{2, 2}, []int{burstLeast - 1, 1}, nil},
		{"a burst", []uint64{2, 2, 2}, []int{500, 500, 1}, []int{3200, 100}},
		{"a heap that grows", []uint64{4, 5, 16, 200, 200}, []int{500, 500, 500, 500, 0}, []int{3200, 800, 100, 100}},
		{"the same beside few logins", []uint64{4, 200, 200}, []int{500, burstLeast / 2, 0}, []int{3200, 100, 100}},
		{"a large heap", []uint64{200, 200}, []int{500, 0}, nil},
	} {
		var set []int
		var due func()
		period := 0
		b := burst{
			live:       func() uint64 { return c.liveMB[period] << 20 },
			setPercent: func(percent int) int { set = append(set, percent); return 0 },
			after:      func(_ time.Duration, f func()) { due = f },
		}
		for ; period < len(c.work); period++ {
			for range c.work[period] {
				b.note()
			}
			if review := due; review != nil {
				due = nil
				review()
			}
		}
		if !slices.Equal(set, c.want) || due != nil {
			t.Errorf("%s: GOGC was set to %v, want %v; a timer is left: %v", c.name, set, c.want, due != nil)
		}
	}
}

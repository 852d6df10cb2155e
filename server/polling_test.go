package server

import "testing"

// TestLoopsWithinQuota: a quota is rounded up to whole loops.
func TestLoopsWithinQuota(t *testing.T) {
	for quota, want := range map[float64]int{0: 8, 0.1: 1, 1: 1, 2.5: 3, 8: 8, 1e30: 8} {
		if got := withinQuota(8, quota); got != want {
			t.Errorf("%d loops for a quota of %v, want %d", got, quota, want)
		}
	}
}

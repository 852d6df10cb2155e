package commitlog

import "testing"

func TestLightLoadReusesSegments(t *testing.T) {
	f := func(owners, warm int, options Options) {
		t.Helper()
		s := newSteady(t, owners, options)
		s.write(warm)
		s.zeros = 0
		_, asks := s.write(2 * warm)
		if s.zeros != 0 || asks != 1 {
			t.Errorf("%d more zeros, %d checkpoints at once", s.zeros, asks)
		}
	}
	f(2, roundBytesMin, Options{})
	f(100, 32<<20, Options{PressureBytes: 32 << 20})
}

func TestCostlyCheckpointsStayRare(t *testing.T) {
	f := func(owners, delay, want int) {
		t.Helper()
		s := newSteady(t, owners, Options{})
		s.delay = delay
		s.write(40 << 20)
		if s.asks != want {
			t.Errorf("%d checkpoints, want %d", s.asks, want)
		}
	}
	f(1, 0, 3)
	f(1, 100, 1)
	f(100, 0, 0)
}

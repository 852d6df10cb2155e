package machine

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

func TestPressure(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var full atomic.Bool
		var private, looks, warnings, releases atomic.Int64
		collected, stop := make(chan struct{}), make(chan struct{})
		defer close(stop)
		var limit atomic.Int64
		limit.Store(90)
		p := &pressure{
			collected: func() <-chan struct{} { return collected }, full: &full, heapLimit: limit.Load,
			container: func() int64 { return 130 },
			private:   func() int64 { looks.Add(1); return private.Load() },
			warn:      func(int64) { warnings.Add(1) },
			release:   func() { releases.Add(1) },
		}
		go p.run(stop)
		f := func(bytes int64, collect bool, d time.Duration, want bool) (looked int64) {
			t.Helper()
			private.Store(bytes)
			if collect {
				collected <- struct{}{}
			}
			time.Sleep(d)
			synctest.Wait()
			if full.Load() != want {
				t.Errorf("%d bytes: nearly full is %v", bytes, !want)
			}
			return looks.Swap(0)
		}
		if n := f(20, true, time.Hour, false); n != 1 {
			t.Errorf("%d looks far from the limit", n)
		}
		f(100, true, time.Second, false)
		f(101, false, 2*pressureLook, true) // the heap grows between two collections
		f(110, false, 2*time.Second, true)
		f(100, false, 2*pressureLook, false)
		if n := f(100, false, time.Hour, false); n != 0 || warnings.Load() != 1 || releases.Load() < 4 {
			t.Errorf("%d looks without a collection, %d warnings, %d releases", n, warnings.Load(), releases.Load())
		}

		f(110, true, 2*time.Second, true) // waiting does not help
		f(110, false, 2*time.Second, false)
		f(115, true, time.Second, false)
		f(116, true, time.Second, true)
		f(80, true, time.Second, false)
		f(101, true, time.Second, true)

		limit.Store(NoLimit)
		f(129, true, time.Second, false)
	})
}

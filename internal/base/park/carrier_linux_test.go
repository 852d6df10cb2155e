package park

import (
	"runtime"
	"sync"
	"sync/atomic"
	"testing"

	"golang.org/x/sys/unix"
)

// The runtime may move the carrier, and the watchdog may replace it, but not at each tenth ring.
func TestPartsShareAThread(t *testing.T) {
	c := enable(t, noTime)
	const rounds = 5000
	bells := [2]*Bell{NewBell(), NewBell()}
	var thread, moves int
	var all sync.WaitGroup
	for i, b := range bells {
		all.Go(func() {
			b.Run(func() {
				for range rounds {
					b.Wait()
					if own := unix.Gettid(); own != thread || c.running.Load() == nil {
						thread, moves = own, moves+1
					}
					bells[1-i].Ring()
				}
			})
		})
	}
	bells[0].Ring()
	all.Wait()
	if moves > rounds/10 {
		t.Errorf("the work has changed its thread %d times", moves)
	}
}

// Each byte is read, also if it arrives while its part is away, beside a part that is always ready (I4), and during collections.
func TestADescriptorRingsItsBell(t *testing.T) {
	enable(t, noTime)
	var pipe [2]int
	if err := unix.Pipe2(pipe[:], unix.O_NONBLOCK); err != nil {
		t.Fatal(err)
	}
	defer unix.Close(pipe[0])
	defer unix.Close(pipe[1])
	var ended atomic.Bool
	var all sync.WaitGroup
	b, busy := NewBell(), NewBell()
	all.Go(func() {
		busy.Run(func() {
			for !ended.Load() {
				busy.Ring()
				busy.Park()
			}
		})
	})
	b.Run(func() {
		defer ended.Store(true)
		if err := b.Watch(pipe[0], Level); err != nil {
			t.Error(err)
			return
		}
		defer b.Unwatch()
		for i := range 100 {
			ended.Store(i >= 50)
			_, _ = unix.Write(pipe[1], []byte("ab"))
			if i%4 == 0 {
				b.Leave()
				runtime.GC()
			}
			for read := 0; read < 2; {
				if b.Park() {
					n, _ := unix.Read(pipe[0], make([]byte, 1))
					read += max(n, 0)
				}
			}
		}
	})
	all.Wait()
}

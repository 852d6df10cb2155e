package park

import (
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"time"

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
					for _, each := range bells { // on a busy machine, any run can be long
						if p := each.part.Load(); p != nil {
							p.debtEnds.Store(0)
						}
					}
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

func TestAPartWithLongRunsAvoidsTheCarrier(t *testing.T) {
	c := enable(t, noTime)
	b := NewBell()
	b.Run(func() {
		p := b.part.Load()
		p.debtEnds.Store(int64(monotonic() + time.Hour))
		p.resumedAt = 0 // the present run does not change the debt
		go func() {
			for b.state.Load() != parked {
				runtime.Gosched()
			}
			b.Ring()
		}()
		b.Wait()
		if c.running.Load() == p {
			t.Error("the carrier runs the part")
		}
	})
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

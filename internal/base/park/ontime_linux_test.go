package park

import (
	"errors"
	"fmt"
	"net"
	"os"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// I6. The traffic is the ticks of a timerfd, because a goroutine that sent it would keep the runtime's threads awake.
func TestGoTimersFireUnderEachRateOfTraffic(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(4))
	const timeout, tolerance = 6 * window, 3 * time.Second // the carrier begins to hold after four windows
	socket, err := net.ListenPacket("udp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer socket.Close()
	waits := map[string]func(){
		"timer": func() { <-time.After(timeout) },
		"deadline": func() {
			_ = socket.SetReadDeadline(time.Now().Add(timeout))
			if _, _, err := socket.ReadFrom(make([]byte, 1)); !errors.Is(err, os.ErrDeadlineExceeded) {
				t.Errorf("the read returns %v", err)
			}
		},
	}
	for _, rate := range []int{holdFrom / 4, 2 * holdFrom, 10_000} {
		for name, wait := range waits {
			t.Run(fmt.Sprint(name, "/", rate), func(t *testing.T) {
				took := besideTraffic(t, rate, timeout+tolerance, wait)
				t.Logf("%v late", took-timeout)
				if took >= timeout+tolerance {
					t.Errorf("a timeout of %v ends only with the traffic, after %v", timeout, took)
				}
			})
		}
	}
}

// besideTraffic returns the duration of wait, which runs while a part gets rate events a second, for limit at most.
func besideTraffic(t *testing.T, rate int, limit time.Duration, wait func()) (took time.Duration) {
	enable(t, noTime)
	ticks, err := unix.TimerfdCreate(unix.CLOCK_MONOTONIC, unix.TFD_NONBLOCK)
	if err != nil {
		t.Fatal(err)
	}
	defer unix.Close(ticks)
	var waiter sync.WaitGroup
	var begun, ended atomic.Bool
	b := NewBell()
	b.Run(func() {
		if err := b.Watch(ticks, Level); err != nil {
			t.Error(err)
			return
		}
		defer b.Unwatch()
		b.WaitFor(time.Millisecond) // from now on the carrier runs this part
		start := monotonic()
		waiter.Go(func() {
			begun.Store(true)
			wait()
			took = monotonic() - start
			ended.Store(true)
		})
		// The timer belongs to another processor. That becomes idle first, so the carrier later gets its own one back.
		for !begun.Load() {
		}
		for end := monotonic() + 2*time.Millisecond; monotonic() < end; {
		}
		for next := window / 2; !ended.Load() && monotonic()-start < limit; next = time.Second / time.Duration(rate) {
			// Unlike a read, this call takes the last tick away without waking the runtime's monitor.
			if err := unix.TimerfdSettime(ticks, 0, &unix.ItimerSpec{Value: unix.NsecToTimespec(int64(next))}, nil); err != nil {
				t.Error(err)
				return
			}
			b.Park()
		}
	})
	waiter.Wait()
	return took
}

package enginetest

import (
	"io"
	"sync/atomic"
	"testing"
	"time"

	"peregrine/internal/base/park"
	"peregrine/loop"
)

// sleepCounter is an engine that counts the polls after which it sleeps.
type sleepCounter struct {
	loop.Engine
	sleeps *atomic.Int64
	slept  chan struct{}
}

func (c sleepCounter) Run(ev loop.Events) error { return c.Engine.Run(countedEvents{ev, c}) }

type countedEvents struct {
	loop.Events
	c sleepCounter
}

func (e countedEvents) Poll(look func() bool) bool {
	found := e.Events.(loop.Poller).Poll(look)
	if !found {
		e.c.sleeps.Add(1)
		select {
		case e.c.slept <- struct{}{}:
		default:
		}
	}
	return found
}

// TestBusyPoll: a polling loop accepts clients and answers small and large frames without ever
// sleeping. With a duration it sleeps after the traffic.
func TestBusyPoll(t *testing.T) {
	defer func() { busyPoll = 0 }()
	for name, open := range engines {
		if name == "gnet" {
			continue // its poller cannot poll
		}
		for _, busyPoll = range []time.Duration{loop.PollAlways, time.Millisecond} {
			t.Run(name, func(t *testing.T) {
				counter := sleepCounter{sleeps: new(atomic.Int64), slept: make(chan struct{}, 1)}
				newEngine = func() (_ loop.Engine, err error) {
					counter.Engine, err = open()
					return counter, err
				}
				h := newHub(t, 1, nil)
				h.echo.Store(true)
				k := h.dial()
				_ = k.SetDeadline(time.Now().Add(time.Minute))
				for seq, size := range []int{0, 10, 100 << 10, 10, 10, 10, 10, 10, 10, 10, 10, 1 << 20, 10} {
					select {
					case <-counter.slept:
					default:
					}
					frame := hubFrame(kindPub, 0, uint32(seq), size)
					k.send(frame)
					if _, err := io.ReadFull(k.in, frame); err != nil {
						t.Fatalf("frame %d: %v", seq, err)
					}
				}
				if busyPoll == loop.PollAlways {
					if n := counter.sleeps.Load(); n > 0 {
						t.Errorf("the loop has slept %d times", n)
					}
					return
				}
				select {
				case <-counter.slept:
				case <-time.After(time.Minute):
					t.Error("the idle loop does not sleep")
				}
			})
		}
	}
}

func (sleepCounter) Bell() *park.Bell { return nil }

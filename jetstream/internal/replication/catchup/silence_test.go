package catchup

import (
	"testing"
	"time"

	"peregrine/internal/seams/peers"
)

// silence cuts the link without closing it, and tells both servers that their peer is down.
func (w *world) silence() {
	w.cut = true
	for _, s := range w.servers[1:] {
		s.up = func(peers.ServerID) bool { return false }
		s.post(event{from: 3 - s.id, change: changeDown})
	}
}

func TestLocalProgressKeepsTheShortTimeout(t *testing.T) {
	w := newWorld(t, 64<<20)
	_, follower := w.add(2, 2*windowBytes)
	follower.slow = true
	w.run(time.Second)
	w.silence()
	w.run(time.Second)
	follower.slow = false
	w.run(downTimeout + time.Second)
	if follower.install != nil {
		t.Error("the install still waits for a leader that is down")
	}
}

// A replica applies no entries during an install, so it must not wait for a leader that has been replaced.
func TestNewTermEndsAnInstall(t *testing.T) {
	w := newWorld(t, 64<<20)
	_, follower := w.add(2, 2*windowBytes)
	follower.slow = true
	w.run(time.Second)
	w.silence()
	w.run(time.Second)
	if follower.install == nil {
		t.Fatal("the install has ended before the election")
	}
	follower.term++
	w.run(2 * sweepTime)
	if follower.install != nil {
		t.Error("the install continues in a later term")
	}
}

func TestLateFrameKeepsTheShortTimeout(t *testing.T) {
	w := newWorld(t, 64<<20)
	_, follower := w.add(2, 2*windowBytes)
	follower.slow = true
	w.run(time.Second)
	w.silence()
	w.run(time.Second)
	leader := w.servers[1]
	leader.post(event{from: 2, kind: kindTaken, group: 2, transfer: leader.number, offset: 1})
	w.run(downTimeout + time.Second)
	w.expect(2, false)
}

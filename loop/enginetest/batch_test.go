//go:build unix

package enginetest

import (
	"errors"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"peregrine/loop"
)

// batching writes a batch when it is first woken, while data is ready.
type batching struct {
	script
	w                    loop.BatchWriter
	ready, gone, out     int // descriptors in the engine
	sender, closed, sink int // their peers
	woken, received      int
}

func (b *batching) Received(int, int, error) {
	b.received++
	must(b.t, b.e.Wake())
}

func (b *batching) Woken() error {
	if b.woken++; b.woken > 1 {
		return loop.ErrStop
	}
	send(b.t, b.sender, "data")
	must(b.t, b.e.Remove(b.gone)) // makes the engine look for events
	full := fill(b.t, b.e, b.out)
	w := []loop.Write{
		{FD: b.ready, IOV: [][]byte{[]byte("one")}},
		{FD: b.closed, IOV: [][]byte{[]byte("t"), []byte("wo")}},
		{FD: b.out, IOV: [][]byte{[]byte("no room")}},
	}
	b.w.WriteBatch(w)
	if w[0].N != 3 || w[1].N != 3 || w[2].N != 0 {
		b.t.Errorf("the sockets took %d, %d and %d bytes, want 3, 3 and 0", w[0].N, w[1].N, w[2].N)
	}
	empty(b.t, b.sender, 3)
	empty(b.t, b.gone, 3)
	empty(b.t, b.sink, full)
	return nil
}

// TestBatch: WriteBatch writes what sockets take, and no event is lost or waits for another
// one because of it.
func TestBatch(t *testing.T) { each(t, testBatch) }

func testBatch(t *testing.T) {
	e, err := newEngine()
	if err != nil {
		t.Fatal(err)
	}
	w, ok := e.(loop.BatchWriter)
	if !ok {
		must(t, e.Close())
		return
	}
	b := &batching{t: t, e: e, buf: make([]byte, 100), w: w}
	b.ready, b.sender = pair(t)
	b.gone, b.closed = pair(t)
	b.out, b.sink = pair(t)
	for _, fd := range []int{b.ready, b.gone} {
		must(t, e.Add(fd))
	}
	must(t, e.Wake())
	hang := time.AfterFunc(time.Minute, func() {
		t.Error("an event waits for another one")
		_ = e.Wake()
	})
	if err := e.Run(b); !errors.Is(err, loop.ErrStop) {
		t.Errorf("Run ends with %v", err)
	}
	hang.Stop()
	if b.received != 1 {
		t.Errorf("%d reads, want 1", b.received)
	}
	must(t, e.Close())
	for _, fd := range []int{b.sender, b.closed, b.sink} {
		_ = unix.Close(fd)
	}
}

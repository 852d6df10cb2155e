package loop

import "testing"

func TestLoopKeepsLittleAfterABurst(t *testing.T) {
	var store chunkStore
	var burst []*chunk
	for i := range 100 * chunkClasses {
		burst = append(burst, store.get(i%chunkClasses))
	}
	for _, c := range burst {
		store.put(c)
	}
	for class, size := range chunkSizes {
		if kept := len(store.free[class]) * size; kept == 0 || kept > 512<<10 {
			t.Errorf("%d bytes stay in chunks of %d", kept, size)
		}
	}
}

// Input that waits for the next turn needs no new memory, up to the size of the largest read.
func TestInputThatIsSetAsideReusesMemory(t *testing.T) {
	if raceOn {
		t.Skip("the race detector empties pools")
	}
	c := &Conn{loop: new(Loop)}
	for _, n := range []int{chunkMax, chunkMax + 1, 2 * chunkMax, readBufferSize + 1, bulkReadSize} {
		input := make([]byte, n)
		allocations := testing.AllocsPerRun(100, func() {
			c.keepPartial(input)
			if c.partialLen() != n || cap(c.partial.buf) >= 2*n {
				t.Fatalf("%d bytes are kept as %d of %d", n, c.partialLen(), cap(c.partial.buf))
			}
			c.dropPartial()
		})
		if store := &c.loop.chunks; allocations > 0 || store.live != 0 || store.held != 0 {
			t.Errorf("%d bytes: %v allocations, and %d chunks with %d bytes are left", n, allocations, store.live, store.held)
		}
	}
}

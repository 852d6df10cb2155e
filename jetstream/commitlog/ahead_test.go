package commitlog

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"

	"peregrine/internal/testworld/seeds"
	"peregrine/internal/testworld/simfs"
)

// With ReadAhead, Open reads the next part of the log while the first records are still being
// replayed. All records come in order, also those that begin in one part and end in another.
func TestReadAhead(t *testing.T) {
	random := rand.New(rand.NewPCG(seeds.Of(t, 5), 1))
	var mu sync.Mutex
	further := make(chan struct{}) // closed when the second part is read
	watching, watched := false, false
	disk := simfs.NewFaulty(simfs.NewMem(), func(c simfs.Call) simfs.Fault {
		mu.Lock()
		defer mu.Unlock()
		if watching && !watched && c.Op == simfs.OpRead && c.Off >= windowBytes {
			watched = true
			close(further)
		}
		return simfs.Fault{}
	})
	log, _, err := Open(disk, "log", Options{SegmentBytesMin: 8 << 20}, Replay{})
	must(t, err)
	log.Start()
	s := newSignal()
	w := log.NewWriter(s)
	o := w.Owner(20)
	var all [][]byte
	for size := 0; size < 5*windowBytes; {
		n := 1 + random.IntN(300)
		switch random.IntN(100) {
		case 0:
			n = random.IntN(3 * aheadRoom)
		case 1:
			n = random.IntN(2 * windowBytes)
		}
		payload := bytes.Repeat([]byte{byte(len(all))}, n)
		all = append(all, payload)
		size += n
		var b Batch
		b.Add(o, 1, payload)
		s.append(t, w, &b)
		s.wait(t, b.End())
	}
	must(t, log.Close())

	mu.Lock()
	watching = true
	mu.Unlock()
	next := 0
	log, _, err = Open(disk, "log", Options{ReadAhead: true}, Replay{Record: func(r Record) error {
		<-further
		if next >= len(all) || !bytes.Equal(r.Data, all[next]) {
			return fmt.Errorf("record %d is another one", next)
		}
		next++
		return nil
	}})
	must(t, err)
	if next != len(all) {
		t.Errorf("%d records came back, want %d", next, len(all))
	}
	must(t, log.Close())
}

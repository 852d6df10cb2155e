package poller

import (
	"runtime"
	"sync"
	"testing"
)

// I5 of package park: without the runtime's signal, the collection would wait for weeks.
func TestACollectionEndsAHold(t *testing.T) {
	p, err := New()
	if err != nil {
		t.Fatal(err)
	}
	var holder sync.WaitGroup
	holder.Go(func() {
		for len(p.Hold(1<<50)) == 0 {
		}
	})
	for range 20 {
		runtime.GC()
	}
	p.Wake()
	holder.Wait()
}

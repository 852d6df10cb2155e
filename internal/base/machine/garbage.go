package machine

import (
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"time"
)

const (
	// garbageLeast is the least unused memory that is worth a collection. It must also be a quarter of the live heap,
	// so that the cost of a collection is in proportion to the work that has left the garbage.
	garbageLeast = 16 << 20
	// The process is calm if it has used less than a tenth of a CPU in the last calmTime.
	calmTime, calmCPU = 2 * time.Second, calmTime / 10
	// releasePause is the least time between two releases.
	releasePause = 10 * time.Second
)

// ReturnGarbage gives unused memory back to the system whenever the process becomes calm after work, until stop is
// closed. Go alone would keep that memory for minutes. Between two collections of the runtime, nothing wakes up.
func ReturnGarbage(stop <-chan struct{}) {
	janitor{collected: nextCollection, after: time.After, cpu: CPUTime, heap: readHeap, release: releaseMemory}.run(stop)
}

// janitor has what ReturnGarbage needs of the runtime.
type janitor struct {
	collected func() <-chan struct{}
	after     func(time.Duration) <-chan time.Time
	cpu       func() time.Duration
	heap      func() (live, unused uint64)
	release   func()
}

// run takes the growth of the live heap since the last release for unused memory too, because the last collection under load has
// counted the content of all pools and queues as live.
func (j janitor) run(stop <-chan struct{}) {
	settled, _ := j.heap() // the least live heap since the start or the last release
	for collected := j.collected(); ; {
		select {
		case <-stop:
			return
		case <-collected:
		}
		for calm := false; !calm; {
			collected = j.collected()
			before := j.cpu()
			if !j.sleep(calmTime, stop) {
				return
			}
			calm = j.cpu()-before < calmCPU
		}
		live, unused := j.heap()
		settled = min(settled, live)
		if unused+live-settled >= max(garbageLeast, live/4) {
			j.release()
			settled, _ = j.heap()
			if !j.sleep(releasePause, stop) {
				return
			}
		}
	}
}

// sleep returns false if stop is closed first.
func (j janitor) sleep(d time.Duration, stop <-chan struct{}) bool {
	select {
	case <-stop:
		return false
	case <-j.after(d):
		return true
	}
}

// nextCollection returns a channel that is closed after the next collection.
func nextCollection() <-chan struct{} {
	done := make(chan struct{})
	runtime.AddCleanup(new(*byte), func(done chan struct{}) { close(done) }, done)
	return done
}

// readHeap returns the bytes that the last collection has found in use. unused is the free memory that the process
// keeps, and all that was allocated since then.
func readHeap() (live, unused uint64) {
	s := []metrics.Sample{{Name: "/gc/heap/live:bytes"}, {Name: "/memory/classes/heap/objects:bytes"},
		{Name: "/memory/classes/heap/free:bytes"}}
	metrics.Read(s)
	live = s[0].Value.Uint64()
	return live, max(s[1].Value.Uint64(), live) - live + s[2].Value.Uint64()
}

func releaseMemory() {
	runtime.GC() // a sync.Pool frees its content at the second collection
	debug.FreeOSMemory()
}

package jetstream

import (
	"sync"

	"peregrine/jetstream/internal/state/reads"
)

// readers are the goroutines that read messages from disk.
type readers struct {
	mu     sync.Mutex // guards jobs and closed
	more   *sync.Cond
	jobs   []reads.Job
	closed bool
	done   sync.WaitGroup
}

func newReaders(n int) *readers {
	r := &readers{}
	r.more = sync.NewCond(&r.mu)
	for range n {
		r.done.Go(r.run)
	}
	return r
}

// start queues a job.
func (r *readers) start(j reads.Job) {
	r.mu.Lock()
	r.jobs = append(r.jobs, j)
	r.mu.Unlock()
	r.more.Signal()
}

func (r *readers) run() {
	for {
		r.mu.Lock()
		for len(r.jobs) == 0 && !r.closed {
			r.more.Wait()
		}
		if r.closed {
			r.mu.Unlock()
			return
		}
		j := r.jobs[0]
		r.jobs[0] = reads.Job{}
		r.jobs = r.jobs[1:]
		r.mu.Unlock()
		j.Run()
	}
}

// close ends the readers. Jobs that have not begun never run.
func (r *readers) close() {
	r.mu.Lock()
	r.closed = true
	r.mu.Unlock()
	r.more.Broadcast()
	r.done.Wait()
}

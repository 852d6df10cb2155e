package server

import (
	"runtime"
	"sync"

	"peregrine/internal/fair"
)

// proofs runs the checks of signatures and tokens on workers. These checks are too
// slow for a loop, but quick enough to need no knowledge of earlier failures; slower
// checks go through turns. Worker goroutines exist only while there is work. A
// connection has at most one job, so the number of connections bounds the queue.
type proofs struct {
	mu      sync.Mutex // guards all fields
	jobs    fair.Queue[proof]
	running int
}

// proof is a job for the login of l.
type proof struct {
	l   *admission
	run func()
}

// proofWorkers returns the number of workers. It leaves half of the CPUs to the
// loops.
func proofWorkers() int { return max(1, min(loopsDefault, runtime.GOMAXPROCS(0))/2) }

// do queues a job for the login of l.
func (p *proofs) do(l *admission, run func()) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.jobs.Add(site(l.client.Peer.Addr()), proof{l, run})
	if p.running < proofWorkers() {
		p.running++
		go p.work()
	}
}

func (p *proofs) work() {
	for job, ok := p.next(); ok; job, ok = p.next() {
		if !job.l.gone.Load() {
			job.run()
		}
	}
}

// next returns the next job. ok is false if there is none; the worker must then end.
func (p *proofs) next() (job proof, ok bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if job, ok = p.jobs.Next(); !ok {
		p.running--
	}
	return job, ok
}

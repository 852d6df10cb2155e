package login

import (
	"sync"

	"peregrine/internal/fair"
)

// proofs runs the checks of signatures and tokens on workers. These checks are too
// slow for a loop, but quick enough to need no knowledge of earlier failures; slower
// checks go through turns. Worker goroutines exist only while there is work. A
// connection has at most one job, so the number of connections bounds the queue.
type proofs struct {
	workers func() int // returns the number of jobs that may run at the same time

	mu      sync.Mutex // guards the rest
	jobs    fair.Queue[proof]
	running int
}

// proof is a job for the login of l.
type proof struct {
	l   *decision
	run func()
}

// do queues a job for the login of l.
func (p *proofs) do(l *decision, run func()) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.jobs.Add(fair.Site(l.client.Peer.Addr()), proof{l, run})
	if p.running < p.workers() {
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

package login

import (
	"sync"
	"sync/atomic"

	"peregrine/internal/fair"
	"peregrine/internal/machine"
)

// proofs runs the checks of signatures and tokens on workers. These checks are too
// slow for a loop, but quick enough to need no knowledge of earlier failures; slower
// checks go through turns. Worker goroutines exist only while there is work. A
// connection has at most one job, so the number of connections bounds the queue.
type proofs struct {
	workers func() int   // returns the number of jobs that may run at the same time
	waiting atomic.Int64 // jobs that have not ended

	mu      sync.Mutex // guards the rest
	jobs    fair.Queue[proof]
	running int
}

// yieldBacklog is the number of waiting jobs from which workers no longer yield. On a busy machine each yield can take
// milliseconds, and logins have a timeout.
const yieldBacklog = 64

// proof is a job for the login of l.
type proof struct {
	l   *decision
	run func()
}

// do queues a job for the login of l.
func (p *proofs) do(l *decision, run func()) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.waiting.Add(1)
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
		if p.waiting.Add(-1) < yieldBacklog {
			machine.YieldThread() // a loop that wakes up on this CPU would wait for the end of the worker's time slice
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

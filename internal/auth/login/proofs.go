package login

import (
	"sync"
	"sync/atomic"
	"time"

	"peregrine/internal/base/fair"
)

// proofs runs the checks of signatures and tokens on workers. These checks are too
// slow for a loop, but quick enough to need no knowledge of earlier failures; slower
// checks go through turns. Worker goroutines exist only while there is work. A
// connection has at most one job, so the number of connections bounds the queue.
type proofs struct {
	workers     func() int  // returns the number of jobs that may run at the same time
	yieldThread func()      // machine.YieldThread, except in tests
	late        atomic.Bool // the job that has begun last had waited for more than yieldWait

	mu      sync.Mutex // guards the rest
	jobs    fair.Queue[proof]
	running int
}

// yieldWait is the wait of a job from which workers no longer yield. On a busy machine each yield can take
// milliseconds, and logins have a timeout.
const yieldWait = 250 * time.Millisecond

// proof is a job for the login of l.
type proof struct {
	l      *decision
	run    func()
	queued time.Time
}

// do queues a job for the login of l.
func (p *proofs) do(l *decision, run func()) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.jobs.Add(fair.Site(l.client.Peer.Addr()), proof{l, run, time.Now()})
	if p.running < p.workers() {
		p.running++
		go p.work()
	}
}

func (p *proofs) work() {
	for job, ok := p.next(); ok; job, ok = p.next() {
		p.late.Store(time.Since(job.queued) > yieldWait)
		if !job.l.gone.Load() {
			job.run()
		}
		p.yield()
	}
}

// yield lets a loop run that waits for the worker's CPU. It would otherwise wait for the end of the worker's time slice.
func (p *proofs) yield() {
	if !p.late.Load() {
		p.yieldThread()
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

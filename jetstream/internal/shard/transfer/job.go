package transfer

import (
	"errors"
	"iter"
	"slices"
	"sync"
	"sync/atomic"

	"peregrine/internal/base/memory"
	"peregrine/jetstream/internal/base/port"
)

// Jobs are the running transfers of a server. Any goroutine may use them.
type Jobs struct {
	env     *port.Env
	closing atomic.Bool
	memory  jobMemory

	mu      sync.Mutex // guards running and ended
	running []*job
	ended   chan struct{} // closed when the last job ends; nil unless Close waits
}

// errClosed ends a job when the server stops.
var errClosed = errors.New("server is shutting down")

// NewJobs returns an empty set of jobs.
func NewJobs(env *port.Env, b *memory.Budget) *Jobs {
	return &Jobs{env: env, memory: jobMemory{budget: b, archives: memory.NewQueue(b, memory.Transfers, 0)}}
}

// Close ends all jobs and waits for them. A job that starts later ends by itself.
func (all *Jobs) Close() {
	all.closing.Store(true)
	ended := make(chan struct{})
	all.mu.Lock()
	running := slices.Clone(all.running)
	if len(running) > 0 {
		all.ended = ended
	}
	all.mu.Unlock()
	for _, j := range running {
		j.wake()
	}
	if len(running) > 0 {
		all.env.Wait(ended)
	}
}

func (all *Jobs) remove(j *job) {
	all.mu.Lock()
	defer all.mu.Unlock()
	all.running = slices.DeleteFunc(all.running, func(other *job) bool { return other == j })
	if len(all.running) == 0 && all.ended != nil {
		close(all.ended)
		all.ended = nil
	}
}

// job is a coroutine that sleeps until wake is called.
type job struct {
	all *Jobs
	// wakes counts the calls of wake that no step has seen. A step is scheduled or running while the
	// count is above 0. It also stays above 0 before the start and after the end.
	wakes atomic.Int64

	// Owned by the steps.
	body  func()
	next  func() (struct{}, bool)
	yield func(struct{}) bool
}

func (all *Jobs) newJob() *job {
	j := &job{all: all}
	j.wakes.Store(1)
	return j
}

// start begins to run body.
func (j *job) start(body func()) {
	j.body = body
	j.all.mu.Lock()
	j.all.running = append(j.all.running, j)
	j.all.mu.Unlock()
	j.all.env.Go(j.step)
}

// wake makes the job check again what it waits for. Any goroutine may call it.
func (j *job) wake() {
	if j.wakes.Add(1) == 1 {
		j.all.env.Go(j.step)
	}
}

// step runs the job until it sleeps or ends.
func (j *job) step() {
	if j.next == nil {
		j.next, _ = iter.Pull(func(yield func(struct{}) bool) { // the body always runs to its end
			j.yield = yield
			j.body()
		})
	}
	seen := j.wakes.Load()
	if _, alive := j.next(); !alive {
		j.all.remove(j)
	} else if j.wakes.Add(-seen) > 0 {
		j.all.env.Go(j.step)
	}
}

// sleep ends the step. It returns after the next wake, or with errClosed if the server stops.
func (j *job) sleep() error {
	if j.all.closing.Load() {
		return errClosed
	}
	j.yield(struct{}{})
	return nil
}

// await calls begin, sleeps until done is called on any goroutine, and returns done's argument.
func (j *job) await(begin func(done func(error))) error {
	var result atomic.Pointer[error]
	begin(func(err error) {
		result.Store(&err)
		j.wake()
	})
	for result.Load() == nil {
		if err := j.sleep(); err != nil {
			return err
		}
	}
	return *result.Load()
}

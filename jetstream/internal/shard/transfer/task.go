package transfer

// A Task is a job whose body lies in another package.
type Task struct{ job *job }

// NewTask returns a task that has not started.
func (all *Jobs) NewTask() Task { return Task{all.newJob()} }

// Start begins to run body. Jobs.Close waits for its end.
func (t Task) Start(body func()) { t.job.start(body) }

// Wake ends a Sleep. Any goroutine may call it.
func (t Task) Wake() { t.job.wake() }

// Sleep returns after the next Wake, or with an error if the server stops. Only the body calls it.
func (t Task) Sleep() error { return t.job.sleep() }

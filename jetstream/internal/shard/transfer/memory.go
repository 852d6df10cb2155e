package transfer

import (
	"cmp"
	"errors"
	"sync"
	"sync/atomic"

	"peregrine/internal/base/memory"
	"peregrine/jetstream/api"
)

// archiveBytes is about the memory for reading or writing one archive.
const archiveBytes = 4 << 20

var errNoMemory = errors.New("the server has no memory for more snapshots and restores")

// jobMemory is the part of the memory budget that all jobs share.
type jobMemory struct {
	budget   *memory.Budget
	archives *memory.Queue
	accounts sync.Map // *memory.Account by name
}

// withArchive runs work with the memory for an archive. Under a hard limit, the job first waits for its turn.
func (j *job) withArchive(account string, work func() error) error {
	m := &j.all.memory
	if !m.budget.Hard() {
		return work()
	}
	if m.budget.Free() == 0 && m.archives.Waiting() { // a job that waits has memory too
		return errNoMemory
	}
	found, _ := m.accounts.LoadOrStore(account, new(memory.Account))
	payer := found.(*memory.Account)
	var decided atomic.Bool // by the grant, or by the end of the job
	defer func() {
		if decided.Swap(true) {
			m.archives.Release(payer, archiveBytes)
		}
	}()
	err := j.await(func(done func(error)) {
		m.archives.Enqueue(payer, archiveBytes, func() bool {
			taken := !decided.Swap(true)
			done(nil)
			return taken
		})
	})
	if err != nil {
		return err
	}
	return work()
}

// withinBudget narrows the window of a snapshot in a small container, so that parallel ones do not fill the queues of connections.
func (m *jobMemory) withinBudget(r api.StreamSnapshotRequest) *api.StreamSnapshotRequest {
	const usual = 8 << 20
	if most := max(m.budget.Free()/64, 256<<10); m.budget.Hard() && int64(cmp.Or(r.WindowSize, usual)) > most {
		r.WindowSize = int(most)
	}
	return &r
}

// uploadMax returns the bytes at which a client that does not wait for answers is no longer read.
func (m *jobMemory) uploadMax() int {
	const most = 16 << 20
	if !m.budget.Hard() {
		return most
	}
	return int(min(max(m.budget.Free()/16, memory.Portion), most))
}

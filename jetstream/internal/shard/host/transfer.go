package host

import (
	"bytes"
	"sync/atomic"

	"peregrine/jetstream/internal/shard/leader"
)

// This file has the parts of a stream that package quiesce needs before a leader transfer.

// AfterOutput runs f on the shard when the other servers have all output that has left it so far. The messages that those servers have
// sent before are then served or in the backlog.
func (st *Stream) AfterOutput(f func()) {
	core := st.shard.config.Env.Core
	flush := func() { st.flushRoutes(true, f) }
	var left atomic.Int64
	left.Store(int64(core.Loops()))
	for loop := range core.Loops() {
		core.Batch().Send(loop, func() {
			if left.Add(-1) == 0 {
				st.shard.Post(flush)
			}
		})
	}
}

// QueuedPulls returns the pull requests that have not reached their consumers.
func (st *Stream) QueuedPulls() (pulls []leader.Pull) {
	st.numbered.ReleaseWaiting()
	for _, t := range st.backlog.tasks {
		for k := range t.items {
			i := &t.items[k]
			if subject, reply, _, _ := i.Parts(); i.isPull() && len(reply) > 0 {
				consumer := subject[bytes.LastIndexByte(subject, '.')+1:]
				pulls = append(pulls, leader.Pull{Consumer: string(consumer), Reply: bytes.Clone(reply)})
			}
		}
	}
	return pulls
}

// SetPullsPassed says whether the next leader answers all open pull requests, so that this replica must not. A leader's next task
// resets it.
func (st *Stream) SetPullsPassed(passed bool) { st.pullsPassed = passed }

func (i *Item) isPull() bool {
	return i.Kind == ItemPull || (i.Kind == ItemAbsent && bytes.HasPrefix(i.Data[:i.SubjectLen], []byte(PullPrefix)))
}

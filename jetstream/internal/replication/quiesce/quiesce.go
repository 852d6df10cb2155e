package quiesce

import (
	"time"

	"peregrine/internal/base/invariant"
	"peregrine/jetstream/engine"
	"peregrine/jetstream/internal/base/timers"
	"peregrine/jetstream/internal/replication/failover"
	"peregrine/jetstream/internal/shard/host"
	"peregrine/raft"
)

// A Drain prepares the transfers of one leadership. Times are those of host.Shard.Now.
type Drain struct {
	stream *host.Stream
	group  *engine.Group
	pulls  *failover.Successor
	epoch  host.Epoch

	state       state
	to          raft.ReplicaID
	passesPulls bool
	began       int64
	committed   int64 // the held output has left; 0: not yet
	patience    time.Duration
	timer       timers.Timer
}

type state string

const (
	working    state = "working"
	stopping   state = "stopping"
	committing state = "committing"
	flushing   state = "flushing"
	recording  state = "recording"
	overdue    state = "overdue" // the stream works, and the flush of a cancelled attempt continues
)

var transitions = invariant.Transitions[state]{
	working:    {stopping},
	stopping:   {committing},
	committing: {flushing},
	flushing:   {recording, overdue},
	recording:  {working},
	overdue:    {working},
}

const (
	// firstPatience is the time for which the first attempt stops a stream for a flush.
	firstPatience = 500 * time.Millisecond
	// markPatience bounds the wait for the successor's mark. Without it, completed pull requests may get a needless status.
	// The mark needs a flush of the successor's routes, which waits behind the traffic of other streams.
	markPatience = 500 * time.Millisecond
	pollInterval = 2 * time.Millisecond
)

// New returns the Drain of a leader that serves its stream.
func New(st *host.Stream, g *engine.Group, pulls *failover.Successor) *Drain {
	d := &Drain{stream: st, group: g, pulls: pulls, epoch: st.Epoch(), state: working, patience: firstPatience}
	d.timer = timers.New(d)
	return d
}

// Transfer drains the output, and then calls raft.Replica.Transfer. As with that function, the caller repeats the call while the
// replica still leads. With passPulls, the successor answers the open pull requests.
func (d *Drain) Transfer(to raft.ReplicaID, passPulls bool) error {
	d.to = to // also for an attempt that is in progress
	if d.state != working || d.group.Raft().Transferring() {
		return raft.ErrBusy
	}
	if !d.stream.Leader().HasConsumers() && d.stream.Handle().Config().Republish == nil {
		return d.group.Raft().Transfer(to)
	}
	d.passesPulls = passPulls && d.stream.Leader().HasPullConsumers()
	transitions.Enter(&d.state, stopping)
	d.stream.Shard().Post(d.advance)
	return nil
}

// Stops reports whether the stream must begin no task. d may be nil.
func (d *Drain) Stops() bool { return d != nil && d.state != working && d.state != overdue }

func (d *Drain) now() int64 { return d.stream.Shard().Now() }

func (d *Drain) mayWrite() bool { return !d.stream.Paused() && d.group.MayWrite() == nil }

// advance takes the next step if it is due. It runs in a turn of the shard, outside the stream's tasks.
func (d *Drain) advance() {
	if d.stream.Epoch() != d.epoch {
		return
	}
	switch d.state {
	case stopping:
		if d.mayWrite() {
			d.commit()
		}
	case committing:
		if d.committed != 0 && (!d.pulls.AwaitsMark() || d.now() >= d.committed+int64(markPatience)) {
			d.flush()
		}
	case flushing:
		if d.now() >= d.began+int64(d.patience) {
			d.stream.Log().Warnf("JetStream %s postpones its leader transfer, because a route or gateway is late", d.Title())
			d.resume(overdue)
		}
	case recording:
		if d.mayWrite() {
			d.record()
		}
	}
	if d.Stops() {
		d.stream.ArmIn(&d.timer, pollInterval)
	}
}

func (d *Drain) commit() {
	transitions.Enter(&d.state, committing)
	d.committed = 0
	if d.passesPulls {
		d.pulls.RequestMark(d.to, d.advance)
	}
	d.stream.Out().Then(func() {
		d.committed = d.now()
		d.stream.Shard().Post(d.advance)
	})
}

func (d *Drain) flush() {
	transitions.Enter(&d.state, flushing)
	d.began = d.now()
	d.pulls.StopAwaitingMark()
	d.stream.AfterOutput(d.flushed)
}

func (d *Drain) flushed() {
	if d.state == overdue {
		d.patience = 2 * time.Duration(d.now()-d.began)
		transitions.Enter(&d.state, working)
		return
	}
	transitions.Enter(&d.state, recording)
	d.advance()
}

func (d *Drain) record() {
	d.stream.Leader().CollectDeliveries()
	if d.passesPulls {
		d.pulls.PassPulls()
	}
	_ = d.group.Raft().Transfer(d.to) // the caller of Transfer tries again
	d.resume(working)
}

func (d *Drain) resume(next state) {
	transitions.Enter(&d.state, next)
	d.stream.Shard().Engine().Ring() // for the backlog
}

// Fire implements timers.Owner.
func (d *Drain) Fire() (more bool) {
	d.advance()
	return false
}

// Title implements timers.Owner.
func (d *Drain) Title() string { return d.stream.Title() }

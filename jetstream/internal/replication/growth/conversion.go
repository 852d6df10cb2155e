package growth

import (
	"slices"
	"time"

	"peregrine/jetstream/internal/base/timers"
	"peregrine/jetstream/internal/shard/host"
	"peregrine/jetstream/internal/state/assignment"
	"peregrine/raft"
)

// Convertible is the leader of a stream without a group.
type Convertible interface {
	// CheckConvertible returns the reason why the stream cannot become a group now, or nil.
	CheckConvertible() error
	// Convert begins the conversion. If that fails later, the replica calls Conversion.Fail.
	Convert()
	// Reconcile runs as a task. It calls Conversion.Try if the stream still needs a group.
	Reconcile()
}

// Conversion turns a stream into a group, and repeats an attempt that has failed.
type Conversion struct {
	stream   host.Runner
	replica  Convertible
	obstacle error // of the last attempt, until the next one
	retry    timers.Timer
}

// conversionRetry is the time between two attempts.
const conversionRetry = 2 * time.Second

// NewConversion returns a Conversion that has made no attempt. It must not be copied after its first use.
func NewConversion(stream host.Runner, replica Convertible) Conversion {
	return Conversion{stream: stream, replica: replica}
}

// Converts reports whether an assignment asks a replica to bring its unreplicated data into its group.
func Converts(a *assignment.Stream, self raft.ReplicaID) bool {
	return slices.Equal(a.InitialVoters, []raft.ReplicaID{self})
}

// Try makes an attempt, unless the last one has only just failed. It runs in a task of the leader.
func (c *Conversion) Try() {
	if c.obstacle != nil {
		return
	}
	if err := c.replica.CheckConvertible(); err != nil {
		c.Fail(err)
		return
	}
	c.replica.Convert()
}

// Fail ends an attempt, and schedules the next one.
func (c *Conversion) Fail(err error) {
	c.stream.Log().Warnf("JetStream %s cannot get other replicas yet: %v", c.Title(), err)
	c.obstacle = err
	c.retry = timers.New(c)
	c.stream.ArmIn(&c.retry, conversionRetry)
}

// Obstacle returns the reason why the last attempt has failed, or nil.
func (c *Conversion) Obstacle() error { return c.obstacle }

// Close cancels the next attempt.
func (c *Conversion) Close() { c.stream.Disarm(&c.retry) }

// Fire implements timers.Owner.
func (c *Conversion) Fire() (more bool) {
	c.obstacle = nil
	c.stream.Submit(c.replica.Reconcile)
	return false
}

// Title implements timers.Owner.
func (c *Conversion) Title() string { return c.stream.Title() }

package shardtest

import (
	"peregrine/jetstream/engine"
	"peregrine/jetstream/internal/base/port"
	"peregrine/jetstream/internal/shard/host"
	"peregrine/jetstream/internal/shard/leader"
	"peregrine/jetstream/internal/state/output"
	"peregrine/jetstream/internal/state/replica"
	"peregrine/jetstream/store"
)

// Replica takes the place of package lifecycle. Its stream counts as a group, but writes to the local log.
// It implements host.Replica and host.Overlap.
type Replica struct {
	Busy        bool // no task may begin
	Deleted     bool // the cluster does not have the stream any more
	Contested   bool // another replica may lead
	Overlapping bool // a hand-over is under way

	// Records is the result of Uncommitted.
	Records int

	// Deliveries, if set, gives the result of Failover.
	Deliveries func() *leader.Failover

	shard    *Shard
	stream   *host.Stream
	activity activity
}

// Join makes a new stream a stream of a cluster, and creates it as the leader. With a nil guard, only a leader answers gets.
func (s *Shard) Join(st *host.Stream, guard host.GetGuard) *Replica {
	s.T.Helper()
	r := &Replica{shard: s, stream: st, activity: activity{}}
	if guard == nil {
		guard = leaderGets{}
	}
	st.Join(r, r, guard)
	st.SetGrouped(true)
	st.SetReplicated()
	s.Create(st)
	return r
}

// Follow ends the leadership.
func (r *Replica) Follow() {
	r.shard.Host.Post(func() {
		r.stream.SwitchBarrier(nil) // Demote would close the barrier of the local log
		r.stream.Demote()
		r.stream.BeginEpoch(nil)
		r.stream.ServeAsFollower()
	})
	r.shard.Run()
}

// Lead starts another leadership.
func (r *Replica) Lead() {
	st := r.stream
	r.shard.Do(st, func() {
		st.BeginEpoch(st.Journal().Barrier())
		st.StartLeader(&replica.StreamEntry{Account: "A", Config: *st.Handle().Config()}, nil, false, func(err error) {
			if err != nil {
				r.shard.Record("the leader has not started: %v", err)
			}
			st.SetLeads(true)
		})
	})
}

func (r *Replica) Admit() bool                       { return !r.Busy }
func (r *Replica) Uncommitted() int                  { return r.Records }
func (r *Replica) Follows() bool                     { return !r.stream.Led() }
func (r *Replica) Closed() bool                      { return r.Deleted }
func (r *Replica) Exists() bool                      { return !r.Deleted }
func (r *Replica) OnlyLeader() bool                  { return !r.Contested }
func (r *Replica) ReadMark() output.Mark             { return 0 }
func (r *Replica) AwaitRepair(store.Seq, func())     { r.shard.Record("await repair") }
func (r *Replica) CompleteOptions(o *leader.Options) { o.Activity = r.activity }
func (r *Replica) Shares(*host.Item) bool            { return r.Overlapping }
func (r *Replica) Note([]host.Item)                  {}
func (r *Replica) Intercept(*host.Item) bool         { return false }

func (r *Replica) Failover() *leader.Failover {
	if r.Deliveries == nil {
		return nil
	}
	return r.Deliveries()
}

// activity implements leader.Activity.
type activity map[engine.ID][2]int64

func (a activity) KeepActivity(c *engine.ConsumerAsset, delivery, ack int64) {
	a[c.ID()] = [2]int64{delivery, ack}
}

func (a activity) Activity(c *engine.ConsumerAsset) (delivery, ack int64) {
	return a[c.ID()][0], a[c.ID()][1]
}

// leaderGets is a host.GetGuard that holds no get.
type leaderGets struct{}

func (leaderGets) Readable() bool              { return false }
func (leaderGets) StillReadable() bool         { return false }
func (leaderGets) Fresh(*port.Incoming) bool   { return true }
func (leaderGets) Hold(*host.Item) bool        { return false }
func (leaderGets) PassOn(*host.Item) bool      { return false }
func (leaderGets) Witnessed([]byte, bool) bool { return false }

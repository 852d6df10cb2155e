package engine

// A flood of medium-sized messages is disk-bound, so deep queues do not help. Each byte in flight is copied into the
// frames, entries, batches and checkpoints of every replica, and the log accepts messages faster than jobs write their
// blocks. The leader of such a stream therefore applies backpressure to its publishers early, at these limits:
//
//	the open entry         from burstBytes on, until the step has proposed it
//	uncommitted entries    from uncommittedMax on, and as much more for each commitTime that a commit takes at best
//	unwritten chunks       from unwrittenMax on, while a job runs
//
// The first two limits are twice as high for short entries, which need two fsyncs and have fewer copies. Smaller messages
// are CPU-bound, so a pause would be lost time. Larger ones need the deep queues to overlap.
//
// Uncommitted entries are also what the entry of another group finds ahead of it on a connection, in an inbox and on a disk. So while
// a quiet stream is active, the first two limits hold for messages of any size.
const (
	middleLeast, middleMost = 8 << 10, 64 << 10 // mean size of the stream's messages

	uncommittedMax = 768 << 10
	commitTime     = int64(5e6)
	unwrittenMax   = 3 << 20
	// backlogTimeout ends a wait for a long job or a lost quorum. Only the limits for all streams hold then.
	backlogTimeout = int64(250e6)
)

// backlog is the state of that wait.
type backlog struct {
	until int64 // its timeout, Unix nanoseconds; 0: the leader is within these limits
	waits bool  // the application waits for GroupApp.Proceed

	uncommitted int   // bytes of Group.inFlight
	quickest    int64 // shortest recent time from a proposal to its commit; distant members or slow disks make it long
	sampled     int64 // time of the last commit
}

// committed counts the commit of a proposal. Old samples decay by one millisecond per second.
func (b *backlog) committed(p proposal, now int64) {
	b.uncommitted -= p.bytes
	b.quickest = max(min(now-p.at, b.quickest+(now-b.sampled)/1000), 0)
	b.sampled = now
}

// middleSized reports whether the stream is file-backed and has medium-sized messages.
func (st *StreamAsset) middleSized() bool {
	if st.owner == nil || st.paused() {
		return false
	}
	msgs, bytes := st.Messages.Held()
	return bytes >= msgs*middleLeast && bytes < msgs*middleMost
}

// backlogged reports whether a leader has to wait. If so, it schedules watchBacklog.
func (g *Group) backlogged() bool {
	b := &g.backlog
	if !g.exceedsBacklog() {
		b.until = 0
		return false
	}
	if b.until == 0 || b.until > g.host.now()+backlogTimeout { // the clock may be set back
		b.until = g.host.now() + backlogTimeout
	}
	if g.host.now() >= b.until {
		return false
	}
	b.waits = true
	g.touch()
	g.host.wakeAt(b.until)
	return true
}

func (g *Group) exceedsBacklog() bool {
	st := g.stream
	middle := st.middleSized()
	if !middle && (len(g.inFlight) < roundsMax || !g.host.paced()) {
		return false
	}
	most := unwrittenMax
	if len(st.consumers) > 0 {
		most += st.cache
	}
	b := &g.backlog
	scale := 1
	if g.flooded() {
		scale = 2
	}
	return len(g.open) >= scale*burstBytes || int64(b.uncommitted/(scale*uncommittedMax)) > b.quickest/commitTime ||
		(middle && st.busy && st.Messages.Footprint().Recent > most)
}

// watchBacklog ends the wait of the application.
func (g *Group) watchBacklog() {
	g.backlog.waits = false
	if g.Leads() && !g.backlogged() {
		g.app.Proceed()
		g.host.ring()
	}
}

// shedFlood is called after a job. It empties the cache of a replica that medium-sized messages only pass through, because
// it serves no consumer. Chunks that are read often stay, see StreamAsset.Keep.
func (g *Group) shedFlood() {
	if st := g.stream; st.middleSized() && (len(st.consumers) == 0 || !g.Leads()) {
		st.Messages.Shed(unwrittenMax / 2)
	}
}

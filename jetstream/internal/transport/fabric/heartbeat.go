package fabric

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"peregrine/internal/seams/peers"
	"peregrine/raft"
)

// heartbeat is the time between two heartbeats. They are most of the work of an idle server. A peer is down after three.
const heartbeat = 250 * time.Millisecond

// beat runs on the timer.
func (f *Fabric) beat() {
	f.mu.Lock()
	defer f.mu.Unlock()
	if !f.running {
		return
	}
	now := f.options.Clock()
	if f.dueAt != 0 && f.options.Beat != nil {
		f.options.Beat(now, now-f.dueAt)
	}
	wait := f.step()
	f.dueAt = f.options.Clock() + wait
	f.stopTimer = f.options.After(wait, f.beat)
}

// step steps the liveness, and returns the time until its next step. The caller holds the lock.
func (f *Fabric) step() time.Duration {
	if !f.running {
		return 0
	}
	now := f.options.Clock()
	progressAt := now
	for _, s := range f.shards {
		progressAt = min(progressAt, time.Duration(s.progressAt.Load()))
	}
	f.remember(now)
	f.liveness.Progress(progressAt, f.options.Synced())
	next := f.liveness.Step(now)
	f.reportStuck()
	return next - now
}

// reportStuck calls Options.Stuck after a change. The caller holds the lock.
func (f *Fabric) reportStuck() {
	if f.stuck == f.liveness.Stuck() || f.options.Stuck == nil {
		return
	}
	f.stuck = !f.stuck
	s := slices.MinFunc(f.shards, func(a, b *Shard) int { return cmp.Compare(a.progressAt.Load(), b.progressAt.Load()) })
	switch {
	case !f.stuck:
		f.options.Stuck("")
	case time.Duration(s.steppedAt.Load()-s.progressAt.Load()) > 2*time.Second: // a shard runs at least once a second
		f.options.Stuck("the disk of this server completes no write. Check the volume of store_dir")
	default:
		f.options.Stuck(fmt.Sprintf("shard %d of this server makes no progress. Check the server's CPU and disk", s.index))
	}
}

func (f *Fabric) receiveHeartbeat(from peers.ServerID, frame []byte) error {
	c := f.contact(from)
	own := peers.ClusterID(f.cluster.Load())
	if c == nil {
		return nil
	}
	now := f.options.Clock()
	c.heardAt.Store(int64(now))
	if own == 0 || c.peer.Load().Cluster != own {
		return nil
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if !f.running {
		return nil
	}
	if err := f.liveness.Receive(now, from, frame); err != nil {
		return err
	}
	old, known := f.known[from], f.liveness.Known(from)
	f.known[from] = known
	f.remembering.due = f.remembering.due || known != old
	if known.Run != old.Run {
		f.remembering.at = now
	}
	f.step()
	if err := f.liveness.Err(); err != nil && !f.outdated {
		f.outdated = true
		f.options.Outdated(err)
	}
	return nil
}

// changed passes a report of the liveness on. The caller holds the lock, so all shards see the same order.
func (f *Fabric) changed(state raft.PeerState) {
	f.reportStuck() // before anybody looks for the cause
	if c := f.contact(state.Server); c != nil {
		if wasUp := c.up.Swap(state.Up); wasUp && !state.Up && f.running && f.options.Suspect != nil {
			name := c.peer.Load().Name
			f.options.Suspect(name, func() bool { return f.misses(name) })
		}
	}
	for _, s := range f.shards {
		s.post(&s.control, item{state: state}, nil)
	}
	for _, watch := range f.watchers {
		watch(state)
	}
}

// misses reports whether the fabric runs, and no server with that name is up.
func (f *Fabric) misses(name string) bool {
	for _, c := range *f.contacts.Load() {
		if c.up.Load() && c.peer.Load().Name == name {
			return false
		}
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.running
}

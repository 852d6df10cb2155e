package engine

import (
	"errors"

	"peregrine/raft"
)

// start starts a group that the opening has found.
func (g *Group) start() {
	st := g.stream
	var err error
	if g.raft, err = g.host.raft().Recover(g.raftSpec(), g.recovery); err == nil {
		g.enter(groupRunning)
	} else if errors.Is(err, raft.ErrNoState) {
		err = g.bootstrap()
	}
	g.recovery = nil
	if err != nil {
		g.Stop(err)
	} else if g.refetch != nil {
		g.reload()
	} else if st.want || st.stale() {
		g.host.enqueue(st)
	}
}

// touch schedules a call of advance.
func (g *Group) touch() {
	if !g.dirty {
		g.dirty = true
		g.host.advanceSoon(g)
	}
}

// advance does the work of a group that has to wait for a safe moment. A group that waits for something
// stays in the list, and the event that ends the wait causes a step.
func (g *Group) advance(now int64) {
	st := g.stream
	if st.removed {
		return
	}
	if g.long != nil {
		g.continueLong()
	}
	g.countCallers()
	g.propose()
	g.watchLingering()
	if g.state == groupStopping {
		g.enter(groupStopped)
		g.follow()
		if !st.removed {
			g.app.Stopped(g.err)
		}
	}
	if g.err != nil {
		return
	}
	if g.backlog.waits {
		g.watchBacklog()
	}
	if g.state == reloadBackoff {
		g.awaitRetry(now)
	}
	if g.Incomplete() {
		g.advanceRefetch()
	}
	if g.state == reloadDue && !g.host.closing() {
		g.startReload()
	}
	if g.stalled && !st.paused() && !g.suspended() {
		g.stalled = false
		g.raft.Resume()
	}
	if g.role == roleAhead && !g.raft.Ahead() && !g.raft.Status().Reloading {
		g.become(roleFollower)
		g.content.applied = appliedEntry{}
		g.app.Applied(Change{})
	}
	if len(g.snapshots) > 0 && g.mayCapture() {
		g.pinSnapshots()
	}
	if g.wanted && g.mayCapture() {
		g.checkpointInMemory()
	}
	if g.captured != nil {
		g.watchCheckpoint(now)
	}
	if g.snapshotInstall != nil {
		g.snapshotInstall.advance()
	}
	if len(g.examining.suspects) > 0 {
		g.examine()
	}
	if len(g.examining.suspects) > 0 || g.Incomplete() || g.stalled || g.captured != nil || g.wanted || len(g.snapshots) > 0 ||
		g.snapshotInstall != nil {
		g.touch()
	}
}

// due reports whether advance, or the raft step after it, would do something now.
func (g *Group) due() bool {
	switch st := g.stream; {
	case st.removed:
		return false
	case g.state == groupStopping:
		return true
	case g.long != nil:
		return true
	case g.err != nil || st.paused():
		return false
	case g.reloading():
		return g.state == reloadDue && !st.busy && !g.host.closing() && !g.awaitsShortEntries()
	}
	return g.open != nil || (g.backlog.waits && !g.exceedsBacklog()) || (g.role == roleAhead && !g.raft.Ahead()) ||
		(g.stalled && !g.suspended()) ||
		((g.wanted || len(g.snapshots) > 0) && g.mayCapture()) || (g.snapshotInstall != nil && g.snapshotInstall.due())
}

// age frees memory of a group when trim visits its stream. now is a time of the clock of messages.
func (g *Group) age(now int64) {
	g.content.ids.expire(now)
	if !g.Leads() && g.long == nil {
		for _, c := range g.content.consumers {
			c.State.Shrink()
		}
	}
	if len(g.inFlight) == 0 {
		g.inFlight = nil
	}
	if g.stream.owner == nil && g.journal.heldBytes > 0 && g.content.live {
		g.wantCheckpoint()
	}
}

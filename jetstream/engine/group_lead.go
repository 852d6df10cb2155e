package engine

import (
	"errors"
	"slices"

	"peregrine/jetstream/internal/base/gather"
	"peregrine/jetstream/store"
	"peregrine/raft"
)

// leadership is the part of a group that turns changes into entries.
type leadership struct {
	term     raft.Term
	open     []byte // the entry that collects records; nil: there are none
	flags    byte   // of open
	callers  int    // that wait for open
	opened   Mark   // before the first record of open
	steps    uint64 // of the store at the last proposal
	deferred bool   // a step has ended in the middle of a call of the store, with open records
	mark     Mark   // number of captured records
	safe     Mark
	stored   Mark       // of the newest record that belongs to no consumer
	notable  Mark       // of the newest record that is more than a message, see markUnread
	inFlight []proposal // not committed, oldest first
	backlog  backlog

	gathering gather.Callers
}

// proposal is the last entry of the records up to a mark.
type proposal struct {
	index raft.Index
	mark  Mark
	round bool // it does not linger, so it ends a round of replication
	bytes int
	at    int64 // Unix nanoseconds

	callers int
}

// expiryRetry is the time after which a leader that may not write tries again to remove expired messages.
const expiryRetry = int64(20e6)

// Mark returns the number of the group's changes on this server, without those of watchers. Output that has seen the stream or a
// consumer may leave when Safe has reached the Mark of that moment within the same leadership.
func (g *Group) Mark() Mark { return g.mark }

// Safe returns the mark up to which a majority has the changes on disk.
func (g *Group) Safe() Mark { return g.safe }

// MayWrite reports whether the application may begin work that changes the stream or a consumer. It
// must not be called in the middle of such work. Errors: raft.ErrNotLeader; raft.ErrBusy, after
// which GroupApp.Proceed or GroupApp.Follow is called.
func (g *Group) MayWrite() error {
	// A sequence of long calls must not delay the records.
	if g.deferred || len(g.open) >= entryBytes || (len(g.open) >= directOpenMax && g.mayShorten()) {
		g.propose()
	}
	if !g.Leads() || !g.content.live {
		return raft.ErrNotLeader
	}
	if g.backlogged() {
		return raft.ErrBusy
	}
	return g.raft.MayPropose()
}

// expires reports whether the engine removes the expired messages of a stream.
func (st *StreamAsset) expires() bool {
	g := st.group
	return (g == nil && st.growth == nil) || (g != nil && g.Leads() && g.content.live)
}

// capture adds a record to the open entry. owner is the key of a consumer, or 0.
func (c *groupContent) capture(owner uint64, kind uint8, head, body []byte) {
	g := c.group
	g.mark++
	if !c.live {
		return
	}
	if g.open == nil {
		g.open = beginEntry(g.memory.buffer(), c.messages.Identity())
		g.opened = g.mark - 1
		g.touch()
	}
	g.open = appendRecord(g.open, owner, kind, head, body)
	g.memory.captured += len(head) + len(body)
	if owner == 0 {
		g.stored = g.mark
	}
	if owner != 0 || (kind != store.LogMessage && kind != recordID) {
		g.notable = g.mark
	}
}

// Append implements store.Log for the group's messages.
func (c *groupContent) Append(kind uint8, head, body []byte) {
	g := c.group
	if kind == store.LogLost && c.live {
		g.Stop(lostState(errors.New("messages in its files are damaged")))
	}
	c.capture(0, kind, head, body)
	if c.live {
		if erases(kind) {
			g.flags |= entryErases
			c.erasures++
		}
		g.stream.wrote(len(head)+len(body), kind != store.LogMessage)
	}
}

// Unreadable is called by the store, see Group.Damaged.
func (c *groupContent) Unreadable(err error, damaged bool) {
	if c.live {
		if damaged && c.group.repairs() {
			c.group.Examine(c.messages.Repairer().Suspect())
		}
		c.group.unreadable(err, damaged)
	}
}

// propose turns the captured records into entries, unless a call of the store is in progress (G2).
func (g *Group) propose() {
	if g.open == nil {
		return
	}
	if g.deferred = g.stream.paused(); g.deferred {
		g.touch()
		return
	}
	if !g.Leads() {
		g.reload()
		return
	}
	if err := g.content.messages.Stopped(); err != nil { // its change may be incomplete
		g.Stop(failure(err))
		return
	}
	if len(g.open) > packedMax {
		g.host.logf("engine: group %d gives up a change of %d bytes, which is too large", g.spec.Group, len(g.open))
		g.reload()
		return
	}
	steps := g.content.messages.Steps()
	if steps-g.steps > longSteps {
		g.flags |= entryLong
	}
	g.steps = steps
	var index raft.Index
	lazy := g.mayLinger()
	for piece := range entriesOf(endEntry(g.open, g.content.messages), g.flags) {
		var err error
		if index, err = g.proposePiece(piece, lazy); err != nil {
			g.reload()
			return
		}
	}
	if g.flags&entryErases != 0 {
		g.noteErasure()
	}
	g.markUnread()
	if g.changesOnlyWatchers() {
		g.raft.MarkUnread()
	}
	g.content.reach = Reach{Term: g.term, Index: index}
	g.inFlight = append(g.inFlight, proposal{index, g.mark, !lazy, len(g.open), g.host.now(), g.callers})
	g.backlog.uncommitted += len(g.open)
	if lazy {
		g.touch()
	}
	g.dropOpen()
}

func (g *Group) dropOpen() {
	g.memory.recycle(g.open)
	g.open = nil
	g.flags = 0
	g.callers = 0
	g.deferred = false
}

// commitConsumers captures the changes of consumers that the application has not logged yet.
func (g *Group) commitConsumers() {
	for _, c := range g.content.consumers {
		c.commit()
	}
}

func (m *groupMachine) Lead(term raft.Term) {
	g := (*Group)(m)
	st := g.stream
	if g.reloading() || g.host.closing() {
		return
	}
	if g.open != nil || g.suspended() { // the content is not the committed one
		g.reload()
		return
	}
	g.become(roleLeader)
	g.term = term
	g.safe = g.mark
	g.content.run = run{} // its leader has not completed it
	st.wrote(0, true)     // starts the expiry
	g.app.Lead(term)
}

func (m *groupMachine) Release(committed raft.Index, confirmed raft.Round) {
	g := (*Group)(m)
	if !g.Leads() {
		return
	}
	n := 0
	for ; n < len(g.inFlight) && g.inFlight[n].index <= committed; n++ {
		g.safe = g.inFlight[n].mark
		g.backlog.committed(g.inFlight[n], g.host.now())
	}
	if n > 0 {
		g.expectCallers(g.inFlight[:n])
	}
	g.inFlight = slices.Delete(g.inFlight, 0, n)
	g.app.Release(g.safe, confirmed)
}

func (m *groupMachine) Follow() { (*Group)(m).follow() }

func (g *Group) follow() {
	if !g.Leads() {
		return
	}
	g.become(roleFollower)
	g.inFlight = nil
	g.backlog = backlog{}
	g.host.stopExpiry(g.stream)
	g.app.Follow()
	g.commitConsumers()
	if g.open != nil {
		g.reload()
	}
	if g.content.live && g.raft.Ahead() {
		g.become(roleAhead)
	}
}

// AssertionFailed stops the replica at once, so that it proposes none of its captured changes. The error is not
// raft.ErrLostState, so the files stay.
func (c *groupContent) AssertionFailed(err error) {
	if c.live {
		c.group.Stop(err)
		c.group.host.ring()
	}
}

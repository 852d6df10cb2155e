package engine

import (
	"errors"
	"fmt"

	"peregrine/jetstream/commitlog"
	"peregrine/jetstream/store"
	"peregrine/raft"
)

// A Group is the local replica of a stream that has replicas on several servers, together with the
// stream's consumers. It belongs to its shard's goroutine. Groups serve the server itself: their
// methods use internal types, so other programs cannot create one.
//
// The leader changes the stream and its consumers with the same calls as without a group. The group
// captures the log records of these changes, and proposes those of one step as one raft entry.
// Followers replay the entry after its commit.
//
//	leader     stores ─▶ records ─▶ entry ─▶ raft ─▶ commit log, peers ──commit──▶ Safe
//	follower                                 raft ─▶ commit log ─────────commit──▶ replay ─▶ stores
//
// A group is one owner in the commit log, and its only records there are those of raft. Its
// checkpoint is the state file of its messages, with everything else as an attachment.
//
// # Invariants
//
//	G1 Safe covers only records whose entry the present leadership has committed.
//	G2 Every change of the content is in an entry, or the group reloads.
//	G3 A checkpoint holds messages, consumers and raft state of one committed index.
//	G4 The log keeps every record that the last durable checkpoint does not replace.
//	G5 Local damage is never proposed. The replica stops with raft.ErrLostState, and the catalog
//	   remembers that.
type Group struct {
	host      groupHost
	memory    *entryMemory
	examining examining
	stream    *StreamAsset
	spec      GroupSpec
	options   StreamOptions
	first     []byte // the stream's meta until the first checkpoint
	app       GroupApp
	raft      *raft.Replica // nil until the group has started
	content   *groupContent
	journal   journal

	// The state machine; group_state.go has its transitions.
	state groupState
	role  groupRole
	err   error // the reason for groupStopping and groupStopped; nil in other states

	recovery *raft.Recovery // from the opening until the start

	leadership
	checkpoints
	direct directEntries

	// Reloads.
	reloadTo  raft.Index // the index that raft has named
	retry     reloadRetry
	refetch   *refetch
	misreadAt raft.Index // the last entry for which the replica has reloaded, because its store could not apply it

	// Snapshots from the leader.
	snapshotInstall *Intake
	room            *snapshotRoom // nil before the first snapshot

	// The entry that raft offers next.
	long     *longReplay
	replayed bool // long has applied the entry
	stalled  bool // raft waits for Resume

	dirty bool // in the shard's list
}

// A GroupSpec describes the local replica of a group.
type GroupSpec struct {
	Group   raft.GroupID
	Replica raft.ReplicaID
	// Voters bootstrap the group, the preferred leader first. With Join, they are the
	// replicas as far as the caller knows.
	Voters []raft.ReplicaID
	// Join means that the group exists already. The replica stays empty until it gets a snapshot.
	Join bool
	// OnlyInStart is for streams in memory, see raft.Spec.
	OnlyInStart uint64
}

// A GroupApp serves the stream of a group. The shard calls it outside of App.Turn, even while the log is full. A method
// that leaves work for a turn must call Shard.Ring.
type GroupApp interface {
	// Lead starts a leadership. The stores hold all committed changes and nothing else.
	Lead(term raft.Term)
	// Release reports that Group.Safe has reached safe, and raft.Replica.Confirm the given round.
	Release(safe Mark, confirmed raft.Round)
	// Proceed reports that MayWrite succeeds again after it has returned raft.ErrBusy.
	Proceed()
	// Follow ends a leadership. The application must drop all output that is not safe. A change of a
	// store from now on causes a reload.
	Follow()
	// Applied reports a committed change on a follower. A former leader gets an empty change when all
	// its own changes have turned out to be committed.
	Applied(Change)
	// Replaced reports that a reload or a snapshot has replaced the content. The StreamAsset is the
	// same, but all its consumers are new objects, and perhaps its Messages.
	Replaced()
	// SendSnapshot and Changed are those of raft.Machine.
	SendSnapshot(to raft.ReplicaID)
	Changed()
	// Unassigned reports whether the application stands in for one that has no assignment, and so cannot name the living replicas.
	Unassigned() bool
	// Stopped is the last call, see Group.Err. The files stay until Shard.DeleteGroup.
	Stopped(err error)
}

// A Change describes an entry that a follower has applied.
type Change struct {
	Meta      bool     // the stream's meta has changed
	Consumers bool     // a consumer was created, updated or deleted
	Told      [][]byte // see Group.Tell; borrowed
}

// noApp is the application of a group that has none yet.
type noApp struct{}

func (noApp) Lead(raft.Term)              {}
func (noApp) Release(Mark, raft.Round)    {}
func (noApp) Proceed()                    {}
func (noApp) Follow()                     {}
func (noApp) Applied(Change)              {}
func (noApp) Replaced()                   {}
func (noApp) SendSnapshot(raft.ReplicaID) {}
func (noApp) Changed()                    {}
func (noApp) Unassigned() bool            { return false }
func (noApp) Stopped(error)               {}

func (g *Group) raftSpec() raft.Spec {
	return raft.Spec{Group: g.spec.Group, Replica: g.spec.Replica, Machine: (*groupMachine)(g), Log: (*groupLog)(g),
		OnlyInStart: g.spec.OnlyInStart,
		Borrows:     !g.options.Memory} // an in-memory stream keeps its records
}

// bootstrap starts a replica that has never had durable raft state.
func (g *Group) bootstrap() (err error) {
	if g.spec.Join {
		g.raft, err = g.host.raft().Join(g.raftSpec(), g.spec.Voters)
	} else {
		g.raft, err = g.host.raft().Found(g.raftSpec(), g.spec.Voters)
	}
	if err == nil {
		g.enter(groupRunning)
	}
	g.host.ring()
	return err
}

// Group returns the group of a replicated stream, or nil.
func (st *StreamAsset) Group() *Group { return st.group }

// groupOf returns the group of an asset that is a replicated stream, or nil.
func (a *asset) groupOf() *Group {
	if a.stream == nil {
		return nil
	}
	return a.stream.group
}

// Stream returns the group's stream.
func (g *Group) Stream() *StreamAsset { return g.stream }

// Spec returns the description from the creation. It is immutable.
func (g *Group) Spec() GroupSpec { return g.spec }

// Raft returns the raft replica, or nil if the group has never started. Only the group may propose,
// reload, begin checkpoints and close the replica.
func (g *Group) Raft() *raft.Replica { return g.raft }

// Err returns the reason why the replica takes no part in its group, or nil. After raft.ErrLostState a new generation has
// to replace the replica. After other errors the next startup tries again.
func (g *Group) Err() error { return g.err }

// InMemory reports whether the stream has no files.
func (g *Group) InMemory() bool { return g.options.Memory }

// Leads reports whether the group is between GroupApp.Lead and GroupApp.Follow.
func (g *Group) Leads() bool { return g.role == roleLeader }

// live reports whether the content is valid.
func (g *Group) live() bool { return g.content.live }

// Committed reports whether the stores hold exactly the state after some committed entry. They do not while
// the replica is ahead, reloads, receives a snapshot or replays a long entry.
func (g *Group) Committed() bool {
	return g.content.live && g.raft != nil && !g.suspended() && g.long == nil && g.open == nil && !g.raft.Ahead()
}

// Readable reports whether a follower is Committed, and has all entries that its leader has named.
func (g *Group) Readable() bool { return g.Committed() && g.raft.Current() }

// SetApp sets the application. If the group leads already, SetApp calls Lead.
func (g *Group) SetApp(app GroupApp) {
	if g.app == (noApp{}) && g.raft != nil {
		for _, f := range g.raft.Status().Followers {
			if f.Snapshot { // no application received the request, so raft has to repeat it
				g.raft.SnapshotSent(f.Replica, false)
				g.host.ring()
			}
		}
	}
	g.app = app
	if g.Leads() && g.err == nil {
		app.Lead(g.term)
	}
}

// Damaged reports that a Reader could not read a message which the store has. The application calls
// it before anything else draws a conclusion from that failure. Reads on the shard report themselves.
// A leader reloads. For a repair, see Examine.
func (g *Group) Damaged(err error) { g.unreadable(err, errors.Is(err, store.ErrCorrupt)) }

// unreadable keeps a failed read from becoming a decision of the group (G5).
func (g *Group) unreadable(err error, damaged bool) {
	switch {
	case damaged && !g.repairs():
		g.Stop(lostState(err))
	case g.Leads():
		g.host.logf("engine: group %d reloads after a failed read: %v", g.spec.Group, err)
		g.reload()
	}
}

func lostState(cause error) error { return fmt.Errorf("%w: %w", raft.ErrLostState, cause) }

// failure returns the error with which a group stops whose store has returned err.
func failure(err error) error {
	for _, damage := range []error{store.ErrCorrupt, store.ErrNotFound, store.ErrSequence, ErrCorrupt, commitlog.ErrCorrupt,
		commitlog.ErrDamaged} {
		if errors.Is(err, damage) && !errors.Is(err, raft.ErrLostState) {
			return lostState(err)
		}
	}
	return err
}

// Stop ends the replica's participation in its group until the next startup, or permanently with raft.ErrLostState. Changes
// that are not proposed yet never become safe. GroupApp.Stopped follows.
func (g *Group) Stop(err error) {
	if g.err != nil {
		return
	}
	st := g.stream
	g.close(groupStopping, err)
	g.touch()
	g.host.logf("engine: replica %v of group %d has stopped: %v", g.spec.Replica, g.spec.Group, err)
	if st.owner == nil {
		return
	}
	if errors.Is(err, raft.ErrLostState) {
		g.host.saveLoss(st)
	}
	g.host.enqueue(st) // the log may wait for it
}

// close ends all work of the group.
func (g *Group) close(next groupState, err error) {
	g.enter(next)
	g.err = err
	g.recovery = nil
	g.discard(err)
	g.endRefetch()
	g.examining.copies = nil
	g.journal = journal{positions: g.journal.positions} // the quarantine still needs the positions
	if g.raft != nil {
		g.raft.Close()
	}
}

// discard makes the content read-only, and gives up its changes that are not proposed.
func (g *Group) discard(reason error) {
	g.endLong()
	g.content.live = false
	g.replayed = false
	g.examining.incomplete = false
	g.content.messages.Stop(reason)
	g.mark++ // later output has seen these changes
	g.dropOpen()
	g.cancelCheckpoint(reason)
	g.host.stopExpiry(g.stream)
	if in := g.snapshotInstall; in != nil && (g.suspended() || g.err != nil) {
		in.end(reason)
	}
}

// groupMachine is a group as the raft.Machine of its replica.
type groupMachine Group

func (m *groupMachine) Apply(e raft.Entry) (done bool) {
	g := (*Group)(m)
	st := g.stream
	c := g.content
	switch {
	case g.reloading():
		return false
	case (!g.replayed && st.paused()) || g.suspended() || g.long != nil:
		g.stalled = true
		g.touch()
		return false
	case len(g.open) > 0:
		g.reload()
		return false
	}
	switch {
	case g.replayed:
		g.replayed = false
	case hasFlag(e.Data, entryLong):
		g.beginLong(func(pace func(int)) { c.applyPaced(e, pace) }, func() {
			g.replayed = true
			g.raft.Resume()
			g.host.ring() // work of the application may have waited for the store
		})
		return false
	default:
		c.applyPaced(e, nil)
	}
	if c.err != nil && store.IsTransient(c.err) {
		if g.misreadAt == e.Index {
			g.retry.cause = c.err
		}
		g.misreadAt = e.Index
		g.reload()
		return false
	}
	if c.err != nil && c.misread && g.repairs() && g.misreadAt != e.Index { // the reload finds a damaged index
		g.misreadAt = e.Index
		g.reload()
		return false
	}
	if c.err != nil {
		g.Stop(failure(c.err))
		return false
	}
	if st.want {
		g.host.enqueue(st)
	}
	st.wrote(c.applied.bytes, c.applied.retimed)
	st.space.known = false
	if c.applied.erases {
		g.noteErasure()
	}
	g.app.Applied(c.applied.Change)
	clear(c.applied.Told)
	return true
}

func (m *groupMachine) Proceed()                       { m.app.Proceed() }
func (m *groupMachine) SendSnapshot(to raft.ReplicaID) { m.app.SendSnapshot(to) }
func (m *groupMachine) Stopped(err error)              { (*Group)(m).Stop(err) }

func (m *groupMachine) Changed() {
	if m.role == roleAhead {
		(*Group)(m).touch()
	}
	m.app.Changed()
}

// noteErasure makes the log overwrite the group's records so far, see erasures.
func (g *Group) noteErasure() {
	if g.stream.owner != nil {
		g.host.noteErasure()
	} else {
		g.wanted = true // the records in memory have the message, too
		g.touch()
	}
}

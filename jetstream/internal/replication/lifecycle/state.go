package lifecycle

import (
	"fmt"

	"peregrine/internal/base/invariant"
	"peregrine/jetstream/api"
	"peregrine/jetstream/internal/shard/host"
	"peregrine/jetstream/internal/state/assignment"
	"peregrine/raft"
)

// state is a replica's lifecycle state. A stream without a group has no elections, so it never follows.
//
//	opening ─▶ following ─ Lead ─▶ starting ─▶ (salvaging) ─▶ (restoring) ─▶ recovering ─▶ leading ◀─▶ configuring
//	   │           ▲                  ▲                                                     │   ▲
//	   │           └──────────────────│───── Follow, from each state after Lead ────────────┘   └─▶ growing
//	   └──────── without a group ─────┘
//
// Clients reach the leader in the states leading, configuring and growing: host.Stream.Leads is true in exactly these.
// Hand-overs and repairs run independently of this state machine, and have their states in their own packages.
type state uint8

const (
	opening     state = iota // its store or group is being opened or created
	following                // it applies the entries of a leader, and answers direct gets when it has caught up
	starting                 // it is elected, and waits for a task and for the end of a repair
	salvaging                // it copies the readable messages of damaged replicas into a new group
	restoring                // it takes the archive of a restore
	recovering               // its leader starts the consumers and sources, and reads message ids
	leading                  // it serves clients
	configuring              // it serves clients, and applies a new configuration
	growing                  // its stream becomes a group, and tasks wait meanwhile
	failed                   // it cannot serve, see Replica.err; the controller was told
	closed                   // it has ended; another Replica may use its data
)

var stateNames = [...]string{
	"opening", "following", "starting", "salvaging", "restoring", "recovering", "leading", "configuring", "growing", "failed", "closed",
}

func (s state) String() string { return stateNames[s] }

// transitions lists a replica's state transitions and their causes. Lead, Follow, Replaced and Stopped are callbacks from
// its group; a group that leads calls Follow before the last two. The controller may close a replica in any state. The
// other causes are the events below.
var transitions = invariant.Transitions[state]{
	opening: {
		following, // the group is open
		starting,  // the store of a stream without a group is open
		failed,    // the data is damaged, is from a later version, or cannot be created
		closed,
	},
	following: {
		starting,  // Lead
		following, // Replaced: a snapshot or a reload has replaced the content
		failed,    // Stopped
		closed,
	},
	starting: {
		recovering, // startDue
		salvaging,  // startDue, after an operator has rescued the stream
		restoring,  // startDue, if a restore has created the stream
		following,  // Follow
		failed,     // startDue, if the entry of a stream without a group is unreadable
		closed,
	},
	salvaging: {
		recovering, // the last rangeSalvaged
		restoring,  // the last rangeSalvaged, if a restore has created the stream
		following,  // Follow
		closed,
	},
	restoring: {
		recovering, // the archive is complete
		following,  // Follow
		closed,
	},
	recovering: {
		leading,   // recovered
		following, // Follow, which a group also calls after a failed recovery
		failed,    // recovered with an error, for a stream without a group
		closed,
	},
	leading: {
		configuring, // an assignment has a new revision
		growing,     // an assignment gives the stream its first group
		following,   // Follow
		closed,
	},
	configuring: {
		leading,   // configured, also with a refusal
		following, // Follow
		closed,
	},
	growing: {
		leading,   // Lead; or the conversion has failed, and is tried again later
		following, // Replaced, before the first Lead
		failed,    // Stopped, before the first Lead
		closed,
	},
	failed: {
		opening, // an assignment, after errGrown; after other errors the controller opens a new Replica
		closed,
	},
}

// enter is the only writer of r.state.
func (r *Replica) enter(next state) {
	r.shard.CheckOwner()
	transitions.Enter(&r.state, next)
}

// An event is the end of a step that has waited for a task, the disk or a commit. It is valid only in the host.Epoch in
// which the step began. A new epoch begins whenever a replica enters the state following or starting.
type event any

type (
	// startDue is the task in which a leader may start. since is the time of the first such task, or 0.
	startDue struct{ since int64 }
	// rangeSalvaged is the end of one range of a salvage.
	rangeSalvaged struct{}
	// recovered is the end of the leader's start. restored ends a restore, and is nil without one.
	recovered struct{ restored func(error) }
	// configured is the leader's verdict on a revision.
	configured struct{ revision uint64 }
	// grown is the first task after the state growing.
	grown struct{}

	// The other events are commits. They change no state, and most of them go on to the controller.
	startCommitted    struct{}
	changeCommitted   struct{ revision uint64 }
	revisionCommitted struct {
		term     raft.Term
		revision uint64
	}
	refusalCommitted struct {
		revision uint64
		kept     *api.StreamConfig
		reason   *api.Error
	}
	infoCommitted struct {
		info   *api.StreamInfo
		inTime func() bool
		answer func(*api.StreamInfo)
	}
)

// step handles an event of the current epoch. err is the result of the step that it ends.
func (r *Replica) step(e event, err error) {
	switch e := e.(type) {
	case startDue:
		r.start(e)
	case rangeSalvaged:
		if err != nil {
			r.stepDown(err)
		} else {
			r.prepare()
		}
	case recovered:
		r.endRecovery(e, err)
	case configured:
		r.endConfiguring(e.revision, err)
	case grown:
		r.intake.Lead()
		r.reconcile()
		r.stream.Leader().AdviseElected()
	case startCommitted:
		r.data.reviewRetired(r.group)
	case changeCommitted:
		r.report(func(to assignment.ReplicaEvents) { to.Settled(e.revision) })
	case revisionCommitted:
		r.report(func(to assignment.ReplicaEvents) { to.Leads(e.term, e.revision) })
	case refusalCommitted:
		r.report(func(to assignment.ReplicaEvents) { to.Refused(e.revision, e.kept, e.reason) })
	case infoCommitted:
		if e.inTime() {
			e.answer(e.info)
		}
	default:
		panic(fmt.Sprintf("lifecycle: %T is no event", e))
	}
}

// expected is an event that has not happened yet. Its methods are the callbacks for the step.
type expected struct {
	replica *Replica
	epoch   host.Epoch
	event   event
}

func (r *Replica) expect(e event) expected { return expected{r, r.stream.Epoch(), e} }

// afterCommit fires an event when the stream's changes so far are committed.
func (r *Replica) afterCommit(e event) { r.stream.Out().Then(r.expect(e).happen) }

func (x expected) happen() { x.finish(nil) }

func (x expected) finish(err error) {
	if r := x.replica; r.stream.Epoch() == x.epoch && r.state != closed {
		r.step(x.event, err)
	}
}

// The parts of a replica ask for its state through these methods.

func (r *Replica) Follows() bool { return r.state == following }
func (r *Replica) Growing() bool { return r.state == growing }
func (r *Replica) Failed() bool  { return r.state == failed }
func (r *Replica) Closed() bool  { return r.state == closed }

// Elected reports whether the replica leads a group, from Lead to Follow.
func (r *Replica) Elected() bool { return r.log != nil }

// Replaying reports whether the engine has paused the store of a follower in the middle of a long entry.
func (r *Replica) Replaying() bool {
	return r.Follows() && r.stream.Asset().Messages.Paused() && !r.stream.Paused()
}

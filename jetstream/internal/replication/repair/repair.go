package repair

import (
	"errors"
	"slices"
	"time"

	"peregrine/internal/seams/peers"
	"peregrine/jetstream/internal/base/timers"
	"peregrine/jetstream/internal/shard/host"
	"peregrine/jetstream/store"
	"peregrine/raft"
)

// Group is the part of engine.Group that a repair uses.
type Group interface {
	Leads() bool
	Incomplete() bool
	Wanted(n int) []store.Seq
	Examine(store.Seq)
	Patch(records []byte) (taken int, err error)
	Damaged(error)
	Abandon(error)
}

// Peers are the other servers of a stream.
type Peers interface {
	Others() []peers.ServerID
	Up(peers.ServerID) bool
	Name(peers.ServerID) string
	// Encode fills in the stream and the group of a frame, and returns its bytes.
	Encode(Frame) []byte
	// Send may lose the frame.
	Send(to peers.ServerID, frame []byte)
}

// Replica is the local replica of the stream.
type Replica interface {
	Peers
	Group() Group
	Status() raft.Status
	// Working reports whether the replica is open and its group has not stopped.
	Working() bool
	// HasStore reports whether it is working and its store is in use, which it is not during a reload.
	HasStore() bool
	// Committed returns a store whose messages are all committed or awaiting this leader's commit, or nil.
	Committed() *store.Messages
	// Wants reports whether a message is known to be damaged.
	Wants(store.Seq) bool
	// SetDamaged lowers the replica's priority in elections, because an intact one makes the better leader.
	SetDamaged(bool)
	// HandOver tries to move the leadership to another replica.
	HandOver()
	// MayRemove reports whether the replica has a leader, which may still be recovering. Remove needs that.
	MayRemove() bool
	Remove(lost []store.Seq)
	// Repaired reports the end of a repair.
	Repaired(messages int)
}

// Repairer runs the repairs of one replica.
type Repairer struct {
	stream  host.Runner
	replica Replica
	running *repair // may be nil
}

// repair is the state of a running repair. It exists only while the replica has damage.
type repair struct {
	*Repairer
	group    Group
	asked    []store.Seq
	lacking  map[store.Seq][]peers.ServerID // the replicas that cannot supply a message, since the last timer
	intact   map[peers.ServerID]bool        // the replicas whose last answer has named no damage
	patched  int
	answered []peers.ServerID // since the last timer
	// These count timer ticks since the last message arrived, while the replica is incomplete.
	unanswered, refused, leading int
	waiting                      []func() // reads
	retry                        timers.Timer
}

const (
	// Retry is the time after which a question is repeated.
	Retry = 250 * time.Millisecond
	// One question has at most askedMax messages. Its answer ends after AnswerBytes.
	askedMax, AnswerBytes = 1024, 512 << 10
	// SuppliedMax is the size of the largest message that fits into an answer.
	SuppliedMax = 7 << 20
	// An incomplete replica gives up after refusedMax ticks in which all others have answered without a message, or after unansweredMax
	// ticks in which its group had a leader. An incomplete leader tries to transfer leadership for leadingMax ticks.
	refusedMax, unansweredMax, leadingMax = 12, 40, 8
)

var (
	errNoCopy     = errors.New("a block is damaged, and no other server supplies all its messages")
	errIncomplete = errors.New("a block is damaged together with its index")
)

// New returns a Repairer with nothing to do. It must not be copied after its first use.
func New(stream host.Runner, replica Replica) Repairer {
	return Repairer{stream: stream, replica: replica}
}

// Review begins a repair if the store wants messages. mayBegin is false while the store must not be used.
func (p *Repairer) Review(mayBegin bool) {
	group := p.replica.Group()
	if p.running == nil && mayBegin && (group.Incomplete() || len(group.Wanted(1)) > 0) {
		p.stream.Do(p.begin().ask)
	} else if p.running != nil && len(p.running.asked) == 0 {
		p.stream.Do(p.running.ask)
	}
}

// Await calls retry as a task when a repair has made progress, and after Retry at the latest.
func (p *Repairer) Await(retry func()) {
	r := p.begin()
	r.waiting = append(r.waiting, retry)
}

// AwaitMessage examines the place of a damaged message, and is then like Await.
func (p *Repairer) AwaitMessage(seq store.Seq, retry func()) {
	if !p.replica.Wants(seq) {
		p.replica.Group().Examine(seq)
	}
	p.Await(retry)
}

// Take handles a frame of the kind Answer. It runs as a task.
func (p *Repairer) Take(from peers.ServerID, answer *Frame) {
	if p.running != nil && p.replica.Committed() != nil {
		p.running.take(from, answer)
	}
}

// begin returns the running repair, which may be new.
func (p *Repairer) begin() *repair {
	if p.running == nil {
		r := &repair{Repairer: p, group: p.replica.Group(), lacking: map[store.Seq][]peers.ServerID{}, intact: map[peers.ServerID]bool{}}
		p.running = r
		r.retry = timers.New(r)
		p.replica.SetDamaged(true)
		p.stream.ArmIn(&r.retry, Retry)
	}
	return p.running
}

// ask runs as a task.
func (r *repair) ask() {
	r.asked = nil
	if r.running != r || r.replica.Committed() == nil {
		return
	}
	r.asked = r.group.Wanted(askedMax)
	if len(r.asked) == 0 {
		return
	}
	frame := r.replica.Encode(Frame{Kind: Question, Seqs: r.asked})
	for _, server := range r.replica.Others() {
		r.replica.Send(server, frame) // the timer repeats it
	}
	r.giveUp()
}

func (r *repair) take(from peers.ServerID, a *Frame) {
	r.intact[from] = len(a.Seqs) == 0
	n, err := r.group.Patch(a.Records)
	if err != nil {
		r.stream.Log().Warnf("JetStream %s cannot use the messages from server %s: %v", r.stream.Title(), r.replica.Name(from), err)
	}
	r.patched += n
	if n > 0 {
		r.unanswered, r.refused = 0, 0
		r.resumeReads()
		r.ask()
		return
	}
	if !slices.Contains(r.answered, from) {
		r.answered = append(r.answered, from)
	}
	// A replica beyond the window gets the newer messages only from a snapshot, and so only from this replica.
	status := r.replica.Status()
	behind := slices.ContainsFunc(status.Followers, func(f raft.FollowerStatus) bool {
		return f.Replica.Server() == from && f.Match+1 < status.First
	})
	for _, seq := range r.asked {
		if _, damaged := slices.BinarySearch(a.Seqs, seq); damaged || (behind && seq > a.Last) {
			r.lacking[seq] = append(r.lacking[seq], from)
		}
	}
	r.giveUp()
}

// giveUp makes a leader remove the messages that no replica can supply.
func (r *repair) giveUp() {
	others := r.replica.Others()
	if !r.replica.MayRemove() { // a leader that still recovers may be waiting for these messages
		return
	}
	var lost []store.Seq
	for _, seq := range r.asked {
		if r.replica.Wants(seq) && !slices.ContainsFunc(others, func(s peers.ServerID) bool { return !slices.Contains(r.lacking[seq], s) }) {
			lost = append(lost, seq)
		}
	}
	if len(lost) > 0 {
		r.stream.Log().Errorf("JetStream %s has lost %d messages between the sequences %d and %d: "+
			"they are damaged on all replicas (see docs/operations.md#messages-are-lost)",
			r.stream.Title(), len(lost), lost[0], lost[len(lost)-1])
		r.replica.Remove(lost)
		r.resumeReads()
	}
}

func (r *repair) resumeReads() {
	for _, retry := range r.waiting {
		r.stream.Do(retry)
	}
	r.waiting = nil
}

// Fire implements timers.Owner.
func (r *repair) Fire() (more bool) {
	clear(r.lacking)
	r.stream.Submit(r.review)
	return false
}

// review asks again, or ends the repair.
func (r *repair) review() {
	waited, working := len(r.waiting) > 0, r.replica.Working()
	r.resumeReads()
	if working && r.group.Incomplete() {
		r.reviewIncomplete()
	}
	r.answered = r.answered[:0]
	r.ask()
	if r.replica.HasStore() {
		_, _ = r.group.Patch(nil) // messages may have been removed
	}
	if working && (waited || len(r.asked) > 0 || !r.replica.HasStore() || r.group.Incomplete()) {
		r.stream.ArmIn(&r.retry, Retry)
		return
	}
	r.running = nil
	if working {
		r.replica.SetDamaged(false)
	}
	if r.patched > 0 && working {
		r.stream.Log().Warnf("JetStream %s has repaired %d damaged messages with copies from other servers (see docs/operations.md#damaged-data)",
			r.stream.Title(), r.patched)
		r.replica.Repaired(r.patched)
	}
}

// reviewIncomplete ends a leadership, because leading prevents the replica's reload. Later it also ends a wait that cannot succeed.
func (r *repair) reviewIncomplete() {
	if r.group.Leads() {
		r.leading++
		if r.leading > leadingMax {
			r.group.Damaged(errIncomplete)
		} else {
			r.replica.HandOver() // the timer tries again
		}
		return
	}
	if len(r.asked) == 0 {
		return
	}
	if !slices.ContainsFunc(r.replica.Others(), func(id peers.ServerID) bool { return !slices.Contains(r.answered, id) }) {
		r.refused++
	}
	// A replica that is down may have the only copy. Raft's leader may be waiting for that copy itself, and then sends no snapshot.
	down := slices.ContainsFunc(r.replica.Others(), func(id peers.ServerID) bool { return !r.replica.Up(id) })
	if leader := r.replica.Status().Leader; down && !r.intact[leader.Server()] {
		r.unanswered = 0
	} else if leader != 0 {
		r.unanswered++
	}
	if r.refused >= refusedMax || r.unanswered >= unansweredMax {
		r.group.Abandon(errNoCopy)
	}
}

// Title implements timers.Owner.
func (r *repair) Title() string { return r.stream.Title() }

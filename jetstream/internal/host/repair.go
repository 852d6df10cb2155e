package host

import (
	"errors"
	"io/fs"
	"slices"
	"time"

	"peregrine/internal/parts/peers"
	"peregrine/jetstream/internal/leader"
	"peregrine/jetstream/internal/output"
	"peregrine/jetstream/internal/reads"
	"peregrine/jetstream/internal/timers"
	"peregrine/jetstream/store"
	"peregrine/raft"
)

// A replica asks all other members for the messages that are damaged in its files. Reads of these messages wait
// meanwhile. If no replica has a message, the leader removes it and says so. If the index of the messages is damaged,
// too, the replica serves nothing until it has all of them, and is replaced if the others cannot supply one.

// repair is the work of a member on its damage. It exists only while there is some.
type repair struct {
	*member
	asked    []store.Seq
	lacking  map[store.Seq][]peers.ServerID // the members that cannot supply a message, since the last timer
	sound    map[peers.ServerID]bool        // the members whose last answer has named no damage
	patched  int
	answered []peers.ServerID // since the last timer
	// These count the timers since the last message has arrived, while the replica is incomplete.
	inVain, refused, leading int
	waiting                  []func() // reads
	retry                    timers.Timer
}

const (
	repairRetry = 250 * time.Millisecond
	// repairPatience is the time for which a read waits. Then a leader reloads, and a get fails.
	repairPatience = 5 * time.Second
	// startPatience is the time for which the start of a leader waits.
	startPatience = 2 * time.Second
	// After so many failed starts of a leader, the whole replica is replaced.
	damagedStartsMax = 8
	// One question has at most askedMax messages. Its answer ends after answerBytes.
	askedMax, answerBytes = 1024, 512 << 10
	// suppliedMax is the size of the largest message that fits into an answer.
	suppliedMax = 7 << 20
	// An incomplete replica gives up after refusedMax timers in which all others have answered without a message, or after
	// inVainMax timers in which its group had a leader. An incomplete leader tries to hand over for leadingMax timers.
	refusedMax, inVainMax, leadingMax = 12, 40, 8
)

var (
	errNoCopy     = errors.New("a block is damaged, and no other server supplies all its messages")
	errIncomplete = errors.New("a block is damaged together with its index")
)

// reviewDamage begins a repair if the store wants messages.
func (m *member) reviewDamage() {
	if m.repairing == nil && !m.closed && !m.stream.Paused() && (m.group.Incomplete() || len(m.group.Wanted(1)) > 0) {
		m.stream.Do(m.repair().ask)
	} else if r := m.repairing; r != nil && len(r.asked) == 0 {
		m.stream.Do(r.ask)
	}
}

func (m *member) repair() *repair {
	if m.repairing == nil {
		r := &repair{member: m, lacking: map[store.Seq][]peers.ServerID{}, sound: map[peers.ServerID]bool{}}
		m.repairing, r.retry = r, timers.New(r)
		m.group.Raft().SetReluctant(true) // a sound replica makes the better leader
		m.shard.armIn(&r.retry, repairRetry)
	}
	return m.repairing
}

// awaitRepair examines the place of a damaged message, and calls retry as a task when the read may work.
func (m *member) awaitRepair(seq store.Seq, retry func()) {
	if !m.stream.asset.Messages.Wants(seq) {
		m.group.Examine(seq)
	}
	r := m.repair()
	r.waiting = append(r.waiting, retry)
}

// promoteWhenSound lets a repair end before the leader starts, because its start may need the damaged messages. It runs as a task.
func (m *member) promoteWhenSound(role *output.Queue, since int64) {
	switch st := m.stream; {
	case st.out != role:
	case (m.group.Examining() || len(st.asset.Messages.Wanted(0, 1)) > 0) && m.shard.leaders.Now()-since < int64(startPatience):
		r := m.repair()
		r.waiting = append(r.waiting, func() { m.promoteWhenSound(role, since) })
	default:
		m.promote()
	}
}

// hasStore reports whether the member's store is that of a working replica.
func (m *member) hasStore() bool {
	return m.group != nil && !m.closed && m.group.Err() == nil && (m.stream.Leads() || m.term != 0 || m.group.Committed())
}

// committed returns messages that all are committed or wait for the commit of this leader, or nil.
func (m *member) committed() *store.Messages {
	switch {
	case m.group == nil || m.closed:
		return nil
	case m.group.Holdings() != nil:
		return m.group.Holdings()
	case m.hasStore():
		return m.stream.asset.Messages
	}
	return nil
}

// ask runs as a task.
func (r *repair) ask() {
	if r.asked = nil; r.repairing != r || r.committed() == nil {
		return
	}
	if r.asked = r.group.Wanted(askedMax); len(r.asked) == 0 {
		return
	}
	frame := appendSeqs(r.repairFrame(repairQuestion), r.asked)
	for _, server := range r.others() {
		r.cluster.config.Network.Send(server, peers.LaneRequests, frame) // the timer repeats it
	}
	r.giveUp()
}

func (m *member) others() (servers []peers.ServerID) {
	for _, id := range m.wanted.Replicas() {
		if id.Server() != m.self.Replica.Server() {
			servers = append(servers, id.Server())
		}
	}
	return servers
}

// supply answers the question of another member with committed messages. It runs as a task.
func (m *member) supply(to peers.ServerID, asked []store.Seq) {
	st, source := m.stream, m.committed()
	if source == nil {
		return
	}
	var damaged []store.Seq
	var views []store.View
	for _, seq := range asked {
		if first, _, lost := source.Run(seq); source.Wants(seq) || lost && first == seq {
			damaged = append(damaged, seq)
		} else if v, err := source.Stored(seq); err == nil && v.Size() <= suppliedMax {
			if views = append(views, v); reads.Size(views) >= answerBytes {
				break
			}
		}
	}
	_, last := source.Bounds()
	frame, role, failure := appendSeqs(appendSeq(m.repairFrame(repairAnswer), last), damaged), st.out, new(error)
	m.shard.config.Read(reads.Job{Views: views, Failure: failure, Done: func(msgs []store.Message) {
		var missed []store.Seq
		for i := range msgs {
			if msgs[i].Seq == 0 {
				missed = append(missed, views[i].Seq())
			} else {
				frame = store.AppendPatch(frame, &msgs[i])
			}
		}
		st.Do(func() {
			if st.out != role || m.committed() != source || len(frame) > peers.FrameBytesMax {
				return
			}
			exists := func(seq store.Seq) bool { first, _, _ := source.Run(seq); return first == seq }
			if i := slices.IndexFunc(missed, exists); i >= 0 && source == st.asset.Messages && (errors.Is(*failure, store.ErrCorrupt) || errors.Is(*failure, fs.ErrNotExist)) {
				m.group.Examine(missed[i])
			}
			st.out.Then(func() { m.cluster.config.Network.Send(to, peers.LaneRequests, frame) })
		})
	}})
}

// take handles an answer. It runs as a task.
func (r *repair) take(from peers.ServerID, a *repairMessage) {
	if r.repairing != r || r.committed() == nil {
		return
	}
	r.sound[from] = len(a.seqs) == 0
	n, err := r.group.Patch(a.records)
	if err != nil {
		r.shard.config.Env.Log.Warnf("JetStream %s cannot use the messages from server %s: %v", r.title(), r.cluster.serverName(from), err)
	}
	if r.patched += n; n > 0 {
		r.inVain, r.refused = 0, 0
		r.resumeReads()
		r.ask()
		return
	}
	if !slices.Contains(r.answered, from) {
		r.answered = append(r.answered, from)
	}
	// A member beyond the window gets the newer messages only from a snapshot, and so only from this replica.
	status := r.group.Raft().Status()
	behind := slices.ContainsFunc(status.Followers, func(f raft.FollowerStatus) bool {
		return f.Replica.Server() == from && f.Match+1 < status.First
	})
	for _, seq := range r.asked {
		if _, damaged := slices.BinarySearch(a.seqs, seq); damaged || behind && seq > a.last {
			r.lacking[seq] = append(r.lacking[seq], from)
		}
	}
	r.giveUp()
}

// giveUp makes a leader remove the messages that no member can supply.
func (r *repair) giveUp() {
	st, others := r.stream, r.others()
	if r.term == 0 || !st.led() { // a leader that still recovers may be waiting for these messages
		return
	}
	var lost []store.Seq
	for _, seq := range r.asked {
		if st.asset.Messages.Wants(seq) && !slices.ContainsFunc(others, func(s peers.ServerID) bool { return !slices.Contains(r.lacking[seq], s) }) {
			lost = append(lost, seq)
		}
	}
	if len(lost) > 0 {
		r.shard.config.Env.Log.Errorf("JetStream %s has lost %d messages between the sequences %d and %d: they are damaged on all replicas",
			r.title(), len(lost), lost[0], lost[len(lost)-1])
		st.leader.GiveUp(lost)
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
	r.stream.submit(task{do: r.review})
	return false
}

// review asks again, or ends the repair.
func (r *repair) review() {
	waited, working := len(r.waiting) > 0, r.group != nil && !r.closed && r.group.Err() == nil
	r.resumeReads()
	if working && r.group.Incomplete() {
		r.reviewIncomplete()
	}
	r.answered = r.answered[:0]
	if r.ask(); r.hasStore() {
		_, _ = r.group.Patch(nil) // messages may have been removed
	}
	if working && (waited || len(r.asked) > 0 || !r.hasStore() || r.group.Incomplete()) {
		r.shard.armIn(&r.retry, repairRetry)
		return
	}
	if r.repairing = nil; working {
		r.drain() // ends the reluctance, unless it has another reason
	}
	if r.patched > 0 && working {
		r.shard.config.Env.Log.Warnf("JetStream %s has repaired %d damaged messages with copies from other servers", r.title(), r.patched)
		r.reportRepair(r.patched)
	}
}

// reviewIncomplete ends a leadership, which keeps the replica from its reload, and later a wait that is in vain.
func (r *repair) reviewIncomplete() {
	if r.group.Leads() {
		if r.leading++; r.leading > leadingMax {
			r.group.Damaged(errIncomplete)
		} else {
			_ = r.handOver(0) // the timer tries again
		}
		return
	}
	if len(r.asked) == 0 {
		return
	}
	if !slices.ContainsFunc(r.others(), func(id peers.ServerID) bool { return !slices.Contains(r.answered, id) }) {
		r.refused++
	}
	// A member that is down may have the only copy. Raft's leader may be waiting for that copy itself, and then sends no snapshot.
	down := slices.ContainsFunc(r.others(), func(id peers.ServerID) bool { return !r.cluster.config.View.Up(id) })
	if leader := r.group.Raft().Leader(); down && !r.sound[leader.Server()] {
		r.inVain = 0
	} else if leader != 0 {
		r.inVain++
	}
	if r.refused >= refusedMax || r.inVain >= inVainMax {
		r.group.Abandon(errNoCopy)
	}
}

// Title implements timers.Owner.
func (r *repair) Title() string { return r.title() }

// reportRepair counts a repair and publishes its advisory. 0 messages mean that the whole replica is copied again.
func (m *member) reportRepair(messages int) {
	m.cluster.repairs.Add(1)
	out := m.shard.output.Queue(nil)
	for _, advisory := range leader.RepairAdvisories(m.shard.config.Env, m.stream.handle, messages) {
		out.Add(0, advisory)
	}
}

package intake

import (
	"slices"
	"time"

	"peregrine/internal/seams/peers"
	"peregrine/jetstream/internal/base/timers"
	"peregrine/jetstream/internal/shard/host"
	"peregrine/jetstream/internal/state/assignment"
	"peregrine/jetstream/internal/transport/wire"
)

// Replica is the local replica of the stream.
type Replica interface {
	Assignment() *assignment.Stream
	// Values returns nil while the stream has no group.
	Values() Values
	// LeavesCluster reports whether a successor in another cluster may have copies of the publishes.
	LeavesCluster() bool
}

// Shared is common to the intakes of one shard.
type Shared struct {
	*Router
	flushedIn uint64 // the last turn in which the shard has sent results
	flushDue  bool   // the next turn sends further ones
}

// An Intake serves the producers of one stream. It implements host.Numbered.
type Intake struct {
	shared  *Shared
	stream  *host.Stream
	replica Replica
	lead    *leadership // nil until a leader has results or gets a record
}

// leadership is the state of an intake during one leadership.
type leadership struct {
	*Intake
	table
	token    uint64
	gaps     uint64 // output.Queue.Gaps at the beginning
	servedAt int64  // steady time of the last batch
	sweeper  timers.Timer
	waiting  waitingRequests
}

// idleTime is the time after which a leader asks a silent producer to confirm its results. The deletion costs an entry.
const idleTime = 10 * time.Second

// New returns the intake of a replica. It must not be copied after its first use.
func New(shared *Shared, st *host.Stream, r Replica) Intake {
	return Intake{shared: shared, stream: st, replica: r}
}

// Lead runs as a task when the stream's leader has started, and again when the stream has become a group.
func (in *Intake) Lead() {
	in.shared.led.Store(in.replica.Assignment().ID, in.stream)
	unused := in.lead == nil
	if l := in.leadership(); len(l.rows) > 0 {
		in.stream.ArmIn(&l.sweeper, idleTime)
	} else if unused {
		in.lead = nil
	}
}

// End is called after the end of a leadership.
func (in *Intake) End() {
	in.shared.led.CompareAndDelete(in.replica.Assignment().ID, in.stream)
	in.forget()
}

func (in *Intake) forget() {
	if l := in.lead; l != nil {
		in.lead = nil
		in.stream.Disarm(&l.sweeper)
		l.waiting.releaseAll()
	}
}

// ServedWithin reports whether the leader has recently served a batch.
func (in *Intake) ServedWithin(d time.Duration) bool {
	return in.lead != nil && in.stream.Shard().Now()-in.lead.servedAt < int64(d)
}

// leadership returns the current state. It runs in a task of a stream that leads.
func (in *Intake) leadership() *leadership {
	values := in.replica.Values()
	gaps := in.stream.Out().Gaps()
	if l := in.lead; l != nil && l.gaps == gaps {
		if l.values == nil && values != nil {
			l.replicate(values)
		}
		return l
	}
	in.forget() // a failed log has dropped output, so the table names messages that are not safe
	l := &leadership{Intake: in, token: in.shared.Env.Random() | 1<<63, gaps: gaps}
	l.id = l.token
	if voters := in.replica.Assignment().InitialVoters; values != nil && len(voters) > 0 {
		l.table = loadTable(values, uint64(voters[0])) // a group that begins again has a new generation
	}
	l.sweeper = timers.New(l)
	l.waiting = waitingRequests{stream: in.stream, timer: timers.New(&l.waiting)}
	in.lead = l
	return l
}

// Serve implements host.Numbered.
func (in *Intake) Serve(from peers.ServerID, encoded []byte) {
	record, _ := wire.Parse(encoded) // Router.Receive has encoded it
	if !in.stream.Leads() || !in.leadership().serve(from, &record) {
		in.shared.sendNow(from, record.Rejection(0))
	}
}

// Decline implements host.Numbered.
func (in *Intake) Decline(from peers.ServerID, encoded []byte) {
	if record, _ := wire.Parse(encoded); record.Kind == wire.Hello || record.Kind == wire.Batch {
		in.shared.sendNow(from, record.Rejection(wire.Stalled))
	}
}

// serve returns false if the producer has to begin again with a Hello.
func (l *leadership) serve(from peers.ServerID, record *wire.Record) bool {
	r := l.find(from)
	if r != nil && r.start < record.Start {
		l.remove(r)
		r = nil
	}
	if r != nil {
		if r.start > record.Start {
			return false
		}
		r.heardAt = l.stream.Shard().Now()
		l.confirm(r, record.Low)
	}
	switch {
	case record.Kind == wire.Confirm:
	case record.Kind == wire.Hello:
		return l.welcome(from, r, record)
	case r == nil || !r.welcomed || record.Token != l.token:
		return false
	case record.Kind == wire.Rebuffer:
		l.rebuffer(r, record)
	case record.Number > r.next:
		return false
	case record.Kind == wire.Poll:
		r.reported = record.Low
		l.reportAfterCommit(r)
	default:
		return l.serveBatch(r, record)
	}
	return true
}

// welcome admits a member of this server's cluster. r may be nil.
func (l *leadership) welcome(from peers.ServerID, r *row, hello *wire.Record) bool {
	view := l.shared.View
	member := view.Server(from)
	if member == nil || member.Cluster != view.ClusterOf(view.Self()) {
		return false
	}
	if r == nil {
		r = &row{server: from, start: hello.Start, joined: member.Joined, next: hello.Low}
		l.rows = append(l.rows, r)
	}
	r.welcomed = true
	r.reported = hello.Low
	answer := l.record(wire.Welcome, r)
	answer.Attempt = hello.Attempt
	answer.Number = l.id
	answer.Low = r.rebuffered
	l.shared.sendNow(from, answer)
	return true
}

// record returns a record for a producer, with its current credit.
func (l *leadership) record(kind wire.Kind, r *row) wire.Record {
	credit := l.shared.grant()
	if host.ConsumersStarve(l.stream) {
		credit.Stream = credit.Paced
	}
	return wire.Record{Kind: kind, Stream: l.replica.Assignment().ID, Start: r.start, Token: l.token,
		StreamCredit: uint64(credit.Stream), PeerCredit: uint64(credit.Peer)}
}

// Title implements timers.Owner.
func (l *leadership) Title() string { return l.stream.Title() }

// Fire implements timers.Owner.
func (l *leadership) Fire() (more bool) {
	l.stream.Do(l.sweep)
	return false
}

// sweep empties the table of an idle stream (I4).
func (l *leadership) sweep() {
	if l.lead != l {
		return
	}
	view := l.shared.View
	for _, r := range slices.Clone(l.rows) {
		if view.Head().Revision >= r.joined && view.Server(r.server) == nil {
			l.remove(r)
		}
		if len(r.results) == 0 {
			r.results = nil
			continue
		}
		l.stream.ArmIn(&l.sweeper, idleTime)
		if l.stream.Shard().Now()-r.heardAt >= int64(idleTime/2) {
			l.shared.sendNow(r.server, l.record(wire.Ask, r))
		}
	}
}

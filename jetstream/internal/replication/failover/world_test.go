package failover

import (
	"encoding/binary"
	"testing"
	"time"

	"peregrine/internal/base/memory"
	"peregrine/internal/seams/peers"
	"peregrine/jetstream/internal/shard/host"
	"peregrine/jetstream/internal/shard/shardtest"
	"peregrine/jetstream/internal/transport/fabric"
	"peregrine/jetstream/internal/transport/notes"
	"peregrine/raft"
)

var a, b, c = raft.NewReplicaID(1, 0), raft.NewReplicaID(2, 0), raft.NewReplicaID(3, 0)

// world is the replica b of the stream S, with the consumer C. It is also the replica's group.
type world struct {
	*shardtest.Shard
	stream    *host.Stream
	replica   *shardtest.Replica
	successor *Successor

	status raft.Status
	silent time.Duration // of the other servers; 0: they are up
	closed bool
	pulls  []byte // the value of the group
	notes  [][]byte
}

// opened returns a replica that knows no leader yet.
func opened(t *testing.T) *world {
	w := &world{Shard: shardtest.New(t), status: raft.Status{Term: 1}}
	w.stream = w.NewStream("S", nil)
	w.replica = w.Join(w.stream, nil)
	w.successor = New(&Shared{Peer: w.peer, CopyBytes: new(memory.Counter)}, w.stream, w)
	w.successor.group = w
	w.replica.Deliveries = w.successor.Deliveries
	w.successor.shared.CopyBytes.Attach(w.successor.shard.Config().Budget.Pool(memory.PullCopies))
	w.AddConsumer(w.stream, `,"max_ack_pending":2`)
	w.replica.Follow()
	return w
}

// following returns a replica that has seen the election of a for term 2.
func following(t *testing.T) *world {
	w := opened(t)
	w.elect(a)
	return w
}

// leading returns a replica that has succeeded a, and leads in term 3.
func leading(t *testing.T) *world {
	w := following(t)
	w.win()
	w.Pass(time.Minute)
	w.Want()
	return w
}

func (w *world) Self() raft.ReplicaID   { return b }
func (w *world) Follows() bool          { return w.status.Leader != b }
func (w *world) Failed() bool           { return false }
func (w *world) Closed() bool           { return w.closed }
func (w *world) Raft() raftReplica      { return w }
func (w *world) Leader() raft.ReplicaID { return w.status.Leader }
func (w *world) Status() raft.Status    { return w.status }
func (w *world) Committed() bool        { return true }
func (w *world) Value(string) []byte    { return w.pulls }
func (w *world) Tell(note []byte)       { w.tell("tell", note) }
func (w *world) TellLate(note []byte)   { w.tell("tell late", note) }

func (w *world) Term() raft.Term {
	if w.Follows() {
		return 0
	}
	return w.status.Term
}

func (w *world) SetValue(_ string, value []byte) {
	w.pulls = value
	w.Record("list has pulls: %v", value != nil)
}

func (w *world) tell(how string, note []byte) {
	w.notes = append(w.notes, append([]byte(nil), note...))
	kind, body := notes.Cut(note)
	le := binary.LittleEndian
	if kind == notes.NoCopies {
		w.Record("%s: %d answers in term %d", how, raft.ReplicaID(le.Uint64(body)).Server(), le.Uint64(body[8:]))
	}
}

func (w *world) peer(peers.ServerID) (fabric.PeerStatus, bool) {
	return fabric.PeerStatus{Connected: true, Up: w.silent == 0, Silent: w.silent}, true
}

func (w *world) do(f func()) { w.Do(w.stream, f) }

// elect changes raft's leader. 0 is none.
func (w *world) elect(leader raft.ReplicaID) {
	w.status.Leader = leader
	if leader != 0 {
		w.status.Term++
	}
	w.do(w.successor.WatchLeader)
}

// win makes the replica the leader after a failure. A hand-over has the pull requests in held.
func (w *world) win(held ...string) {
	w.elect(b)
	w.start(false, held...)
}

// start starts the leader of an elected replica.
func (w *world) start(handedOver bool, held ...string) {
	answered := map[string]bool{}
	for _, reply := range held {
		answered[reply] = true
	}
	w.replica.Lead()
	w.do(func() { w.successor.Succeed(answered, a, handedOver) })
}

// hear passes the notes of another replica to this one.
func (w *world) hear(from *world) {
	for _, note := range from.notes {
		w.do(func() { w.successor.Hear(note) })
	}
}

// keep passes a pull request to the replica, as a loop does.
func (w *world) keep(reply, body string) (done bool) {
	return w.successor.KeepPull([]byte("C"), shardtest.Incoming(host.PullPrefix+"S.C", reply, body))
}

func (w *world) wantCopies(want bool) {
	w.T.Helper()
	if bytes := w.successor.shared.CopyBytes.Load(); (bytes != 0) != want || w.successor.hasCopies() != want {
		w.T.Fatalf("the copies have %d bytes", bytes)
	}
}

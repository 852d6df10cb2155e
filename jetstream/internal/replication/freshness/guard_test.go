package freshness

import (
	"strings"
	"testing"
	"time"

	"peregrine/internal/seams/peers"
	"peregrine/jetstream/api"
	"peregrine/jetstream/internal/base/port"
	"peregrine/jetstream/internal/shard/host"
	"peregrine/jetstream/internal/shard/shardtest"
	"peregrine/jetstream/internal/state/assignment"
	"peregrine/jetstream/internal/state/queues"
	"peregrine/jetstream/internal/transport/fabric"
	"peregrine/jetstream/internal/transport/watermarks"
	"peregrine/raft"
)

var self, other = raft.NewReplicaID(1, 0), raft.NewReplicaID(2, 0)

const (
	answered = "get: v"
	passedOn = shardtest.GetSubject + ": empty"
	refused  = "get: 503"
)

// world is a replica of the stream S, whose key k has the value v with the sequence 1. It is also the replica's group.
type world struct {
	*shardtest.Shard
	stream  *host.Stream
	replica *shardtest.Replica
	guard   *Guard
	writes  *watermarks.Table

	leader                 raft.ReplicaID
	heard, applied         raft.Index
	asked, answered        uint64        // numbers of ReadIndex requests
	silent                 time.Duration // of the other servers
	installing, replaying  bool
	subscribed, catchingUp bool
	closed                 bool
}

func leading(t *testing.T, change func(*api.StreamConfig)) *world {
	w := &world{Shard: shardtest.New(t), leader: self, heard: 5, applied: 5}
	start := w.Env.Now()
	find := func(string, []byte) *assignment.Stream { return w.Assignment() }
	w.writes = watermarks.New(find, func() time.Duration { return time.Duration(w.Env.Now() - start) })
	w.stream = w.NewStream("S", change)
	w.guard = New(&Shared{Writes: w.writes, Peer: w.peer}, w.stream, w)
	w.guard.group, w.replica = w, w.Join(w.stream, w.guard)
	w.Namespace.Subscribed[shardtest.GetSubject] = true
	w.Publish(w.stream, "", "v")
	w.Pass(time.Minute)
	return w
}

// following returns a follower that has caught up.
func following(t *testing.T) *world {
	w := leading(t, nil)
	w.replica.Follow()
	w.elect(other)
	w.Pass(currentRetry)
	w.Want("subscribed true")
	return w
}

func (w *world) Assignment() *assignment.Stream {
	return &assignment.Stream{ID: 1, Account: "A", Group: 9}
}

func (w *world) Self() raft.ReplicaID            { return self }
func (w *world) Elected() bool                   { return w.leader == self }
func (w *world) Follows() bool                   { return w.leader != self && !w.closed }
func (w *world) Growing() bool                   { return false }
func (w *world) Failed() bool                    { return false }
func (w *world) Closed() bool                    { return w.closed }
func (w *world) Replaying() bool                 { return w.replaying }
func (w *world) Raft() raftReplica               { return w }
func (w *world) Committed() bool                 { return !w.installing }
func (w *world) Readable() bool                  { return !w.installing && !w.catchingUp && w.leader != 0 }
func (w *world) HasMessagesAt(i raft.Index) bool { return w.applied >= i }
func (w *world) Leader() raft.ReplicaID          { return w.leader }
func (w *world) Horizon() raft.Index             { return w.heard }
func (w *world) Tip() raft.Index                 { return w.applied }
func (w *world) Answered() uint64                { return w.answered }
func (w *world) Confirms(x raft.Witness) bool    { return x.Term == 3 }

func (w *world) Witness() (raft.Witness, bool) {
	return raft.Witness{Group: 9, Replica: self, Term: 3}, true
}

func (w *world) Quorum(heard func(raft.ServerID) bool) bool { return heard(other.Server()) }

func (w *world) AskCommit(number uint64) {
	w.asked = number
	w.Record("read index")
}

func (w *world) Resubscribe() {
	if w.subscribed != w.guard.Current() {
		w.subscribed = !w.subscribed
		w.Record("subscribed %v", w.subscribed)
	}
}

func (w *world) peer(id peers.ServerID) (fabric.PeerStatus, bool) {
	return fabric.PeerStatus{Connected: true, Up: true, Silent: w.silent}, id != 0
}

// tell passes an event of the group to the guard. Its timer fires only once at the same time.
func (w *world) tell(event func()) {
	w.Pass(time.Microsecond)
	w.Do(w.stream, event)
}

func (w *world) elect(leader raft.ReplicaID) {
	w.leader = leader
	w.tell(w.guard.Review)
}

func (w *world) apply(index raft.Index) {
	w.applied = index
	w.tell(w.guard.Applied)
}

// answer answers the last ReadIndex request.
func (w *world) answer() {
	w.answered = w.asked
	w.tell(w.guard.Review)
}

type ownClient struct{ port.Client }

func (ownClient) Own() bool { return true }

func ownGet() *port.Incoming {
	in := shardtest.Incoming(shardtest.GetSubject, "get", "")
	in.Client = ownClient{}
	return in
}

func (w *world) send(in *port.Incoming) {
	w.Post(func(b *host.Batch) port.Verdict { return b.AddDirectGet(w.stream, in) })
}

// get sends a direct get of a client of this server.
func (w *world) get() { w.send(ownGet()) }

// acknowledge lets the acknowledgement of a publish pass this server.
func (w *world) acknowledge(seq string) {
	w.writes.Acknowledged("A", []byte(`{"stream":"S","seq":`+seq+`}`))
}

func TestGetWaitsOnlyForTheEntriesThatCameBeforeIt(t *testing.T) {
	w := following(t)
	w.get()
	w.Want(answered)
	w.heard = 7
	if w.guard.Fresh(ownGet()) {
		t.Error("a loop may answer from an old state")
	}
	w.get()
	w.Want()
	w.heard = 9
	w.apply(6)
	w.Want()
	w.apply(7)
	w.Want(answered)
}

func TestGetsKeepTheirOrder(t *testing.T) {
	w := following(t)
	w.send(shardtest.Incoming(shardtest.GetSubject, "unknown watermark", ""))
	w.get()
	w.Want("read index")
	if w.guard.Fresh(ownGet()) {
		t.Error("a loop may overtake a held get")
	}
	w.answer()
	w.Want("unknown watermark: v", answered)
}

func TestGetShowsTheWritesOfItsClient(t *testing.T) {
	w := following(t)
	w.acknowledge("1")
	w.get()
	w.Want(answered) // the sequence is proof enough

	w.acknowledge("2")
	w.get()
	w.get()
	w.Want("read index") // one request serves both
	w.heard = 6
	w.answer()
	w.Want()
	w.apply(6)
	w.Want(answered, answered)

	w.Pass(time.Millisecond)
	w.writes.Changed("A", "S")
	w.get()
	w.Want("read index")
	w.answer()
	w.Want(answered)
}

func TestAnswerToAnEarlierRequestProvesNoLaterWrite(t *testing.T) {
	w := following(t)
	w.writes.Changed("A", "S")
	w.get()
	w.Pass(time.Millisecond)
	w.writes.Changed("A", "S")
	w.get()
	w.Want("read index")
	w.answer()
	w.Want("read index", answered)
	w.answer()
	w.Want(answered)
}

func TestGetOfAnotherServerBringsItsWatermark(t *testing.T) {
	w := following(t)
	w.send(shardtest.Incoming(shardtest.GetSubject, "get", "", "Peregrine-Written: 1 1 0"))
	w.Want(answered)
	w.send(shardtest.Incoming(shardtest.GetSubject, "get", "", "Peregrine-Written: 2 1 0"))
	w.Want("read index")
	w.Pass(readIndexRetry + currentRetry)
	w.Want("read index")
	w.answer()
	w.Want(answered)
}

func TestLeaderOfAnEarlierReleaseIsNotAsked(t *testing.T) {
	w := following(t)
	w.Env.Levels = new(peers.Levels)
	w.writes.Changed("A", "S")
	w.get()
	w.Want(answered)
	w.acknowledge("2")
	w.get()
	w.Pass(lagTimeout)
	w.Want()
	w.Pass(2 * currentRetry)
	w.Want("subscribed false", passedOn)
}

// The other servers may have elected another leader.
func TestSilenceNeedsAReadIndex(t *testing.T) {
	for _, w := range []*world{leading(t, nil), following(t)} {
		w.silent = contactTime - 1
		w.Pass(time.Second)
		w.get()
		w.Want(answered)
		w.silent = contactTime
		w.Pass(contactReuse)
		w.get()
		w.Want("read index")
		w.answer()
		w.Want(answered)
	}
}

func TestLaggingFollowerPassesGetsOnUntilItHasCaughtUp(t *testing.T) {
	w := following(t)
	w.heard, w.catchingUp = 7, true
	w.get()
	w.Pass(lagTimeout)
	w.Want()
	w.Pass(2 * currentRetry)
	w.Want("subscribed false", passedOn)
	w.get()
	w.Want(passedOn)
	w.Namespace.Subscribed[shardtest.GetSubject] = false
	w.get()
	w.Want(refused)

	w.catchingUp = false
	w.Pass(time.Second) // it still lacks the entry that it has missed
	w.Want()
	w.apply(7)
	w.Pass(currentRetry)
	w.Want("subscribed true")
}

// No other replica has the entry sooner.
func TestGetWaitsLongerForASlowLeader(t *testing.T) {
	w := following(t)
	w.heard = 7
	w.get()
	w.Pass(getTimeout - time.Millisecond)
	w.Want()
	w.Pass(currentRetry)
	w.Want("subscribed false", passedOn)
}

func TestGetWaitsForAnElection(t *testing.T) {
	w := following(t)
	w.elect(0)
	w.get()
	w.Pass(electionWait / 2)
	w.Want()
	w.elect(other)
	w.Want("read index") // the get has come while another replica may have led
	w.answer()
	w.Want(answered)
}

func TestFollowerWithoutALeader(t *testing.T) {
	w := following(t) // all other servers have ended
	w.elect(0)
	w.Pass(electionWait + currentRetry)
	w.get()
	w.Want(answered)
	w.acknowledge("2")
	w.get()
	w.Want(refused)

	w = following(t) // the leader still has its subscriptions, so it may take writes
	w.Namespace.Subscribed["$JS.ACK.S._._._._._._"] = true
	w.elect(0)
	w.get()
	w.Pass(electionWait + currentRetry)
	w.Want("subscribed false", refused)
}

func TestFollowerAnswersFromNoUnfinishedState(t *testing.T) {
	w := following(t)
	w.replaying = true
	w.get()
	w.Pass(currentRetry)
	w.Want()
	w.replaying = false
	w.Pass(currentRetry)
	w.Want(answered)

	w.installing = true
	w.get()
	w.Want("subscribed false", passedOn)
}

func TestHeldGetsAreBounded(t *testing.T) {
	w := following(t)
	w.heard = 7
	const n = 4
	for range n + 1 {
		w.send(shardtest.Incoming(shardtest.GetSubject, "get", "", "Peregrine-Written: 0 0 0", "X: "+strings.Repeat("x", getsHeldMax/n)))
		w.Run()
	}
	w.Want("subscribed false", passedOn)
	w.apply(7)
	if got := strings.Join(w.Take(), ","); strings.Count(got, answered) != n || w.guard.shared.held != 0 {
		t.Errorf("%d bytes are held after %s", w.guard.shared.held, got)
	}
}

func TestFormerLeaderRemembersWhatItHasAcknowledged(t *testing.T) {
	w := leading(t, nil)
	w.Do(w.stream, w.guard.NoteLed)
	if got := w.writes.Watermark("A", []byte("S"), 1); got.Seq != 1 {
		t.Errorf("watermark %+v", got)
	}
}

func TestOnlyAnotherServerIsAWitness(t *testing.T) {
	w := leading(t, func(c *api.StreamConfig) { c.Metadata = map[string]string{queues.Reads: "strong"} })
	header := func() []byte { return w.writes.AppendHeader(nil, "A", []byte(shardtest.GetSubject), nil) }
	w.guard.OfferWitness(true)
	witness, old := header(), []byte("NATS/1.0\r\nPeregrine-Witness: 9 1 2\r\n\r\n")
	w.guard.OfferWitness(false)
	if g := w.guard; !g.Witnessed(witness, false) || g.Witnessed(witness, true) || g.Witnessed(old, false) || g.Witnessed(header(), false) {
		t.Error("only the present term of another server is a proof")
	}
	w.replica.Follow()
	if w.guard.Witnessed(witness, false) {
		t.Error("a follower takes a witness")
	}
}

// Scaling or a move closes a replica while it holds a get, and another get is on its way.
func TestClosedReplicaPassesGetsOn(t *testing.T) {
	for deleted, want := range map[bool]string{false: passedOn, true: refused} {
		w := following(t)
		w.heard = 6
		w.get()
		w.Want()
		w.closed = true
		w.replica.Deleted = deleted
		w.tell(w.guard.Reset)
		w.tell(w.Resubscribe)
		w.Pass(currentRetry)
		w.Want("subscribed false", want)
		w.get()
		w.Want(want)
	}
}

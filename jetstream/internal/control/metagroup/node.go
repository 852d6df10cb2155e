package metagroup

import (
	"cmp"
	"encoding/json"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"peregrine/internal/formats/storedir"
	"peregrine/internal/seams/peers"
	"peregrine/jetstream/api"
	"peregrine/jetstream/internal/base/budget"
	"peregrine/jetstream/internal/base/port"
	"peregrine/jetstream/internal/control/bootstrap"
	"peregrine/jetstream/internal/state/assignment"
	"peregrine/raft"
)

// Network is the part of the fabric that a Node uses.
type Network interface {
	peers.Sender
	SetCluster(id peers.ClusterID)
	Disconnect(peer peers.ServerID, reason error)
}

// Config has the parts of a server that a Node uses.
type Config struct {
	// AccountChanged follows Node.AccountChanged. It may be nil.
	AccountChanged func(account string)

	Env *port.Env
	// Clock is a monotonic clock.
	Clock func() time.Duration
	// Do runs f on the controller, in the order of the calls. Any goroutine may call it.
	Do      func(f func())
	Network Network
	Cluster *peers.Cluster // for tags, the count of servers and Announce
	File    *bootstrap.File
	View    *assignment.View // nil: a new one
	Group   assignment.Group
	Host    assignment.Host
	// PreexistingStreams may be nil. Imported is nil unless they come from a member of a nats-server cluster.
	PreexistingStreams PreexistingStreams
	Imported           *storedir.Member
	// Reserve takes the name and the subjects of an offered stream on the meta leader, until release is called.
	Reserve func(account string, cfg *api.StreamConfig, created time.Time) (release func(), err *api.Error)
	// LoadAccount makes the server look for an account that has streams here and no JetStream yet. It must not
	// block, and may be nil.
	LoadAccount func(name string)
	// Advise publishes the advisory about the creation, update or deletion of a stream. It may be nil.
	Advise func(account, stream, action string)
	// Linked is called when another server has a new leaf link in an account. It may be nil.
	Linked func(account string)
	// ReachChanged follows a change of assignment.View.BetterConnected. It may be nil.
	ReachChanged func()

	UniqueTag   string
	MaxHAAssets func() int          // a reload can change it; may be nil
	DiskFull    func() bool         // may be nil
	Refused     func() budget.Kinds // may be nil
	Overfull    func() bool         // may be nil
}

// Owner is the controller. All calls run on it.
type Owner interface {
	// Enabled reports whether an account has JetStream on this server.
	Enabled(account string) bool
	// Capacity returns the limits and the usage of this server, in reported bytes.
	Capacity() Capacity
	// LocalUsage calls visit for each account.
	LocalUsage(visit func(account string, u Usage))
	// UsageChanged reports another result of Node.RemoteUsage.
	UsageChanged(account string)
	// StreamChanged reports that the committed assignment under a name has changed.
	StreamChanged(account, name string)
	// Led reports that a stream has a new leader, on any server.
	Led(s *assignment.Stream)
	// Followed reports that this server has stopped leading a stream.
	Followed(s *assignment.Stream)
	// BeginRestore starts to receive the archive of a stream that this server leads, and returns the subject for it. After a
	// success, the owner must call Node.EndRestore.
	BeginRestore(s *assignment.Stream, replica assignment.Replica, client json.RawMessage) (subject string, err *api.Error)
	// Elected reports that this server has become the meta leader.
	Elected()
	// Removed reports that an operator has removed this server.
	Removed()
}

// Node is one server's part in the meta group.
type Node struct {
	config   Config
	env      *port.Env
	self     peers.ServerID
	level    peers.Level // of this server
	view     *assignment.View
	backlog  atomic.Int64 // bytes of the frames that wait for the controller
	stopped  atomic.Bool
	watchers []func() // fixed at Start

	malformed        atomic.Pointer[error]
	waiting, unfit   atomic.Pointer[string] // explanations for the monitor
	fsync, peerFsync atomic.Int64           // the fsync time here, and the longest one of the others

	// Owned by the controller.
	owner        Owner
	identity     bootstrap.Identity
	bootstrapper *bootstrap.Bootstrapper
	members      raft.Members // of the meta group
	lead         *leaderState // nil unless this server is the meta leader
	avoids       []string     // accounts whose streams this server should not lead
	slow         bool         // this server is short of CPU, or was recently

	// The state machines; state.go has their transitions.
	membership membership
	replica    replicaState

	// Each of these flags is set at most once in a run, whatever the states are.
	current  bool // the view has caught up with a meta leader
	draining bool // it gives up the meta leadership and takes no new streams
	removed  bool // by an operator

	peers       map[peers.ServerID]*peer // the servers that have connected in this run, and this one
	syncs       syncs
	questions   questions
	local       localStreams
	preexisting preexistingState

	consumers consumerCounts

	levels     featureLevels
	clock      clockState
	advisories advisories
	dedupe     dedupeWindow
	rescue     rescueState
	stalled    stallState
	splitBrain splitBrain
	reach      reachState
}

const (
	tickInterval = 250 * time.Millisecond
	// answerTime bounds the wait for the leader of a stream. A wait for a commit ends with the meta leadership.
	answerTime = 10 * time.Second
)

// New returns a node that does nothing until Start.
func New(config Config) *Node {
	id := config.File.Identity()
	n := &Node{config: config, env: config.Env, self: id.Server, view: cmp.Or(config.View, assignment.NewView(id.Server)), identity: id,
		peers: map[peers.ServerID]*peer{}}
	n.syncs.node = n
	n.local.node = n
	n.preexisting.node = n
	n.consumers.node = n
	n.levels.node = n
	n.clock.node = n
	n.rescue.node = n
	n.stalled.node = n
	n.splitBrain.node = n
	n.questions = questions{node: n, open: map[uint64]*question{}}
	n.view.SetMeta(assignment.MetaStatus{Since: n.env.Now()})
	if id.Cluster != 0 {
		membershipTransitions.Enter(&n.membership, joined)
	}
	n.level = cmp.Or(n.env.Level, peers.LevelLatest)
	n.env.Levels.Reset()
	n.local.init()
	n.advisories = advisories{node: n, pending: map[uint64]*pendingAdvisory{}, answered: map[uint64]bool{}}
	n.preexisting.find()
	n.bootstrapper = bootstrap.New(bootstrap.Options{
		Identity: id, Name: n.env.ServerName, Random: n.env.Random, CountServers: config.Cluster.CountServers,
		Site: n.env.ClusterName, Gateways: config.Cluster.Gateways, Leaf: config.Cluster.Leaf,
		Store: n.store, Changed: n.greetAll, Joined: n.joined, Logf: n.env.Log.Warnf,
	}, config.Clock())
	return n
}

// View returns the committed state. Any goroutine may call it.
func (n *Node) View() *assignment.View { return n.view }

// Notify has f called on the controller after changes of the view. It must be called before Start.
func (n *Node) Notify(f func()) { n.watchers = append(n.watchers, f) }

// SetOwner names the controller. It must be called before Start, and before the first frame can arrive.
func (n *Node) SetOwner(owner Owner) {
	n.owner = owner
	n.peers[n.self] = &peer{state: peerMember, usage: map[string]Usage{}}
}

// Start opens the meta group, or begins to look for a cluster. Any goroutine may call it.
func (n *Node) Start() {
	n.do(func() {
		n.local.findStored()
		if n.membership != bootstrapping {
			n.openGroup()
		}
		n.syncs.await(nil)
		n.tick()
	})
}

// Stop ends all work. Any goroutine may call it.
func (n *Node) Stop() { n.stopped.Store(true) }

// Drain makes this server give up the meta leadership, and keeps new streams away from it. Any goroutine may call it.
func (n *Node) Drain() {
	n.do(func() {
		n.draining = true
		n.shareStatus()
		if n.lead != nil {
			n.lead.handOver()
		}
	})
}

func (n *Node) do(f func()) {
	n.config.Do(func() {
		if !n.stopped.Load() {
			f()
		}
	})
}

func (n *Node) tick() {
	now := n.config.Clock()
	n.bootstrapper.Step(now)
	n.rescue.tick(now)
	n.watchDuplicateNames()
	n.clock.tick()
	n.splitBrain.tick(now)
	n.stalled.tick(now)
	n.reach.tick(n, now)
	n.renewReplica()
	n.preexisting.reconcile(now)
	n.shareStatus()
	n.shareUsage()
	for _, id := range sortedKeys(n.peers) {
		if n.peers[id].missed {
			n.greet(id)
		}
	}
	n.syncs.expire(now)
	n.questions.expire(now)
	n.local.retryFailed(now)
	n.advisories.reconcile()
	n.dedupe.forget(now)
	n.view.ExpireStopping(now)
	if n.lead != nil {
		n.lead.tick(now)
	}
	n.env.After(tickInterval-now%tickInterval, func() { n.do(n.tick) }) // together with the heartbeats
}

// store changes the identity file beside the controller.
func (n *Node) store(change func(*bootstrap.Identity), done func(bootstrap.Identity, error)) {
	n.env.Go(func() {
		id, err := n.config.File.Update(change)
		n.do(func() { done(id, err) })
	})
}

// joined runs when the cluster of this server is durable.
func (n *Node) joined(id bootstrap.Identity) {
	membershipTransitions.Enter(&n.membership, joined)
	n.identity = id
	if id.InitialVoters[0] == n.self {
		n.env.Log.Noticef("JetStream has founded cluster %016x with %d servers", uint64(id.Cluster), len(id.InitialVoters))
	} else {
		n.env.Log.Noticef("JetStream has joined cluster %016x", uint64(id.Cluster))
	}
	n.config.Network.SetCluster(id.Cluster)
	n.shareStatus()
	for _, peer := range sortedKeys(n.peers) {
		n.admit(peer)
	}
	n.openGroup()
}

func (n *Node) openGroup() {
	others := n.identity.InitialReplicas()
	for _, id := range sortedKeys(n.peers) {
		if r := n.peers[id].status.Replica; r != 0 && id != n.self && !slices.Contains(others, r) {
			others = append(others, r)
		}
	}
	n.rescue.excludeLost()
	n.config.Group.Open(n.identity.Replica(), n.identity.InitialReplicas(), others, groupEvents{n})
}

// renewReplica gives the replica of the meta group a new generation, after it has lost state.
func (n *Node) renewReplica() {
	if n.replica != replicaLost {
		return
	}
	replicaTransitions.Enter(&n.replica, replicaRenewing)
	next := n.identity.Generation + 1
	n.store(func(id *bootstrap.Identity) { id.Generation = next }, func(id bootstrap.Identity, err error) {
		if err != nil {
			replicaTransitions.Enter(&n.replica, replicaLost)
			n.env.Log.Errorf("JetStream cannot join the meta group again: %v", err)
			return
		}
		replicaTransitions.Enter(&n.replica, replicaOpen)
		n.identity = id
		n.openGroup()
		n.shareStatus()
	})
}

// groupEvents implements assignment.GroupEvents.
type groupEvents struct{ *Node }

func (n groupEvents) Loaded(all []assignment.Change) {
	d := n.decode(all)
	n.view.Complete(&d)
	n.apply(d)
}

func (n groupEvents) Committed(batch []assignment.Change) { n.apply(n.decode(batch)) }

func (n groupEvents) Changed(status raft.Status, leading bool) {
	if n.replica == replicaUnknown {
		replicaTransitions.Enter(&n.replica, replicaOpen)
	}
	n.members = status.Members
	if ls := n.lead; ls != nil && (!leading || ls.term != status.Term) {
		n.lead = nil
		n.env.Log.Noticef("JetStream cluster: this server is no longer the metadata leader: %v", status.Cause)
		n.shareStatus()
		ls.close()
	}
	if leading && n.lead == nil {
		n.lead = newLeaderState(n.Node, status.Term)
		n.lead.completeRescue()
		n.shareStatus()
		n.owner.Elected()
	}
	n.serversChanged()
}

func (n groupEvents) Lost(err error) {
	n.env.Log.Warnf("JetStream copies the meta state from the other servers: %v", err)
	n.Changed(raft.Status{Cause: raft.CauseResigned}, false)
	if !n.lacksReplica() {
		replicaTransitions.Enter(&n.replica, replicaLost)
	}
	n.renewReplica()
}

func (n *Node) decode(changes []assignment.Change) assignment.Delta {
	d, err := assignment.Decode(changes)
	if err != nil {
		n.env.Log.Errorf("JetStream ignores a part of the meta state: %v", err)
		n.malformed.CompareAndSwap(nil, &err)
	}
	return d
}

// Malformed returns the error of the first record that this run has left out of the view, or nil. Any goroutine may call it.
func (n *Node) Malformed() error {
	if err := n.malformed.Load(); err != nil {
		return *err
	}
	return nil
}

// apply acts on committed changes. A replica that has joined again may report older state than the view has.
func (n *Node) apply(d assignment.Delta) {
	if d.Head == nil || d.Head.Revision <= n.view.Head().Revision || n.leaving() {
		return
	}
	ids := sortedKeys(d.Streams)
	var touched []*assignment.Stream
	for _, id := range ids {
		if s := n.view.ByID(id); s != nil {
			touched = append(touched, s)
		} else if s = d.Streams[id]; s != nil {
			touched = append(touched, s)
		}
	}
	n.advisories.noteCommitted(d)
	n.dedupe.note(d, n.config.Clock())
	floor := n.rescue.floor()
	n.view.Apply(d)
	if n.rescue.floor() != floor {
		n.rescue.excludeLost()
	}
	n.noteRemoval(d)
	n.recountUsage(d.Servers)
	if len(d.Servers) > 0 {
		n.levels.update()
	}
	for _, id := range append(sortedKeys(d.Tombstones), ids...) {
		n.local.match(id)
	}
	for _, s := range touched {
		n.owner.StreamChanged(s.Account, s.Name())
	}
	if n.lead != nil {
		n.lead.committed(d.Head.Revision)
	}
	n.syncs.finish()
	n.notify()
}

// serversChanged runs after a change of a node status, of the servers that are up, or of the members of the meta group.
func (n *Node) serversChanged() {
	var leader peers.ServerID
	var term raft.Term
	for id, p := range n.peers {
		if p.member() && n.view.Up(id) && p.status.Leads > term {
			leader = id
			term = p.status.Leads
		}
	}
	meta := n.view.Meta()
	elected := leader != meta.Leader
	if elected {
		meta.Leader = leader
		meta.Since = n.env.Now()
		n.logLeader(leader)
	}
	meta.Members = n.members
	meta.Current = n.current
	n.view.SetMeta(meta)
	n.levels.update()
	if n.lead != nil {
		n.lead.reviewServers()
	}
	if elected || term != n.syncs.term {
		n.syncs.term = term
		n.addressLeader()
		n.advisories.reconcile()
	}
	n.notify()
}

// addressLeader repeats everything that the meta leader has not dealt with.
func (n *Node) addressLeader() {
	n.syncs.restart()
	n.local.repeatReports()
}

func (n *Node) logLeader(leader peers.ServerID) {
	switch leader {
	case 0:
		n.env.Log.Noticef("JetStream cluster no metadata leader")
	case n.self:
		n.env.Log.Noticef("Self is new JetStream cluster metadata leader")
	default:
		n.env.Log.Noticef("JetStream cluster new metadata leader: %s/%s", n.peers[leader].statement.Name, n.peers[leader].status.Cluster)
	}
}

func (n *Node) notify() {
	for _, f := range n.watchers {
		f()
	}
}

func sortedKeys[K ~uint64 | ~string, V any](m map[K]V) []K { return slices.Sorted(maps.Keys(m)) }

package metagroup

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"peregrine/internal/formats/storedir"
	"peregrine/internal/seams/peers"
	"peregrine/jetstream/api"
	"peregrine/jetstream/internal/state/assignment"
	"peregrine/jetstream/internal/state/joining"
	"peregrine/jetstream/internal/state/replica"
)

// A server may have streams from before it joined the cluster: those of a single server, or imported replicas of a
// nats-server cluster. It offers each of them to the meta leader, which assigns the stream to that server. Further
// replicas follow as in any scaling. For imported replicas, gather.go first finds the best one.
//
//	found ─▶ (gather ─▶ merge consumers) ─▶ offer ─▶ commit ─▶ PreexistingStreams.Adopt, Host.Open
//	                                          └─▶ refused: kept, reported, and offered again
//
// No step is recorded but the assignment and the id in the stream's entry. After a crash the steps are repeated.

// PreexistingStreams are the streams from before this server joined the cluster. Callbacks run on the controller.
type PreexistingStreams interface {
	Unoffered() []*replica.Stored
	ReadConsumers(s *replica.Stored, done func([]joining.Consumer))
	SetConsumers(s *replica.Stored, list []joining.Consumer, done func(error))
	Adopt(s *replica.Stored, id assignment.ID)
	Discard(s *replica.Stored, done func())
}

// preexistingStream is one such stream.
type preexistingStream struct {
	streamName
	stored *replica.Stored
	placed *storedir.Placed // nil unless it is an imported replica

	// offered is the configuration to offer. It is nil until an imported replica has proved to be the best one.
	offered   *api.StreamConfig
	skipped   []string // the old servers whose imported replicas were not compared
	missing   []string // the old servers that it waits for
	gathering *gathering
	due       time.Duration // of the next step
	yields    bool          // another server has a better replica
	busy      bool          // the host works on it
	gone      bool          // it is adopted or discarded
	// accountDue ends the wait for a resolver to load the account; 0: the wait has not begun.
	accountDue time.Duration
	// reason tells why the stream is not served. With kept, that is final unless an operator acts.
	reason string
	kept   bool
}

// preexistingState brings the streams from before into the cluster. gather.go has its methods for imported replicas.
type preexistingState struct {
	node *Node

	all    []*preexistingStream // ordered by the engine's id
	byName map[streamName][]*preexistingStream
	imported
}

// offer asks the meta leader to assign a stream to the sender.
type offer struct {
	Account string            `json:"account"`
	Created time.Time         `json:"created"`
	Config  *api.StreamConfig `json:"config"`
	Revised bool              `json:"revised,omitempty"` // the stream has another configuration so far
	assignment.Offer
}

// refusal answers an offer.
type refusal struct {
	Account string     `json:"account"`
	Name    string     `json:"name"`
	Created time.Time  `json:"created"`
	Error   *api.Error `json:"error"`
}

const (
	// offerRetry is the time after which an offer is made again.
	offerRetry = 2 * time.Second
	// offersMax bounds the offers of one tick.
	offersMax = 256
)

func (pre *preexistingState) find() {
	n := pre.node
	if n.config.PreexistingStreams == nil {
		return
	}
	pre.startImported()
	list := n.config.PreexistingStreams.Unoffered()
	slices.SortFunc(list, func(a, b *replica.Stored) int { return cmp.Compare(a.ID, b.ID) })
	pre.byName = map[streamName][]*preexistingStream{}
	for _, s := range list {
		b := &preexistingStream{streamName: streamName{s.Entry.Account, s.Entry.Config.Name}, stored: s}
		pre.all = append(pre.all, b)
		pre.byName[b.streamName] = append(pre.byName[b.streamName], b)
		b.placed = pre.placed[b.streamName]
		switch {
		case s.Offline != "":
			pre.keep(b, s.Offline)
		case n.config.Imported == nil:
			b.offered = &s.Entry.Config
		case b.placed == nil || b.placed.Copy == nil:
			b.placed = nil
			pre.keep(b, "the nats-server cluster did not list it")
		}
	}
	if len(list) > 0 {
		n.env.Log.Noticef("JetStream brings %d streams into its cluster. They are served when the cluster has a leader", len(list))
	}
}

// is reports whether an assignment is for this stream, and not only for its name.
func (b *preexistingStream) is(s *assignment.Stream) bool {
	if b.placed != nil {
		return s.Offer != nil && s.Offer.Origin == b.placed.Origin
	}
	return s.Offer != nil && s.Offer.Origin == "" && s.Created.Equal(b.stored.Entry.Created)
}

// isFor reports whether the data of an assignment begins with this server's stream.
func (pre *preexistingState) isFor(b *preexistingStream, s *assignment.Stream) bool {
	n := pre.node
	m, hasReplica := s.On(n.self)
	l := n.local.streams[s.ID]
	return b.is(s) && b.stored.Offline == "" && s.Offer.Server == n.env.ServerName && hasReplica &&
		(l == nil || (!l.hasData && l.replica == nil)) &&
		(s.Group == 0 || (len(s.InitialVoters) == 1 && s.InitialVoters[0] == m.Replica))
}

// adopt runs before a replica is opened.
func (pre *preexistingState) adopt(l *localStream, s *assignment.Stream) {
	for _, b := range pre.byName[l.streamName] {
		if !b.gone && pre.isFor(b, s) {
			pre.node.config.PreexistingStreams.Adopt(b.stored, s.ID)
			l.hasData, b.gone = true, true
			pre.node.env.Log.Noticef("JetStream stream '%s > %s' has joined the cluster", b.account, b.name)
		}
	}
}

// reconcile takes the next step for each stream that is due.
func (pre *preexistingState) reconcile(now time.Duration) {
	pre.all = slices.DeleteFunc(pre.all, func(b *preexistingStream) bool {
		if b.gone {
			pre.endGathering(b)
			pre.byName[b.streamName] = slices.DeleteFunc(pre.byName[b.streamName], func(other *preexistingStream) bool { return other == b })
		}
		return b.gone
	})
	if !pre.node.current {
		return
	}
	pre.reconcileImported(now)
	offers := 0
	for _, b := range pre.all {
		switch s := pre.node.view.Stream(b.account, []byte(b.name)); {
		case b.busy:
		case s != nil && b.is(s):
			pre.yield(b, s)
		case now < b.due:
		case b.offered != nil && offers < offersMax:
			offers++
			pre.sendOffer(b, now)
		case b.offered == nil && b.placed != nil && !b.kept:
			pre.gather(b, now)
		}
	}
	pre.pumpGatherings()
}

// yield handles a stream that the cluster has taken. Only an imported replica is ever deleted, because nats-server's
// files still have it.
func (pre *preexistingState) yield(b *preexistingStream, s *assignment.Stream) {
	pre.endGathering(b)
	b.offered, b.yields = nil, !pre.isFor(b, s)
	skipped := s.Offer != nil && slices.Contains(s.Offer.Skipped, pre.peer)
	switch {
	case !b.yields:
		if !pre.node.owner.Enabled(b.account) && !pre.awaitsAccount(b) {
			pre.keep(b, "its account has no JetStream on this server")
		}
	case b.placed == nil:
		pre.keep(b, fmt.Sprintf("the cluster has another copy of this stream, from server %q", s.Offer.Server))
	case b.placed.Copy.Progress > s.Offer.Progress:
		pre.keep(b,
			fmt.Sprintf("the cluster went on without this server from sequence %d, and lacks the later messages of this replica, up to %d",
				s.Offer.Progress, b.placed.Copy.Progress))
	case skipped && b.placed.Copy.Progress > 0 && len(b.placed.Consumers) > 0:
		pre.keep(b, "the cluster went on without this server, and has all messages of this replica, but not the positions of its consumers")
	case pre.node.view.Leader(s.ID) != 0:
		pre.discard(b, func() {})
	}
}

func (pre *preexistingState) discard(b *preexistingStream, done func()) {
	b.gone = true
	pre.node.config.PreexistingStreams.Discard(b.stored, done)
}

func (pre *preexistingState) sendOffer(b *preexistingStream, now time.Duration) {
	n := pre.node
	b.due = now + offerRetry
	o := &offer{Account: b.account, Created: b.stored.Entry.Created, Config: b.offered, Revised: !b.offered.Equal(&b.stored.Entry.Config)}
	o.Server = n.env.ServerName
	o.Bytes = int64(b.stored.Bytes)
	if b.placed != nil {
		o.Origin = b.placed.Origin
		o.Progress = b.placed.Copy.Progress
		o.Skipped = b.skipped
		o.Holders = b.placed.Servers
	}
	n.send(n.view.Meta().Leader, &message{Offer: o})
}

func (pre *preexistingState) hear(from peers.ServerID, m *message) {
	switch {
	case m.Offer != nil && pre.node.lead != nil:
		pre.node.lead.hearOffer(from, m.Offer)
	case m.Refusal != nil:
		pre.hearRefusal(m.Refusal)
	case m.AskInventory != nil:
		pre.hearAskInventory(from, m.AskInventory)
	case m.Inventory != nil:
		pre.hearInventory(from, m.Inventory)
	}
}

// hearOffer runs on the meta leader. An offer without an answer is made again.
func (ls *leaderState) hearOffer(from peers.ServerID, m *offer) {
	n := ls.node
	if ls.servers[from] == nil || m.Config == nil || !api.ValidName(m.Config.Name) || n.config.Reserve == nil {
		return
	}
	if s := n.Decided(m.Account, m.Config.Name); s != nil && s.Offer != nil && s.Offer.Origin == m.Origin &&
		(m.Origin != "" || s.Created.Equal(m.Created)) {
		return // the sender will see the assignment
	}
	refuse := func(err *api.Error) {
		if err != nil && err.Code != api.ErrClusterNotAvail {
			n.send(from, &message{Refusal: &refusal{m.Account, m.Config.Name, m.Created, err}})
		}
	}
	release, err := n.config.Reserve(m.Account, m.Config, m.Created)
	if err != nil && err.Code == api.ErrNotEnabledForAccount {
		ls.awaited.add(m.Account, m.Config.Name, n.config.Clock())
		n.local.loadAccount(m.Account)
	} else {
		ls.awaited.remove(m.Account, m.Config.Name)
	}
	if err != nil {
		refuse(err)
		return
	}
	ls.head.LastID++
	s := &assignment.Stream{ID: ls.head.LastID, Account: m.Account, Created: m.Created, Config: m.Config, Revision: 1, Offer: &m.Offer}
	s.Assigned = []assignment.AssignedReplica{ls.newReplica(s, from)}
	if m.Revised {
		s.Revision++
	}
	s = ls.filled(s)
	ls.noteShort(s)
	if m.Origin == "" {
		s.Offer.Accepted = n.env.Time().Unix()
		ls.spreading.add(s, from, n.config.Clock())
	}
	ls.put(s, func(err *api.Error) {
		release()
		refuse(err)
	})
}

func (pre *preexistingState) hearRefusal(m *refusal) {
	for _, b := range pre.byName[streamName{m.Account, m.Name}] {
		if b.gone || b.offered == nil || m.Error == nil || !b.stored.Entry.Created.Equal(m.Created) {
			continue
		}
		if m.Error.Code == api.ErrNotEnabledForAccount && pre.awaitsAccount(b) {
			b.due = min(b.due, pre.node.config.Clock()+offerRetry/8)
			continue
		}
		switch m.Error.Code {
		case api.ErrStreamNameExist:
			pre.keep(b, "the cluster has another stream of this name. This one is served as soon as that stream is deleted")
		case api.ErrStreamSubjectOverlap:
			pre.keep(b,
				fmt.Sprintf("another stream of the cluster has some of its subjects %q. "+
					"This one is served as soon as that stream is changed or deleted", b.offered.Subjects))
		default:
			pre.keep(b, m.Error.Description)
		}
	}
}

// accountPatience is the time that a resolver gets for an account. After it, the account's streams no longer delay the cluster.
const accountPatience = 15 * time.Second

// awaitsAccount reports whether the stream's account may lack JetStream only because a resolver has not loaded it yet.
func (pre *preexistingState) awaitsAccount(b *preexistingStream) bool {
	n := pre.node
	if n.config.LoadAccount == nil {
		return false
	}
	if b.accountDue == 0 {
		b.accountDue = n.config.Clock() + accountPatience
		n.local.loadAccount(b.account)
	}
	return n.config.Clock() < b.accountDue
}

// keep reports that a stream is not served.
func (pre *preexistingState) keep(b *preexistingStream, reason string) {
	b.kept = true
	if b.reason != reason {
		b.reason = reason
		pre.node.env.Log.Warnf("JetStream stream '%s > %s' stays on the disk of this server, and is not served: "+
			"%s (see docs/operations.md#data-is-kept-and-not-served)", b.account, b.name, reason)
	}
}

// unserved lists the streams that have not joined the cluster.
func (pre *preexistingState) unserved() (list []assignment.Stored) {
	for _, b := range pre.all {
		if !b.gone {
			list = append(list, assignment.Stored{ID: b.id(), Account: b.account, Name: b.name,
				Reason: cmp.Or(b.reason, "it is being offered to the cluster")})
		}
	}
	return list
}

// id names a stream without an assignment for operators. It is far above the ids of assignments, and exact in JSON.
func (b *preexistingStream) id() assignment.ID { return assignment.ID(1<<52 | b.stored.ID%(1<<52)) }

// deleteKept deletes a stream that the cluster has not taken, because an operator asks for that.
func (pre *preexistingState) deleteKept(id assignment.ID, done func(*api.Error)) {
	i := slices.IndexFunc(pre.all, func(b *preexistingStream) bool {
		return b.id() == id && !b.gone && !b.busy && (b.kept || (pre.complete && b.offered == nil))
	})
	if i < 0 {
		done(api.ErrStreamNotFound.Err())
		return
	}
	b := pre.all[i]
	pre.node.env.Log.Noticef("JetStream deletes the unassigned data of stream '%s > %s' (id %d)", b.account, b.name, id)
	pre.discard(b, func() { done(nil) })
}

// offering reports whether the cluster has yet to decide about a stream of this server. A replica that is left over after
// an import may wait for old servers that are gone for good, so it does not count.
func (pre *preexistingState) offering() bool {
	return slices.ContainsFunc(pre.all, func(b *preexistingStream) bool {
		return !b.gone && !b.kept && (b.offered != nil || (!b.yields && !pre.complete))
	})
}

// Joining returns what this server waits for before the cluster has all streams from before, or "".
func (n *Node) Joining() string {
	switch missing := n.preexisting.awaitedServers(); {
	case len(missing) > 0:
		return fmt.Sprintf("waits for the imported streams of the nats-server peers %q", missing)
	case n.preexisting.offering():
		return "brings its streams into the cluster"
	case n.config.Imported != nil && !n.preexisting.complete:
		return "waits until the other servers have brought their streams into the cluster"
	}
	return ""
}

// checkJoining refuses a new stream while a server may still bring one of its name. Many clients create their streams
// whenever they miss them.
func (n *Node) checkJoining() *api.Error {
	for _, id := range sortedKeys(n.peers) {
		p := n.peers[id]
		reason := p.status.Joining.Reason
		if id == n.self {
			reason = n.Joining()
		}
		if p.member() && reason != "" {
			err := *api.ErrClusterNotAvail.Err()
			err.Description += fmt.Sprintf(": server %q %s", p.statement.Name, reason)
			return &err
		}
	}
	return nil
}

// awaitedStreams has the offers that the meta leader has refused because their account has no JetStream yet, by account and name, with
// the time of the last one. In operator mode, an account arrives with its JWT, and its clients come before the next offer.
type awaitedStreams map[string]map[string]time.Duration

// awaitedMax is the time without an offer after which the stream or its server counts as gone.
const awaitedMax = 15 * offerRetry

func (a *awaitedStreams) add(account, name string, now time.Duration) {
	if *a == nil {
		*a = awaitedStreams{}
	}
	if (*a)[account] == nil {
		(*a)[account] = map[string]time.Duration{}
	}
	(*a)[account][name] = now
}

func (a *awaitedStreams) remove(account, name string) {
	delete((*a)[account], name)
	if len((*a)[account]) == 0 {
		delete(*a, account)
	}
}

// check refuses a new stream of an account with such offers, because it could take their names or subjects.
func (a *awaitedStreams) check(account string, now time.Duration) *api.Error {
	for _, at := range (*a)[account] {
		if now-at < awaitedMax {
			err := *api.ErrClusterNotAvail.Err()
			err.Description += ": a server brings streams of this account into the cluster"
			return &err
		}
	}
	delete(*a, account)
	return nil
}

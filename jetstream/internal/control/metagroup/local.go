package metagroup

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"peregrine/jetstream/api"
	"peregrine/jetstream/internal/state/assignment"
	"peregrine/raft"
)

// localStreams holds the streams that have a replica or data on this server.
type localStreams struct {
	node *Node

	streams   map[assignment.ID]*localStream
	questions map[assignment.ID][]openQuestion
	// deleting counts the deletions under way. A new stream of the same name waits for them.
	deleting map[streamName]int
	loading  map[string]time.Duration // when an account without JetStream is looked for again
	warned   map[string]bool          // the unknown accounts that the log has named
	retries  []retry                  // streams to create again, oldest first
	restores []retry                  // streams that may wait for an archive in vain, oldest first
	failures map[assignment.ID]string // of replicas of groups, as the other servers were told
}

type streamName struct{ account, name string }

type retry struct {
	id assignment.ID
	at time.Duration
}

// retryTime is the time until a stream that could not be created is tried again.
const retryTime = 5 * time.Second

// localStream is the local replica of a stream, or its data.
type localStream struct {
	node *Node
	id   assignment.ID
	streamName
	hasData bool // it was stored at the start, or has led
	state   dataState

	// The rest is set while the replica is open.
	replica  assignment.Replica
	opening  *replicaEvents
	assigned *assignment.Stream
	leads    bool
	term     raft.Term
	revision uint64 // of the configuration with which it leads
	settled  uint64 // a revision
	failure  *api.Error
	lost     raft.ReplicaID
	empty    assignment.Emptiness
	refused  uint64 // a revision
	refusal  *api.Error
	kept     *api.StreamConfig
	restore  restoreState
}

func (local *localStreams) init() {
	local.streams = map[assignment.ID]*localStream{}
	local.questions = map[assignment.ID][]openQuestion{}
	local.failures = map[assignment.ID]string{}
	local.deleting = map[streamName]int{}
	local.loading = map[string]time.Duration{}
	local.warned = map[string]bool{}
}

func (local *localStreams) findStored() {
	for _, s := range local.node.config.Host.Stored() {
		local.streams[s.ID] = &localStream{node: local.node, id: s.ID, streamName: streamName{s.Account, s.Name}, hasData: true}
	}
}

// Leads reports whether this server leads a stream, and has told its consumers to the controller.
func (n *Node) Leads(id assignment.ID) bool {
	l := n.local.streams[id]
	return l != nil && l.leads
}

// Failure returns the reason why the local replica of a stream is not served, or nil.
func (n *Node) Failure(id assignment.ID) *api.Error {
	if l := n.local.streams[id]; l != nil {
		return l.failure
	}
	return nil
}

// Unassigned lists the data on this server that belongs to no replica of a stream.
func (n *Node) Unassigned() (list []assignment.Stored) {
	for id, l := range n.local.streams {
		if l.state == dataUnassigned {
			list = append(list, assignment.Stored{ID: id, Account: l.account, Name: l.name})
		}
	}
	slices.SortFunc(list, func(a, b assignment.Stored) int { return cmp.Compare(a.ID, b.ID) })
	return append(list, n.preexisting.unserved()...)
}

// DeleteUnassigned deletes data that Unassigned lists.
func (n *Node) DeleteUnassigned(id assignment.ID, done func(*api.Error)) {
	l := n.local.streams[id]
	if l == nil || l.state != dataUnassigned {
		n.preexisting.deleteKept(id, done)
		return
	}
	n.env.Log.Noticef("JetStream deletes the unassigned data of stream '%s > %s' (id %d)", l.account, l.name, id)
	l.deleteThen(func() { done(nil) })
}

// AccountChanged opens or closes the replicas of an account, after it has got or lost JetStream.
func (n *Node) AccountChanged(account string) {
	delete(n.local.loading, account)
	if changed := n.config.AccountChanged; changed != nil {
		changed(account)
	}
	for _, s := range n.view.Streams(account) {
		n.local.match(s.ID)
	}
}

// matchAll runs when the view has become current. Deletions come first, because they may free names.
func (local *localStreams) matchAll() {
	for _, t := range local.node.view.Tombstones() {
		local.match(t.ID)
	}
	for _, id := range sortedKeys(local.streams) {
		local.match(id)
	}
	for _, s := range local.node.view.All() {
		local.match(s.ID)
	}
}

// match makes the local state of one stream agree with the view.
func (local *localStreams) match(id assignment.ID) {
	n := local.node
	if !n.current {
		return
	}
	s := n.view.ByID(id)
	tombstone := n.view.Tombstone(id)
	l := local.streams[id]
	hasReplica := s != nil && slices.Contains(s.Servers(), n.self)
	released := s != nil && slices.Contains(s.Released, n.self)
	if l == nil && (hasReplica || released || (tombstone != nil && slices.Contains(tombstone.Servers, n.self))) {
		l = &localStream{node: n, id: id}
		local.streams[id] = l
		if s != nil {
			l.streamName = streamName{s.Account, s.Name()}
		}
	}
	switch {
	case l == nil || l.state == dataDeleting:
	case l.state == dataDeleted && tombstone == nil && !released:
		delete(local.streams, id)
		local.match(id)
	case l.state == dataDeleted:
		l.sendReport() // a tombstone may have followed the release
	case tombstone != nil:
		l.delete()
	case released:
		l.close()
		l.dispose(func(done func()) { n.config.Host.Release(id, s.Removal, done) })
	case !hasReplica:
		l.tellFailure("")
		l.keepUnassigned()
		if s != nil {
			n.config.Host.Retire(id, s.Generation)
		}
	case s.Unsupported != "":
		l.close()
		n.env.Log.Warnf("JetStream stream '%s > %s' is offline: %s (see docs/operations.md#a-stream-is-offline)", s.Account, s.Name(),
			s.Unsupported)
	case !n.owner.Enabled(s.Account):
		l.close()
		if s.Group != 0 {
			l.tellFailure(fmt.Sprintf("account %q has no JetStream on that server", s.Account))
		}
		local.loadAccount(s.Account)
		local.warnUnknown(s.Account)
	case l.replica == nil:
		l.tellFailure("")
		l.open(s)
	case l.assigned != s:
		before := l.assigned
		l.assigned = s
		if l.leads && s.BootstrapGeneration() != before.BootstrapGeneration() && s.Removal == s.BootstrapGeneration() {
			l.announce()
		}
		l.replica.Assign(s)
		if !s.Restoring {
			l.finishRestore(s)
			l.answerQuestions()
		}
	}
}

func (local *localStreams) loadAccount(name string) {
	n := local.node
	if _, begun := local.loading[name]; !begun && n.config.LoadAccount != nil {
		local.loading[name] = n.config.Clock() + retryTime
		n.config.LoadAccount(name)
	}
}

// retryFailed tries again to load accounts, and to create the streams that had no room on the disk.
func (local *localStreams) retryFailed(now time.Duration) {
	for _, name := range sortedKeys(local.loading) {
		if local.loading[name] <= now {
			local.node.AccountChanged(name)
		}
	}
	local.eachDue(&local.restores, now, (*localStream).checkRestore)
	local.eachDue(&local.retries, now, func(l *localStream) {
		if l.failure != nil && !l.assigned.Restoring {
			l.close()
			local.match(l.id)
		}
	})
}

func (local *localStreams) eachDue(queue *[]retry, now time.Duration, f func(*localStream)) {
	for len(*queue) > 0 && (*queue)[0].at <= now {
		l := local.streams[(*queue)[0].id]
		*queue = (*queue)[1:]
		if l != nil {
			f(l)
		}
	}
}

func (l *localStream) open(s *assignment.Stream) {
	if l.state == dataUnassigned {
		dataTransitions.Enter(&l.state, dataKept)
	}
	if l.node.local.deleting[l.streamName] == 0 {
		l.node.preexisting.adopt(l, s)
		l.assigned = s
		l.opening = &replicaEvents{l}
		l.replica = l.node.config.Host.Open(s, l.opening)
	}
}

func (l *localStream) close() {
	if l.replica != nil {
		l.replica.Close()
		l.hasData = l.hasData || l.failure == nil
		l.detach()
	}
}

// detach forgets the open replica, and ignores its further events.
func (l *localStream) detach() {
	l.follow()
	l.tellFailure("")
	l.finishRestore(nil)
	*l = localStream{node: l.node, id: l.id, streamName: l.streamName, hasData: l.hasData, state: l.state}
}

func (l *localStream) keepUnassigned() {
	l.close()
	if !l.hasData {
		delete(l.node.local.streams, l.id)
	} else if l.state != dataUnassigned {
		dataTransitions.Enter(&l.state, dataUnassigned)
		l.node.env.Log.Warnf("JetStream has data of stream '%s > %s' (id %d) that the cluster does not assign to this server. It is kept, "+
			"and not served (see docs/operations.md#data-is-kept-and-not-served)",
			l.account, l.name, l.id)
	}
}

func (l *localStream) delete() { l.deleteThen(func() {}) }

func (l *localStream) deleteThen(then func()) {
	l.dispose(func(done func()) {
		l.node.config.Host.Delete(l.id, func() {
			done()
			then()
		})
	})
}

// dispose gets rid of the data with a call of the host.
func (l *localStream) dispose(call func(done func())) {
	n := l.node
	l.detach()
	dataTransitions.Enter(&l.state, dataDeleting)
	n.local.deleting[l.streamName]++
	call(func() {
		dataTransitions.Enter(&l.state, dataDeleted)
		n.local.match(l.id)
		if n.local.deleting[l.streamName]--; n.local.deleting[l.streamName] > 0 {
			return
		}
		delete(n.local.deleting, l.streamName)
		if next := n.view.Stream(l.account, []byte(l.name)); next != nil {
			n.local.match(next.ID)
		}
	})
}

// follow ends a leadership that has no successor.
func (l *localStream) follow() { l.resign(false) }

// resign tells all servers that the local replica no longer leads.
func (l *localStream) resign(transferred bool) {
	n := l.node
	if l.leads {
		l.leads = false
		n.view.SetFollower(l.id, n.self, transferred)
		n.broadcast(&message{Follows: l.id, Transferred: transferred})
		n.owner.Followed(l.assigned)
		n.notify()
	}
}

// failureBytesMax bounds the text of a failure in a message.
const failureBytesMax = 512

// tellFailure tells all servers why the local replica of a group does not work, or with "" that it may work again.
func (l *localStream) tellFailure(text string) {
	n := l.node
	if text = text[:min(len(text), failureBytesMax)]; n.local.failures[l.id] == text {
		return
	}
	n.local.failures[l.id] = text
	if text == "" {
		delete(n.local.failures, l.id)
	}
	n.view.SetFailure(l.id, n.self, text)
	n.broadcast(&message{Failures: map[assignment.ID]string{l.id: text}})
}

func (l *localStream) leadership() leadership {
	own := leadership{ID: l.id, BootstrapGeneration: l.assigned.BootstrapGeneration(), Term: l.term}
	if m, ok := l.assigned.On(l.node.self); ok && l.assigned.Group == 0 {
		own.Generation = m.Replica.Generation()
	}
	return own
}

// announce tells all servers that the local replica leads.
func (l *localStream) announce() {
	n := l.node
	l.leadership().record(n.view, n.self)
	n.broadcast(&message{Leads: []leadership{l.leadership()}})
}

func (local *localStreams) leaderships() (all []leadership) {
	for _, id := range sortedKeys(local.streams) {
		if l := local.streams[id]; l.leads {
			all = append(all, l.leadership())
		}
	}
	return all
}

// report returns what the meta leader has yet to act on. ok is false if there is nothing.
func (l *localStream) report() (r report, ok bool) {
	r = report{ID: l.id, Deleted: l.state == dataDeleted}
	if s := l.assigned; s != nil {
		if slices.Contains(s.Replicas(), l.lost) {
			r.Lost = l.lost
		}
		if l.empty.Generation == s.Generation {
			r.Empty = l.empty
		}
		if s.Transition != nil && l.settled == s.Revision {
			r.Settled = l.settled
		}
		r.Restored, r.Abandoned = l.restore.complete, l.restore.abandoned
		if l.refusal != nil && l.refused == s.Revision {
			r.Refused = l.refused
			r.Kept = l.kept
		}
	}
	return r, r != report{ID: l.id}
}

func (l *localStream) sendReport() {
	if r, ok := l.report(); ok {
		l.node.send(l.node.view.Meta().Leader, &message{Reports: []report{r}})
	}
}

func (local *localStreams) repeatReports() {
	var all []report
	for _, id := range sortedKeys(local.streams) {
		if r, ok := local.streams[id].report(); ok && r.Kept != nil { // it may be large
			local.streams[id].sendReport()
		} else if ok {
			all = append(all, r)
		}
	}
	for reports := range slices.Chunk(all, itemsMax) {
		local.node.send(local.node.view.Meta().Leader, &message{Reports: reports})
	}
}

// replicaEvents implements assignment.ReplicaEvents for one opening of a stream.
type replicaEvents struct{ *localStream }

func (e *replicaEvents) Leads(term raft.Term, revision uint64) {
	if e.opening != e {
		return
	}
	n := e.node
	elected := !e.leads || e.term != term
	e.leads = true
	e.term = term
	e.revision = revision
	e.hasData = true
	e.failure = nil
	if elected {
		e.watchRestore()
		e.announce()
		n.owner.Led(e.assigned)
		n.notify()
	}
	e.answerQuestions()
}

func (e *replicaEvents) Follows(transferred bool) {
	if e.opening == e {
		e.resign(transferred)
	}
}

func (e *replicaEvents) Refused(revision uint64, kept *api.StreamConfig, err *api.Error) {
	if e.opening == e {
		e.refused = revision
		e.kept = kept
		e.refusal = err
		e.sendReport()
		e.answerQuestions()
	}
}

func (e *replicaEvents) Failed(err *api.Error) {
	if e.opening != e {
		return
	}
	n := e.node
	n.env.Log.Errorf("JetStream stream '%s > %s' is offline on this server: %s (see docs/operations.md#a-stream-is-offline)", e.account,
		e.name, err.Description)
	e.follow()
	if e.assigned.Group != 0 {
		e.tellFailure(err.Description)
	}
	e.watchRestore()
	e.failure = err
	if !e.hasData {
		n.local.retries = append(n.local.retries, retry{e.id, n.config.Clock() + retryTime})
	}
	e.answerQuestions()
}

func (e *replicaEvents) Lost(replica raft.ReplicaID, err error) {
	if e.opening == e {
		e.node.env.Log.Noticef("JetStream replaces the replica %v of stream '%s > %s': %v", replica, e.account, e.name, err)
		e.follow()
		e.lost = replica
		e.sendReport()
	}
}

// warnUnknown names an account that has streams here and is not in the configuration, once. A resolver logs its own failures.
func (local *localStreams) warnUnknown(name string) {
	n := local.node
	if n.config.LoadAccount == nil && !local.warned[name] && n.AccountUnknown(name) {
		local.warned[name] = true
		n.env.Log.Warnf("JetStream account '%s' has streams that are not served: the account is unknown. "+
			"Their data is kept (see docs/operations.md#data-is-kept-and-not-served)", name)
	}
}

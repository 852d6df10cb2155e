package metagroup

import (
	"cmp"
	"slices"
	"time"

	"peregrine/internal/seams/peers"
	"peregrine/jetstream/api"
	"peregrine/jetstream/internal/state/assignment"
)

// The methods of Node in this file are for the meta leader. The controller has checked their arguments against the rules,
// and allows one change of a stream at a time. done may run before they return. Errors: api.ErrClusterNotLeader if
// nothing was done, and api.ErrClusterNotAvail if the change may still happen. request is call.Call.Number.

// Leading reports whether this server decides for the cluster.
func (n *Node) Leading() bool { return n.lead != nil }

// Decided returns the assignment under a name, or nil. On the meta leader it includes the updates in flight.
func (n *Node) Decided(account, name string) *assignment.Stream {
	s := n.view.Stream(account, []byte(name))
	if s != nil && n.lead != nil {
		return cmp.Or(n.lead.stream(s.ID), s)
	}
	return s
}

// Create places a new stream, and returns its info when it has a leader. cfg must not change any more. near is
// call.Call.Clusters.
func (n *Node) Create(account string, cfg *api.StreamConfig, near []string, request uint64, done func(*api.StreamInfo, *api.Error)) {
	s, err := n.newStream(account, cfg, near)
	if err != nil {
		done(nil, err)
		return
	}
	c := n.advisories.beginChange(api.ActionCreated, request)
	s.Advisory = c.advisory
	n.lead.putAndAsk(s, nil, func(a *answer) {
		c.end(s, a.Error)
		n.answerCreation(s, a, done)
	})
}

// answerCreation passes the answer of a stream on. A new stream that could not be created is deleted first.
func (n *Node) answerCreation(s *assignment.Stream, a *answer, done func(*api.StreamInfo, *api.Error)) {
	if a.Empty && s.Revision == 1 {
		n.Delete(s.ID, func(*api.Error) { done(nil, a.Error) })
	} else {
		done(a.Info, a.Error)
	}
}

func (n *Node) newStream(account string, cfg *api.StreamConfig, near []string) (*assignment.Stream, *api.Error) {
	ls := n.lead
	if ls == nil {
		return nil, api.ErrClusterNotLeader.Err()
	}
	if err := cmp.Or(n.checkJoining(), ls.awaited.check(account, n.config.Clock())); err != nil {
		return nil, err
	}
	c := ls.cluster(sortedKeys(ls.servers))
	if len(near) > 0 {
		c.Name = near[0]
		c.Overflow = near[1:]
	}
	servers, err := c.Place(cfg)
	if err != nil {
		return nil, err
	}
	ls.head.LastID++
	s := &assignment.Stream{ID: ls.head.LastID, Account: account, Created: n.env.Time(), Config: cfg, Revision: 1}
	if len(servers) > 1 {
		s.Group = s.ID
	}
	for _, server := range servers {
		s.Assigned = append(s.Assigned, ls.newReplica(s, server))
	}
	if s.Group != 0 {
		s.InitialVoters = s.Voters()
	}
	return s, nil
}

func (ls *leaderState) putAndAsk(s *assignment.Stream, restore *restoreRequest, done func(*answer)) {
	ls.put(s, func(err *api.Error) {
		if err != nil {
			done(&answer{Error: err})
		} else {
			ls.await(s, restore, done)
		}
	})
}

// await asks the leader of a stream about a committed change.
func (ls *leaderState) await(s *assignment.Stream, restore *restoreRequest, done func(*answer)) {
	if s.Revision > 1 && ls.lacksMajority(s) { // the next change of the stream need not wait for an answer in vain
		done(&answer{Error: api.ErrClusterNotAvail.Err()})
	} else {
		ls.node.questions.ask(s, restore, done)
	}
}

// lacksMajority reports whether a stream has no leader, and too few servers up for an election.
func (ls *leaderState) lacksMajority(s *assignment.Stream) bool {
	return ls.node.view.Leader(s.ID) == 0 && 2*len(slices.DeleteFunc(s.Servers(), ls.node.view.Up)) >= len(s.Servers())
}

// Update changes the configuration of a stream, and returns its info when its leader has applied that. Another number of
// replicas or another placement begins a transition, which goes on after the answer.
func (n *Node) Update(id assignment.ID, cfg *api.StreamConfig, request uint64, done func(*api.StreamInfo, *api.Error)) {
	var proposed *assignment.Stream
	var c change
	answer := func(info *api.StreamInfo, err *api.Error) {
		if proposed != nil {
			c.end(proposed, err)
		}
		done(info, err)
	}
	n.change(id, answer, func(ls *leaderState, s *assignment.Stream) (*assignment.Stream, *api.Error) {
		next, err := ls.updated(s, cfg)
		if err == nil {
			err = ls.checkGrowth(s, next)
		}
		if err != nil {
			return nil, err
		}
		proposed, c = next.Clone(), n.advisories.beginChange(api.ActionModified, request)
		proposed.Advisory = c.advisory
		return proposed, nil
	})
}

// change proposes the result of decide, and answers like Update.
func (n *Node) change(id assignment.ID, done func(*api.StreamInfo, *api.Error),
	decide func(*leaderState, *assignment.Stream) (*assignment.Stream, *api.Error)) {
	s, err := n.changeable(id)
	if err == nil && n.view.Offline(s) {
		err = api.ErrStreamOffline.Err()
	}
	if err == nil {
		s, err = decide(n.lead, s)
	}
	if err != nil {
		done(nil, err)
		return
	}
	n.lead.putAndAsk(s, nil, func(a *answer) {
		if a.Error == nil || a.Error.Code == api.ErrClusterNotAvail {
			done(a.Info, a.Error)
			return
		}
		n.syncs.await(func(bool) { done(nil, a.Error) }) // the next request is checked against the configuration that the stream has kept
	})
}

func (n *Node) planned(id assignment.ID) (*assignment.Stream, *api.Error) {
	if n.lead == nil {
		return nil, api.ErrClusterNotLeader.Err()
	}
	if s := n.lead.stream(id); s != nil {
		return s, nil
	}
	return nil, api.ErrStreamNotFound.Err()
}

// changeable is planned for a stream whose assignment is to change.
func (n *Node) changeable(id assignment.ID) (*assignment.Stream, *api.Error) {
	switch s, err := n.planned(id); {
	case err != nil:
		return nil, err
	case s.Unsupported != "":
		return nil, api.ErrStreamOfflineReason.With(s.Unsupported)
	case s.Restoring:
		return nil, api.ErrStreamNameExistRestoreFailed.Err()
	default:
		return s, nil
	}
}

// checkGrowth refuses a higher max_bytes that does not fit the servers which the stream keeps.
func (ls *leaderState) checkGrowth(s, next *assignment.Stream) *api.Error {
	cfg := next.Config
	growth := max(cfg.MaxBytes, 0) - max(s.Config.MaxBytes, 0)
	for _, server := range ls.cluster(without(s.Servers(), without(s.Servers(), next.Wanted()...)...)).Servers {
		switch {
		case growth > server.Unreserved(cfg.Storage) && cfg.Storage == api.StorageMemory:
			return api.ErrMemoryResourcesExceeded.Err()
		case growth > server.Unreserved(cfg.Storage):
			return api.ErrStorageResourcesExceeded.Err()
		}
	}
	return nil
}

// deletion collects the confirmations of a tombstone.
type deletion struct {
	tombstone *assignment.Tombstone
	left      []peers.ServerID // have not confirmed
	deadline  time.Duration    // of done
	done      func(*api.Error) // set from the commit until the answer
}

// deletionTime bounds the wait for replicas that are up and do not confirm a deletion.
const deletionTime = 2 * time.Second

func newDeletion(t *assignment.Tombstone) *deletion {
	return &deletion{tombstone: t, left: slices.Clone(t.Servers)}
}

func (d *deletion) finish() {
	if done := d.done; done != nil {
		d.done = nil
		done(nil)
	}
}

// Delete deletes a stream. done runs when the replicas that are up have deleted their data. The others do that when they
// return.
func (n *Node) Delete(id assignment.ID, done func(*api.Error)) { n.delete(id, nil, done) }

// DeleteAndAdvise is Delete with an advisory. Create and Update always cause one.
func (n *Node) DeleteAndAdvise(id assignment.ID, request uint64, done func(*api.Error)) {
	s, err := n.planned(id)
	if err != nil {
		done(err)
		return
	}
	c := n.advisories.beginChange(api.ActionDeleted, request)
	n.delete(id, c.advisory, func(err *api.Error) {
		c.end(s, err)
		done(err)
	})
}

func (n *Node) delete(id assignment.ID, advisory *assignment.Advisory, done func(*api.Error)) {
	s, err := n.planned(id)
	if err != nil {
		done(err)
		return
	}
	ls, d := n.lead, newDeletion(&assignment.Tombstone{ID: id, Servers: append(s.Servers(), s.Released...), Advisory: advisory})
	ls.deletions[id] = d
	ls.watchTombstones()
	b := batch{changes: []assignment.Change{d.tombstone.Put()}}
	ls.plan(&b, id, nil, s.Delete())
	ls.propose(b, func(err *api.Error) {
		if err != nil {
			done(err)
			return
		}
		d.done = done
		d.deadline = n.config.Clock() + deletionTime
		ls.waiting = append(ls.waiting, d)
		ls.confirm(d, 0)
	})
}

// tombstonesWarned is the number of tombstones that causes the first warning. Each doubling causes another one.
const tombstonesWarned = 1000

// watchTombstones warns of servers that are down while many streams are deleted.
func (ls *leaderState) watchTombstones() {
	if len(ls.deletions) < max(tombstonesWarned, 2*ls.warnedOf) {
		return
	}
	ls.warnedOf = len(ls.deletions)
	awaited := map[peers.ServerID]bool{}
	for _, d := range ls.deletions {
		for _, server := range d.left {
			awaited[server] = true
		}
	}
	if down := slices.DeleteFunc(sortedKeys(awaited), ls.node.view.Up); len(down) > 0 {
		ls.node.env.Log.Warnf("JetStream remembers %d deleted streams for servers that have not confirmed the deletion: %s. "+
			"Start or remove these servers (see docs/clustering.md#replacing-and-removing-servers)",
			len(ls.deletions), ls.names(down))
	}
}

// forgetDeletions stops waiting for the confirmations of a server that is gone.
func (ls *leaderState) forgetDeletions(server peers.ServerID) {
	for _, id := range sortedKeys(ls.deletions) {
		if d := ls.deletions[id]; d != nil && slices.Contains(d.left, server) {
			ls.confirm(d, server)
		}
	}
}

// confirm notes that a server has no data of the stream any more. The last confirmation removes the tombstone.
func (ls *leaderState) confirm(d *deletion, server peers.ServerID) {
	d.left = slices.DeleteFunc(d.left, func(id peers.ServerID) bool { return id == server || ls.servers[id] == nil })
	if len(d.left) == 0 && ls.deletions[d.tombstone.ID] == d {
		delete(ls.deletions, d.tombstone.ID)
		ls.propose(batch{changes: []assignment.Change{d.tombstone.Delete()}}, nil)
	}
	if !slices.ContainsFunc(d.left, ls.node.view.Up) {
		d.finish()
	}
}

package metagroup

import (
	"bytes"
	"errors"
	"slices"
	"time"

	"peregrine/internal/seams/peers"
	"peregrine/jetstream/internal/control/bootstrap"
	"peregrine/jetstream/internal/state/assignment"
	"peregrine/raft"
)

// peer is what a server has told this one. Status and usage stay when the connection ends.
type peer struct {
	state     peerState
	missed    bool // a frame for it was refused, so it needs a new greeting
	statement bootstrap.Statement
	status    nodeStatus // Replica is 0 until the first one
	usage     map[string]Usage
	clock     peerClock

	outdated       bool // the log has said that its release is too old
	duplicateTicks int  // ticks in which it had no record, and the recorded server with its name was up
	duplicate      bool // it must not replace that server
}

// Connected implements peers.Handler.
func (n *Node) Connected(p peers.Peer) {
	n.do(func() {
		if n.peers[p.Server] == nil {
			n.peers[p.Server] = &peer{usage: map[string]Usage{}}
		}
		if known := n.peers[p.Server]; !known.connected() {
			peerTransitions.Enter(&known.state, peerConnected)
			known.statement = bootstrap.Statement{Name: p.Name}
			n.greet(p.Server)
		}
	})
}

// Closed implements peers.Handler.
func (n *Node) Closed(id peers.ServerID) {
	n.do(func() {
		if p := n.peers[id]; p != nil {
			if p.connected() {
				peerTransitions.Enter(&p.state, peerClosed)
			}
			p.missed = false
			p.status.Leads = 0
			n.env.Levels.SetPeer(id, peers.LevelUnknown)
			n.bootstrapper.Closed(id)
			n.view.SetIdle(id)
			n.serversChanged()
		}
	})
}

// Room implements peers.Handler. The next tick greets the peer again.
func (n *Node) Room(peers.ServerID, peers.Lane) {}

// Receive implements peers.Handler.
func (n *Node) Receive(from peers.ServerID, _ peers.Lane, frame []byte) error {
	const overhead = 128 // of a queued function
	size := int64(len(frame) + overhead)
	if n.backlog.Add(size) > backlogMax {
		n.backlog.Add(-size)
		return errors.New("too many messages wait for the meta group")
	}
	frame = bytes.Clone(frame)
	n.do(func() {
		n.backlog.Add(-size)
		if m, err := readFrame(from, frame); err != nil {
			n.config.Network.Disconnect(from, err)
		} else {
			n.handle(from, m)
		}
	})
	return nil
}

// PeerChanged is the function for Fabric.Watch. Any goroutine may call it.
func (n *Node) PeerChanged(state raft.PeerState) {
	n.do(func() {
		n.view.SetUp(state.Server, state.Up)
		if n.lead != nil && state.Up {
			n.lead.reconcileAt = 0
		}
		n.serversChanged()
	})
}

func (n *Node) handle(from peers.ServerID, m *message) {
	p := n.peers[from]
	if p == nil || !p.connected() {
		return
	}
	if m.Statement != nil {
		p.statement = *m.Statement
		n.bootstrapper.Hear(from, p.statement)
		n.bootstrapper.Step(n.config.Clock())
		n.admit(from)
	}
	if !p.member() {
		return
	}
	if m.Status != nil && m.Status.Level < peers.LevelOldest {
		n.refuseOutdated(from, p)
		return
	}
	n.advisories.hear(m.Advised)
	n.hearState(from, p, m)
	n.hearStopped(from, m)
	n.consumers.hear(m.Consumers)
	if m.Linked != "" && n.config.Linked != nil {
		n.config.Linked(m.Linked)
	}
	if ls := n.lead; ls != nil {
		for _, r := range m.Reports {
			ls.hear(from, r)
		}
		if m.Sync != 0 {
			n.syncs.answer(from, synced{m.Sync, ls.head.Revision, n.upIn(p.status.Cluster)})
		}
	}
	n.preexisting.hear(from, m)
	if m.Clock != nil {
		n.clock.hear(from, m.Clock)
	}
	if m.Synced != nil {
		n.syncs.hear(*m.Synced)
	}
	if m.Ask != nil {
		n.local.hearAsk(from, *m.Ask)
	}
	if m.Answer != nil {
		n.questions.hearAnswer(m.Answer)
	}
}

// admit begins the exchange with a peer that is in the same cluster.
func (n *Node) admit(id peers.ServerID) {
	if p := n.peers[id]; p.state == peerConnected && p.statement.Cluster != 0 && p.statement.Cluster == n.identity.Cluster {
		peerTransitions.Enter(&p.state, peerMember)
		n.greet(id)
	}
}

func (n *Node) hearState(from peers.ServerID, p *peer, m *message) {
	if m.Greeting {
		n.view.SetIdle(from)
		n.view.ForgetFailures(from)
		n.forgetUsage(p)
	}
	for _, account := range sortedKeys(m.Usage) {
		p.usage[account] = m.Usage[account]
		n.owner.UsageChanged(account)
	}
	for _, l := range m.Leads {
		l.record(n.view, from)
		if s := n.view.ByID(l.ID); s != nil {
			n.owner.Led(s)
		}
	}
	for id, text := range m.Failures {
		n.view.SetFailure(id, from, text)
	}
	if m.Follows != 0 {
		n.view.SetFollower(m.Follows, from, m.Transferred)
	}
	switch {
	case m.Status != nil:
		p.status = *m.Status
		n.env.Levels.SetPeer(from, p.status.Level)
		n.rescue.checkPeers()
		n.view.SetDraining(from, p.status.Draining)
		n.view.SetDiskFull(from, p.status.DiskFull)
		n.view.SetRefused(from, p.status.Refused)
		n.view.SetAvoided(from, p.status.Avoids)
		n.serversChanged()
	case m.Greeting || len(m.Leads) > 0 || m.Follows != 0:
		n.notify()
	}
	if m.Greeting && from == n.view.Meta().Leader { // its answer to a sync may be lost
		n.syncs.restart()
	}
	if m.Greeting {
		n.clock.ask(from, false)
		n.questions.repeat(from)
	}
}

func (n *Node) forgetUsage(p *peer) {
	accounts := sortedKeys(p.usage)
	clear(p.usage)
	for _, account := range accounts {
		n.owner.UsageChanged(account)
	}
}

// recountUsage runs after a change of the records of servers, which decide whose usage counts.
func (n *Node) recountUsage(changed map[peers.ServerID]*assignment.Server) {
	for _, id := range sortedKeys(changed) {
		if p := n.peers[id]; p != nil {
			for _, account := range sortedKeys(p.usage) {
				n.owner.UsageChanged(account)
			}
		}
	}
}

// RemoteUsage returns the last known usage of an account on all other servers, except for removed and replaced ones.
func (n *Node) RemoteUsage(account string) (sum Usage) {
	for id, p := range n.peers {
		if id != n.self && n.view.Server(id) != nil {
			sum.Add(p.usage[account])
		}
	}
	return sum
}

// send sends a message to a member, which may be this server.
func (n *Node) send(to peers.ServerID, m *message) {
	if to == n.self {
		n.do(func() { n.handle(to, m) })
	} else if p := n.peers[to]; p != nil && p.member() {
		n.transmit(m, to)
	}
}

// AnnounceLink tells the other members of a new leaf link, because they may lead the streams that copy over it.
func (n *Node) AnnounceLink(account string) {
	n.do(func() { n.broadcast(&message{Linked: account}) })
}

// broadcast sends a message to all other members.
func (n *Node) broadcast(m *message) {
	n.transmit(m, slices.DeleteFunc(sortedKeys(n.peers), func(id peers.ServerID) bool { return id == n.self || !n.peers[id].member() })...)
}

func (n *Node) transmit(m *message, to ...peers.ServerID) {
	if len(to) == 0 {
		return
	}
	frame, err := m.frame()
	if err != nil || len(frame) > peers.FrameBytesMax {
		n.env.Log.Errorf("JetStream cannot send a message of %d bytes to the meta group: %v", len(frame), err)
		return
	}
	for _, id := range to {
		p := n.peers[id]
		p.missed = p.missed || !n.config.Network.Send(id, peers.LaneControl, frame)
	}
}

func (n *Node) greetAll() {
	for _, id := range sortedKeys(n.peers) {
		if id != n.self && n.peers[id].connected() {
			n.greet(id)
		}
	}
}

// greet sends a peer the whole state of this server, and repeats all that the peer has not answered.
func (n *Node) greet(id peers.ServerID) {
	p, own := n.peers[id], n.peers[n.self]
	p.missed = false
	m := &message{Statement: new(n.bootstrapper.Statement())}
	if !p.member() {
		n.transmit(m, id)
		return
	}
	m.Greeting, m.Status = true, new(n.ownStatus())
	n.transmit(m, id)
	for numbers := range slices.Chunk(n.advisories.recent, itemsMax) {
		n.transmit(&message{Advised: numbers}, id)
	}
	n.repeatStopped(id)
	for leads := range slices.Chunk(n.local.leaderships(), itemsMax) {
		n.transmit(&message{Leads: leads}, id)
	}
	for ids := range slices.Chunk(sortedKeys(n.local.failures), itemsMax) {
		m := &message{Failures: map[assignment.ID]string{}}
		for _, stream := range ids {
			m.Failures[stream] = n.local.failures[stream]
		}
		n.transmit(m, id)
	}
	n.sendUsage(sortedKeys(own.usage), func(m *message) { n.transmit(m, id) })
	n.consumers.repeat(id)
	n.questions.repeat(id)
	if id == n.view.Meta().Leader {
		n.addressLeader()
	}
}

func (n *Node) ownStatus() nodeStatus {
	c := n.owner.Capacity()
	f := nodeStatus{Replica: n.identity.Replica(), Start: n.identity.Start, Level: n.level, Draining: n.draining, Memory: c.Memory,
		Storage: c.Storage,
		Cluster: n.env.ClusterName, Tags: n.config.Cluster.Tags(), MaxMemory: c.MaxMemory,
		MaxStorage: c.MaxStorage}
	if most := n.config.MaxHAAssets; most != nil {
		f.MaxHAAssets = most()
	}
	f.ServerID = n.env.ServerID
	f.Avoids = n.avoids
	f.Former = n.identity.Former
	f.Leaf = n.config.Cluster.Leaf != nil && n.config.Cluster.Leaf()
	f.Joining = n.preexisting.status()
	f.DiskFull = n.config.DiskFull != nil && n.config.DiskFull()
	if n.config.Refused != nil {
		f.Refused = n.config.Refused()
	}
	f.Overfull = n.config.Overfull != nil && n.config.Overfull()
	f.Stall = n.stalled.stall
	f.Slow = n.slow
	f.Hears = n.hears()
	f.Cut = n.reach.cut
	f.Fsync = time.Duration(n.fsync.Load())
	f.Rescue = n.view.Head().Rescue
	if n.lead != nil {
		f.Leads = n.lead.term
	}
	return f
}

// shareStatus tells all members the status of this server, if it has changed.
func (n *Node) shareStatus() {
	own, f := n.peers[n.self], n.ownStatus()
	if old := own.status; old.Replica == f.Replica && old.Leads == f.Leads && old.Draining == f.Draining &&
		slices.Equal(old.Avoids, f.Avoids) && old.Slow == f.Slow && slices.Equal(old.Hears, f.Hears) &&
		old.Cut == f.Cut && old.Fsync == f.Fsync && old.Overfull == f.Overfull &&
		old.Joining == f.Joining && old.Stall == f.Stall && old.DiskFull == f.DiskFull && old.Refused == f.Refused &&
		(old.Rescue == nil) == (f.Rescue == nil) && (f.Rescue == nil || old.Rescue.Floor == f.Rescue.Floor) &&
		old.Memory == f.Memory && old.Storage == f.Storage && old.Equal(f.Resources) {
		return
	}
	own.status = f
	own.statement.Name = n.env.ServerName
	n.view.SetDiskFull(n.self, f.DiskFull)
	n.broadcast(&message{Status: &f})
	n.serversChanged()
}

// shareUsage tells all members the usage of the accounts in which it has changed.
func (n *Node) shareUsage() {
	var changed []string
	own := n.peers[n.self]
	n.owner.LocalUsage(func(account string, u Usage) {
		if own.usage[account] != u {
			own.usage[account] = u
			changed = append(changed, account)
		}
	})
	slices.Sort(changed)
	n.sendUsage(changed, n.broadcast)
	n.consumers.share()
}

func (n *Node) sendUsage(accounts []string, send func(*message)) {
	for chunk := range slices.Chunk(accounts, itemsMax) {
		m := &message{Usage: make(map[string]Usage, len(chunk))}
		for _, account := range chunk {
			m.Usage[account] = n.peers[n.self].usage[account]
		}
		send(m)
	}
}

package metagroup

import (
	"time"

	"peregrine/internal/seams/peers"
)

// Each server measures the wall clocks of its peers with a round trip: when a peer connects, when a clock is set, and once a
// minute. It warns of clocks that are too far apart, and passes the measurements to its clock.Clock.

// clockMessage is a question or its answer.
type clockMessage struct {
	Ask  int64 `json:"ask,omitempty"`  // the steady time of the sender
	Set  bool  `json:"set,omitempty"`  // the sender's clock has been set, so the receiver should measure it again
	Echo int64 `json:"echo,omitempty"` // Ask of the question
	Wall int64 `json:"wall,omitempty"` // the sender's own wall clock
}

// peerClock is what a server knows about the wall clock of a peer. It stays when the connection ends.
type peerClock struct {
	offset   int64 // from this server's steady time
	measured bool
	warned   bool
	asked    int64 // steady time of the open question; 0: none
	askAt    int64 // of the next one
}

// clockState is what a server has last seen of its own clock.
type clockState struct {
	node *Node

	own               int64 // the offset of this server's wall clock
	agreed, corrected bool
}

const (
	clockInterval = int64(time.Minute)
	// clockTripMax is the longest round trip that gives a measurement. Its error is at most half of that.
	clockTripMax = int64(time.Second)
	// clockDrift is the change beyond that error from which a measurement replaces the last one.
	clockDrift = int64(20 * time.Millisecond)
	// wallMax bounds the time that a peer names, so that differences do not overflow.
	wallMax = 1<<63 - 1<<56
)

// tick asks the peers whose time has come.
func (cs *clockState) tick() {
	n := cs.node
	own, now := n.env.Clock.Own(), n.env.Now()
	set := own != cs.own
	cs.own = own
	for _, id := range sortedKeys(n.peers) {
		if set || now >= n.peers[id].clock.askAt {
			cs.ask(id, set)
		}
	}
}

func (cs *clockState) ask(id peers.ServerID, set bool) {
	n := cs.node
	if p := n.peers[id]; p.member() && id != n.self && n.env.Clock != nil {
		p.clock.asked = n.env.Now()
		p.clock.askAt = p.clock.asked + clockInterval
		n.send(id, &message{Clock: &clockMessage{Ask: p.clock.asked, Set: set}})
	}
}

func (cs *clockState) hear(from peers.ServerID, m *clockMessage) {
	n := cs.node
	c := &n.peers[from].clock
	now := n.env.Now()
	if m.Ask != 0 {
		n.send(from, &message{Clock: &clockMessage{Echo: m.Ask, Wall: now + n.env.Clock.Own()}})
	}
	if m.Set {
		cs.ask(from, false)
	}
	if m.Echo == 0 || m.Echo != c.asked || m.Wall <= 0 || m.Wall > wallMax {
		return
	}
	trip := now - c.asked
	c.asked = 0
	if trip > clockTripMax {
		c.askAt = now + clockTripMax
		return
	}
	if offset := m.Wall - (now - trip/2); !c.measured || max(offset-c.offset, c.offset-offset) > trip/2+clockDrift {
		c.offset = offset
		c.measured = true
	}
	cs.compare(from)
	cs.passOn()
}

// compare logs when the clock of a peer leaves that of this server, and when it returns.
func (cs *clockState) compare(id peers.ServerID) {
	n := cs.node
	p := n.peers[id]
	own := n.env.Clock.Own()
	far := n.env.Clock.Contradicts(p.clock.offset)
	switch {
	case far && !p.clock.warned:
		n.env.Log.Warnf("JetStream cluster: the clock of this server is %s the clock of server %q. "+
			"Synchronize the clocks of all servers (see docs/operations.md#clocks-differ)", distance(own-p.clock.offset), p.statement.Name)
	case !far && p.clock.warned:
		n.env.Log.Noticef("JetStream cluster: the clocks of this server and of server %q agree again", p.statement.Name)
	}
	p.clock.warned = far
}

// passOn gives the measurements of the members to the clock.
func (cs *clockState) passOn() {
	n := cs.node
	var offsets []int64
	for id, p := range n.peers { // SetOthers sorts them
		if p.clock.measured && (p.member() || n.view.Server(id) != nil) {
			offsets = append(offsets, p.clock.offset)
		}
	}
	c := n.env.Clock
	agreed := c.SetOthers(offsets)
	if agreed && !cs.agreed {
		n.env.Log.Debugf("JetStream cluster: most servers agree on the time")
	}
	corrected := c.Contradicts(c.Offset())
	if corrected && !cs.corrected {
		n.env.Log.Warnf("JetStream cluster: the clock of this server is %s the clocks of most servers. "+
			"JetStream uses their time until the clock is right (see docs/operations.md#clocks-differ)", distance(c.Own()-c.Offset()))
	}
	cs.agreed, cs.corrected = agreed, corrected
}

// distance describes by how much a clock is ahead of another one.
func distance(ahead int64) string {
	d := time.Duration(ahead).Round(100 * time.Millisecond)
	if d < 0 {
		return (-d).String() + " behind"
	}
	return d.String() + " ahead of"
}

package node

import (
	"cmp"
	"slices"
	"time"

	"peregrine/internal/seams/peers"
	"peregrine/internal/testworld/sim/virtual"
)

// A Network connects the nodes of a cluster. Two processes have up to two links: the lanes of
// peers, and a route. Links behave like TCP: a cut holds their packets back, and only the end of a
// link loses some.
type Network struct {
	// Distance is the time that a packet needs from one cluster to the other. A gateway is like a route otherwise.
	Distance time.Duration

	s         *virtual.Scheduler
	random    virtual.Random
	nodes     []*Node
	links     []*link
	cuts      map[direction]int // number of partitions that cut a direction
	limits    map[direction]packetLimit
	slowUntil int64
	dialing   map[pair]bool
	shadows   shadows
	offline   offlineStreams
}

type direction struct{ from, to *Node }

// pair names a link between two nodes.
type pair struct {
	direction
	kind linkKind
}

type linkKind int

const (
	peerLink linkKind = iota
	routeLink
	linkKinds
)

// An endpoint is the part of a process that has the links of one kind.
type endpoint interface {
	// accepts reports whether a link to the same part of another process may begin.
	accepts(other endpoint) bool
	opened(e *end)
	// received handles a packet. It returns false if it has no room yet.
	received(e *end, pipe int, p *packet) bool
	// drained reports that a pipe which was full is empty.
	drained(e *end, pipe int)
	closed(e *end)
}

// link has the connections of one kind between two processes.
type link struct {
	pair
	ends   [2]*end
	broken bool // nothing arrives any more
}

// end is a link as one of its processes sees it.
type end struct {
	network *Network
	link    *link
	process *process
	other   *end
	open    bool            // the process has heard of the link, and not yet of its end
	over    bool            // the process has heard of its end, or has ended
	told    peers.ClusterID // of the other end, as this end heard it at the opening
	probe   *flush          // on a silent route: the ping whose answer ends the silence
	pipes   []pipe          // towards the other end
}

// pipe is one direction of a connection.
type pipe struct {
	packets   []packet
	bytes     int
	full      bool // a packet was refused
	pumping   bool
	heldUntil int64 // no packet arrives before this time
}

// packet is a frame of a lane, or a message or a change of interest on a route.
type packet struct {
	arrival int64
	frame   []byte
	routed
}

// NewNetwork returns a network without nodes.
func NewNetwork(s *virtual.Scheduler) *Network {
	n := &Network{s: s, random: s.Random("links"), cuts: map[direction]int{}, dialing: map[pair]bool{}, shadows: shadows{}}
	s.Explain = n.recordGroups
	return n
}

// routed reports whether both nodes have opened the route between them.
func (n *Network) routed(a, b *Node) bool {
	l := n.route(a, b)
	return l != nil && l.ends[0].open && l.ends[1].open
}

// route returns the route between two nodes, or nil if they have none or it is broken.
func (n *Network) route(a, b *Node) *link {
	for _, l := range n.links {
		between := l.direction == direction{a, b} || l.direction == direction{b, a}
		if between && l.kind == routeLink && !l.broken {
			return l
		}
	}
	return nil
}

func (n *Network) passes(from, to *Node) bool { return n.cuts[direction{from, to}] == 0 }

// redial lets each pair of nodes that lacks a link try to make it.
func (n *Network) redial() {
	for i, a := range n.nodes {
		for _, b := range n.nodes[:i] {
			for kind := range linkKinds {
				if p := (pair{direction{a, b}, kind}); !n.dialing[p] && n.mayLink(p) {
					n.dialing[p] = true
					n.s.After(n.random.Duration(200*time.Microsecond, 500*time.Millisecond), func() { n.dial(p) })
				}
			}
		}
	}
}

func (n *Network) mayLink(p pair) bool {
	a, b := p.from.process, p.to.process
	return a != nil && b != nil && !a.dead && !b.dead && n.passes(p.from, p.to) && n.passes(p.to, p.from) &&
		a.endpoints[p.kind].accepts(b.endpoints[p.kind]) && !slices.ContainsFunc(n.links, func(l *link) bool { return l.pair == p })
}

func (n *Network) dial(p pair) {
	delete(n.dialing, p)
	if !n.mayLink(p) {
		return
	}
	l := &link{pair: p}
	for i, node := range []*Node{p.from, p.to} {
		l.ends[i] = &end{network: n, link: l, process: node.process, pipes: make([]pipe, p.pipes())}
	}
	n.links = append(n.links, l)
	for i, e := range l.ends {
		e.other = l.ends[1-i]
		e.process.actors.After(n.latency(), func() {
			if e.open = !l.broken; e.open {
				e.endpoint().opened(e)
				e.other.pumpAll()
			}
		})
	}
}

func (e *end) endpoint() endpoint { return e.process.endpoints[e.link.kind] }

func (n *Network) latency() time.Duration {
	if n.s.Now() < n.slowUntil && n.random.Percent(30) {
		return n.random.Duration(time.Millisecond, 400*time.Millisecond)
	}
	return n.random.Duration(20*time.Microsecond, time.Millisecond)
}

// send queues a packet for the other end.
func (e *end) send(index int, p packet) {
	if e.link.broken {
		return
	}
	q := &e.pipes[index]
	p.arrival = max(e.network.s.Now(), e.droppedUntil(&p)) + int64(e.network.latency())
	if !e.link.from.near(e.link.to) {
		p.arrival += int64(e.network.Distance)
	}
	q.packets = append(q.packets, p)
	q.bytes += len(p.frame)
	e.pump(index, 0)
}

func (e *end) pumpAll() {
	for i := range e.pipes {
		e.pump(i, 0)
	}
}

// pump schedules the arrival of the first packet of a pipe, after rest at the earliest.
func (e *end) pump(index int, rest time.Duration) {
	if q := &e.pipes[index]; !q.pumping && len(q.packets) > 0 {
		q.pumping = true
		e.other.process.actors.After(max(rest, time.Duration(q.packets[0].arrival-e.network.s.Now())), func() { e.arrive(index) })
	}
}

// arrive passes the packets that are due to the other end.
func (e *end) arrive(index int) {
	n := e.network
	q := &e.pipes[index]
	to := e.other
	q.pumping = false
	for len(q.packets) > 0 {
		switch p := &q.packets[0]; {
		case e.link.broken || !to.open || !n.passes(e.process.node, to.process.node):
			return
		case max(p.arrival, q.heldUntil) > n.s.Now():
			e.pump(index, time.Duration(max(q.heldUntil-n.s.Now(), 0)))
			return
		case !to.endpoint().received(to, index, p):
			e.pump(index, 2*time.Millisecond)
			return
		}
		q.packets, q.bytes = q.packets[1:], q.bytes-len(q.packets[0].frame)
	}
	if q.full {
		q.full = false
		e.process.actors.After(0, func() {
			if e.open && !e.link.broken {
				e.endpoint().drained(e, index)
			}
		})
	}
}

// sever breaks a link. Each process hears of it by itself, after at most notice.
func (n *Network) sever(l *link, notice time.Duration) {
	l.broken = true
	for _, e := range l.ends {
		if e.process.dead {
			n.finish(e)
			continue
		}
		e.process.actors.After(n.random.Duration(notice/100, notice), func() {
			if e.open && !e.process.dead {
				e.open = false
				e.endpoint().closed(e)
			}
			n.finish(e)
		})
	}
}

// finish removes a link when both ends are over.
func (n *Network) finish(e *end) {
	e.open, e.over = false, true
	if e.other.over {
		n.links = slices.DeleteFunc(n.links, func(l *link) bool { return l == e.link })
		n.redial()
	}
}

// The time in which a process hears that a link has ended: by a packet of the other machine, or by silence.
const (
	closeNotice   = 5 * time.Millisecond
	silenceNotice = 3 * time.Second
)

// leave breaks the links of a process that has ended.
func (n *Network) leave(p *process, notice time.Duration) {
	for _, l := range slices.Clone(n.links) {
		i := slices.IndexFunc(l.ends[:], func(e *end) bool { return e.process == p })
		if i < 0 {
			continue
		}
		if d := l.ends[i].lingerTime(); d > 0 {
			l.ends[i].open = false
			n.s.After(d, func() { n.sever(l, notice) })
		} else {
			n.sever(l, notice)
		}
	}
}

// lingerTime returns how long a link outlives the process of this end. After a clean shutdown, the messages that are on
// their way to a distant cluster still arrive. Other links lose their packets, as after a TCP reset.
func (e *end) lingerTime() time.Duration {
	l := e.link
	packets := e.pipes[0].packets
	if !e.process.node.stopped || l.broken || l.kind != routeLink || l.from.near(l.to) || len(packets) == 0 {
		return 0
	}
	last := slices.MaxFunc(packets, func(a, b packet) int { return cmp.Compare(a.arrival, b.arrival) })
	return time.Duration(last.arrival-e.network.s.Now()) + time.Millisecond
}

// Partition holds back the packets from some nodes to others, for a time. With oneWay, packets in
// the opposite direction pass. Links that stay cut for long may break.
func (n *Network) Partition(from, to []*Node, oneWay bool, d time.Duration) {
	cut := n.separate(from, to, oneWay, d)
	n.s.After(n.random.Duration(d/4, 2*d), func() {
		for _, l := range slices.Clone(n.links) {
			if !l.broken && (!n.passes(l.from, l.to) || !n.passes(l.to, l.from)) {
				n.sever(l, time.Second)
			}
		}
	})
	n.s.After(d, func() { n.rejoin(cut) })
}

// Delay is a one-way Partition that breaks no link.
func (n *Network) Delay(from, to []*Node, d time.Duration) {
	cut := n.separate(from, to, true, d)
	n.s.After(d, func() { n.rejoin(cut) })
}

func (n *Network) separate(from, to []*Node, oneWay bool, d time.Duration) (cut []direction) {
	for _, a := range from {
		for _, b := range to {
			cut = append(cut, direction{a, b})
			if !oneWay {
				cut = append(cut, direction{b, a})
			}
			n.s.Record("fault", "cut "+a.name+" > "+b.name, []byte(d.String()))
		}
	}
	n.s.Count(map[bool]string{false: "partition", true: "one-way partition"}[oneWay])
	for _, c := range cut {
		n.cuts[c]++
	}
	for _, sides := range [][2][]*Node{{from, to}, {to, from}} {
		for _, node := range sides[0] {
			if len(from)+len(to) == len(n.nodes) && len(sides[0]) > len(sides[1]) {
				node.affect(d)
			} else {
				node.disturb(d)
			}
		}
	}
	return cut
}

func (n *Network) rejoin(cut []direction) {
	n.s.Record("fault", "a partition ends")
	for _, c := range cut {
		n.cuts[c]--
	}
	for _, l := range n.links {
		l.ends[0].pumpAll()
		l.ends[1].pumpAll()
	}
	n.redial()
}

// BreakLinks breaks some links of a node. The packets on their way are lost.
func (n *Network) BreakLinks(of *Node) {
	for _, l := range slices.Clone(n.links) {
		if !l.broken && (l.from == of || l.to == of) && n.random.Percent(50) {
			n.s.Record("fault", "link breaks "+l.from.name+" "+l.to.name)
			n.s.Count("broken link")
			l.from.disturb(time.Second)
			l.to.disturb(time.Second)
			n.sever(l, 100*time.Millisecond)
		}
	}
}

// BreakRoute breaks the route between two nodes, which must exist. Their peer link stays open.
func (n *Network) BreakRoute(a, b *Node) {
	n.s.Record("fault", "route breaks "+a.name+" "+b.name)
	a.disturb(time.Second)
	b.disturb(time.Second)
	n.sever(n.route(a, b), closeNotice)
}

// Slow delays packets for a time.
func (n *Network) Slow(d time.Duration) {
	n.s.Record("fault", "slow network", []byte(d.String()))
	n.s.Count("slow network")
	n.slowUntil = n.s.Now() + int64(d)
	for _, node := range n.nodes {
		node.disturb(d)
	}
}

package node

import (
	"slices"
	"strings"
)

// routes carry interest and messages between the processes of a cluster.
type routes struct {
	core      *core
	ends      []*end   // open ones
	flushes   []*flush // not done
	finished  []*flush // answered, oldest first; their functions have not run yet
	openings  uint64   // counts the routes
	lastFence uint64
}

// routed is the content of a packet on a route: a message, or the begin or end of a subscription.
type routed struct {
	message *Message
	queues  []string // the queue groups for which the receiver has been chosen

	subscription *subscription // of the sender
	gone         bool

	ping, pong *flush
}

// flush waits for an answer on each route.
type flush struct {
	left   []*end
	done   func()
	awaits bool   // a resident waits for it
	server string // only the route to this server counts; "": all do
	fence  uint64 // the number of a fence, which also waits for silent routes; 0: an ordinary flush
}

// Flush implements the routed place of JetStream.
func (a *account) Flush(done func()) { a.routes.flush(&flush{done: done}) }

// Fence implements the fenced place of JetStream.
func (a *account) Fence(answered func()) uint64 {
	r := a.routes
	r.lastFence++
	r.flush(&flush{done: answered, fence: r.lastFence})
	return r.lastFence
}

// InterestSyncs implements the fenced place of JetStream. A simulated route gets all subscriptions when it opens.
func (a *account) InterestSyncs() uint64 { return a.routes.openings }

// openFence returns the oldest fence that a route has not answered, or 0.
func (r *routes) openFence(e *end) uint64 {
	for _, f := range r.flushes {
		if f.fence != 0 && slices.Contains(f.left, e) {
			return f.fence
		}
	}
	return 0
}

func (r *routes) flush(f *flush) {
	f.left = slices.DeleteFunc(slices.Clone(r.ends), func(e *end) bool {
		return (e.silent() && f.fence == 0) || (f.server != "" && f.server != e.other.process.node.name)
	})
	r.flushes = append(r.flushes, f)
	for _, e := range f.left {
		e.send(0, packet{ping: f})
	}
	r.answered(f, nil)
}

// answered notes that a route has answered or ended.
func (r *routes) answered(f *flush, e *end) {
	if !slices.Contains(r.flushes, f) {
		return
	}
	if f.left = slices.DeleteFunc(f.left, func(o *end) bool { return o == e }); len(f.left) == 0 {
		r.flushes = slices.DeleteFunc(r.flushes, func(o *flush) bool { return o == f })
		r.finished = append(r.finished, f)
		r.core.process.actors.After(0, r.finishOldest)
	}
}

// finishOldest reports flushes in the order of their answers, as the loop of a route does.
func (r *routes) finishOldest() {
	f := r.finished[0]
	r.finished = r.finished[1:]
	for _, l := range r.core.loops { // a loop ends its turn before it reads the answer
		r.core.js.EndTurn(l.index)
	}
	f.done()
}

// suspect implements peers.Cluster.Suspect.
func (r *routes) suspect(server string, _ func() bool) {
	for _, e := range r.ends {
		if e.other.process.node.name != server {
			continue
		}
		e.probe = new(flush)
		e.send(0, packet{ping: e.probe})
		for _, f := range slices.Clone(r.flushes) {
			if f.fence == 0 {
				r.answered(f, e)
			}
		}
	}
}

func (e *end) silent() bool { return e.probe != nil }

// avoids reports whether a message must not take a route, because it is a request to JetStream and the route is silent.
func (e *end) avoids(m *Message) bool {
	return e.silent() && m.Reply != "" && (strings.HasPrefix(m.To, "$JS.API.") || strings.HasPrefix(m.To, "$JS.ACK."))
}

// announce tells all other servers that a local subscription has begun or ended.
func (r *routes) announce(s *subscription, gone bool) {
	if s.captures {
		return
	}
	for _, e := range r.ends {
		e.send(0, packet{subscription: s, gone: gone})
	}
}

func (r *routes) accepts(other endpoint) bool {
	return r.core.process.serving && other.(*routes).core.process.serving
}

func (r *routes) opened(e *end) {
	r.openings++
	r.ends = append(r.ends, e)
	for _, s := range r.core.account.subscriptions {
		if s.route == nil && !s.captures {
			e.send(0, packet{subscription: s})
		}
	}
}

func (r *routes) received(e *end, _ int, p *packet) bool {
	c := r.core
	theirs := p.subscription
	switch {
	case c.heldRoutes[e]:
		return false
	case p.ping != nil && p.ping.awaits && c.process.resident != nil:
		ping := p.ping
		c.process.resident.Await(func() { e.send(0, packet{pong: ping}) })
	case p.ping != nil:
		e.send(0, packet{pong: p.ping})
	case p.pong != nil && p.pong == e.probe:
		e.probe = nil
	case p.pong != nil:
		r.answered(p.pong, e)
	case p.gone:
		c.account.remove(func(s *subscription) bool { return s.route == e && s.theirs == theirs })
	case theirs != nil:
		c.account.add(&subscription{
			pattern: theirs.pattern, queue: theirs.queue, tag: theirs.tag, system: theirs.system, route: e, theirs: theirs,
		})
	default:
		l := c.loops[e.other.process.node.index%len(c.loops)]
		if c.deliver(l, p.message, source{route: e, queues: p.queues}) {
			l.unfinished, l.ready = true, true
		}
	}
	return true
}

func (r *routes) drained(*end, int) {}

func (r *routes) closed(e *end) {
	r.ends = slices.DeleteFunc(r.ends, func(o *end) bool { return o == e })
	r.core.account.remove(func(s *subscription) bool { return s.route == e })
	for _, f := range slices.Clone(r.flushes) {
		r.answered(f, e)
	}
}

// LacksRoute reports whether the server of a connection depends on routes for its requests to streams, and has none to a
// running server. A route reconnects some time after a restart.
func (c *Conn) LacksRoute() bool {
	own := c.node
	return own.settings.Unnumbered && slices.ContainsFunc(own.links.nodes, func(other *Node) bool {
		return other != own && !other.Unwell() && !own.links.routed(own, other)
	})
}

// Reaches reports whether the server of a connection is the node with an index, or has a route to it.
func (c *Conn) Reaches(index int) bool {
	own := c.node
	other := own.links.nodes[index]
	return other == own || own.links.routed(own, other)
}

package contract

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"peregrine/conformance/harness"
	"peregrine/internal/testworld/poll"
)

const (
	visitors = 8
	visits   = 25 // subscriptions of each visitor
	// roundBytes ends the publishers early. It keeps a subscriber that gets no CPU time far below max_pending.
	roundBytes = 3 << 20
	// The crowd has more connections than loop.spreadMin, and more subscriptions than delivery.partsMin.
	crowdClients, crowdSubs = 40, 27
)

// A round has its own subjects and clients.
type round struct {
	*network
	prefix  string
	ctx     context.Context
	abort   context.CancelCauseFunc
	readers sync.WaitGroup

	sources []*publisher
	groups  []*group
	burst   atomic.Pointer[chan struct{}] // closed and replaced after each burst
	ended   chan struct{}                 // closed when the publishers have ended

	mu      sync.Mutex
	clients []*client
}

type publisher struct {
	*client
	index   int32
	topics  []topic      // by message; others read it after the publisher's end
	begun   atomic.Int32 // no message from this number on has been sent
	flushed atomic.Int32 // a PONG has followed the messages below this number
}

type group struct {
	name  string
	topic topic
	// visited are the places at which visitors join the group. With crashes, they also leave it by closing their connection.
	visited  []place
	crashes  bool
	lossless bool // each message reaches a member
	ordered  bool // each member gets its messages in order
}

// A subscription records what it receives. The mutex of its client guards the history.
type subscription struct {
	client *client
	sid    int
	filter filter
	group  *group // nil for a plain subscription
	steady bool
	arrive chan struct{} // signals a message
	history
}

// history is what a subscription has received, and what it was promised.
type history struct {
	got    []message
	probes map[message]bool
	count  int // including probes
	// limit is the number in UNSUB, or 0. The subscription may exceed it by the messages that precede the next PONG, see allowed.
	limit, allowed int
	// The subscription must get the messages of a local publisher from the number in from to the one below that in to, if both are set.
	from, to []int32
	drained  bool
	late     int // messages behind the PONG of the drain
}

func (s *subscription) record(m message) {
	s.count++
	if s.drained {
		s.late++
	}
	if m.seq == probeSeq {
		s.probes[m] = true
	} else {
		s.got = append(s.got, m)
	}
	select {
	case s.arrive <- struct{}{}:
	default:
	}
}

func (s *subscription) String() string {
	text := fmt.Sprintf("sid %d (%s", s.sid, s.filter.pattern)
	if s.group != nil {
		text += " in group " + s.group.name
	}
	if s.steady {
		text += ", steady"
	}
	return fmt.Sprintf("%s) of %v", text, s.client)
}

func (r *round) subject(pattern string) string { return r.prefix + pattern }

// destination returns the subject to which publishers send the messages of a topic.
func (r *round) destination(t topic) string {
	if len(r.mapped) > 0 {
		return "unmapped." + r.subject(topicNames[t])
	}
	return r.subject(topicNames[t])
}

func pick[T any](rng *rand.Rand, from []T) T { return from[rng.IntN(len(from))] }

func fork(rng *rand.Rand) *rand.Rand { return rand.New(rand.NewPCG(rng.Uint64(), rng.Uint64())) }

func anyTransport(rng *rand.Rand) transport {
	return pick(rng, []transport{overTCP, overTCP, overTLS, overWebSocket})
}

// runRound returns the violations of the contract in one round.
func (n *network) runRound(t *testing.T, number int, rng *rand.Rand) []violation {
	r := &round{network: n, prefix: fmt.Sprintf("t.%d.", number), ended: make(chan struct{})}
	r.ctx, r.abort = context.WithCancelCause(t.Context())
	r.burst.Store(new(make(chan struct{})))
	defer r.readers.Wait()
	defer r.closeClients()
	defer context.AfterFunc(r.ctx, r.closeClients)() // ends a write that a server does not take
	for i := range max(len(n.publishers), 3) {
		r.sources = append(r.sources, &publisher{client: r.connect(n.publishers[i%len(n.publishers)], anyTransport(rng)), index: int32(i)})
	}
	r.awaitInterest(r.subscribeSteady(rng))
	r.subscribeLimited(rng)
	if r.crowd {
		r.subscribeCrowd(rng)
	}

	var publishing, visiting sync.WaitGroup
	var enough atomic.Bool
	for _, p := range r.sources {
		rng := fork(rng)
		publishing.Go(func() { r.publish(p, rng, &enough) })
	}
	for range visitors {
		rng := fork(rng)
		visiting.Go(func() { r.visit(rng) })
	}
	go func() {
		publishing.Wait()
		close(r.ended)
	}()
	visiting.Wait()
	enough.Store(true)
	<-r.ended
	return r.settle()
}

func (r *round) allClients() []*client {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Clone(r.clients)
}

func (r *round) closeClients() {
	for _, c := range r.allClients() {
		c.close()
	}
}

// subscribe returns when the client's server has confirmed the subscription. limit may be 0.
func (c *client) subscribe(f filter, g *group, limit int, steady bool) *subscription {
	s := &subscription{client: c, filter: f, group: g, steady: steady, arrive: make(chan struct{}, 1)}
	s.probes = map[message]bool{}
	c.mu.Lock()
	s.sid = len(c.subs)
	c.subs = append(c.subs, s)
	c.mu.Unlock()
	queue := ""
	if g != nil {
		queue = g.name
	}
	text := fmt.Sprintf("SUB %s %s %d\r\n", c.round.subject(f.pattern), queue, s.sid)
	if limit > 0 {
		text += fmt.Sprintf("UNSUB %d %d\r\n", s.sid, limit)
	}
	c.roundTrip(text, func() {
		s.limit = limit
		s.allowed = max(limit, s.count)
		for _, p := range c.round.sources {
			s.from = append(s.from, p.begun.Load())
		}
	})
	return s
}

// drain ends the subscription as client libraries do.
func (s *subscription) drain() {
	var to []int32
	for _, p := range s.client.round.sources {
		to = append(to, p.flushed.Load())
	}
	s.client.roundTrip(fmt.Sprintf("UNSUB %d\r\n", s.sid), func() {
		s.to = to
		s.drained = true
	})
}

// A probeTarget is reached when one of the subscriptions has a probe of the publisher on the topic.
type probeTarget struct {
	probe message
	subs  []*subscription
}

// subscribeSteady creates the groups and the steady subscriptions. It returns what shows that all servers know them.
func (r *round) subscribeSteady(rng *rand.Rand) (targets []probeTarget) {
	var residents []*client
	for _, at := range r.subscribers {
		residents = append(residents, r.connect(at, anyTransport(rng)))
	}
	known := r.deviations()
	steady := &group{name: "steady", topic: steadyTopic, lossless: true, ordered: !r.twoPaths}
	alone := len(r.servers) == 1 // no message is passed on for a worker that has left
	shared := &group{name: "shared", topic: sharedTopic, ordered: alone, lossless: !known.leafClusterLosses && !known.strayLosses}
	jobs := &group{name: "jobs", topic: jobsTopic, ordered: alone, lossless: !known.leafClusterLosses}
	crashing := &group{name: "crashing", topic: sharedTopic, ordered: alone, crashes: true}
	r.groups = []*group{steady, shared, jobs, crashing}
	for _, g := range r.groups {
		var members []*subscription
		for _, c := range r.chooseMembers(g, residents, rng) {
			members = append(members, c.subscribe(pick(rng, []filter{literal(g.topic), wildcard(g.topic)}), g, 0, true))
		}
		for _, p := range r.sources {
			// A server that passes a message on must know the member in its own cluster.
			near := slices.DeleteFunc(slices.Clone(members), func(s *subscription) bool { return !r.sameCluster(s.client.place, p.place) })
			if len(near) == 0 {
				near = members
			}
			targets = append(targets, probeTarget{message{p.index, probeSeq, g.topic}, near})
		}
	}
	for _, c := range residents {
		s := c.subscribe(allOpen, nil, 0, true)
		for _, p := range r.sources {
			targets = append(targets, probeTarget{message{p.index, probeSeq, plainTopic}, []*subscription{s}})
		}
	}
	return targets
}

// subscribeCrowd needs no probes, because the topology has one server.
func (r *round) subscribeCrowd(rng *rand.Rand) {
	var subscribing sync.WaitGroup
	for range crowdClients {
		c := r.connect(pick(rng, r.subscribers), anyTransport(rng))
		subscribing.Go(func() {
			for range crowdSubs {
				c.subscribe(literal(crowdTopic), nil, 0, true)
			}
		})
	}
	subscribing.Wait()
}

func (r *round) sameCluster(a, b place) bool {
	return r.servers[a.server].cluster == r.servers[b.server].cluster
}

// chooseMembers returns the steady members of a group, and sets the places of its visitors. A message for a worker that has left
// stays in that worker's cluster, so a group without crashes has a steady member in each cluster with visitors.
func (r *round) chooseMembers(g *group, residents []*client, rng *rand.Rand) (members []*client) {
	for _, i := range rng.Perm(len(residents)) {
		c := residents[i]
		taken := slices.ContainsFunc(members, func(m *client) bool { return r.sameCluster(m.place, c.place) })
		if len(members) == 0 || (!g.crashes && rng.IntN(2) == 0 && (!taken || g.topic == steadyTopic)) {
			members = append(members, c)
		}
	}
	for _, at := range r.visited {
		near := slices.ContainsFunc(members, func(m *client) bool { return r.sameCluster(m.place, at) })
		if g.topic != steadyTopic && (near || g.crashes) {
			g.visited = append(g.visited, at)
		}
	}
	return members
}

// awaitInterest publishes probes until they have reached all targets.
func (r *round) awaitInterest(targets []probeTarget) {
	reached := func(target probeTarget) bool {
		return slices.ContainsFunc(target.subs, func(s *subscription) bool {
			s.client.mu.Lock()
			defer s.client.mu.Unlock()
			return s.probes[target.probe]
		})
	}
	known := poll.Within(harness.Patience, 5*time.Millisecond, func() bool {
		targets = slices.DeleteFunc(targets, reached)
		for _, target := range targets {
			var b strings.Builder
			target.probe.write(&b, r.destination(target.probe.topic), shape{})
			r.sources[target.probe.publisher].send(b.String())
		}
		return len(targets) == 0 || r.ctx.Err() != nil
	})
	if !known {
		r.abort(fmt.Errorf("no probe of %v reaches %v", r.sources[targets[0].probe.publisher].client, targets[0].subs))
	}
}

// subscribeLimited adds subscriptions whose limits are set before the bursts. They share their subject with a steady one at their place.
func (r *round) subscribeLimited(rng *rand.Rand) {
	for range 3 {
		r.connect(pick(rng, r.subscribers), anyTransport(rng)).subscribe(allOpen, nil, 1+rng.IntN(500), true)
	}
}

// publish sends bursts until there are enough, and then disconnects.
func (r *round) publish(p *publisher, rng *rand.Rand, enough *atomic.Bool) {
	defer p.close()
	for sent := 0; sent < roundBytes/len(r.sources) && !enough.Load() && r.ctx.Err() == nil; {
		burst := r.nextBurst(p, rng)
		sent += len(burst)
		p.begun.Store(int32(len(p.topics)))
		p.roundTrip(burst, func() { p.flushed.Store(p.begun.Load()) })
		close(*r.burst.Swap(new(make(chan struct{}))))
	}
}

func (r *round) nextBurst(p *publisher, rng *rand.Rand) string {
	s := shape{padding: rng.IntN(40), reply: rng.IntN(6) == 0, header: rng.IntN(6) == 0}
	count := 1 + rng.IntN(200)
	choices := []topic{plainTopic, steadyTopic, sharedTopic, sharedTopic, jobsTopic}
	switch kind := rng.IntN(20); {
	case kind == 0:
		s.padding = rng.IntN(paddingMax)
		count = 1 + rng.IntN(3)
	case kind < 3 && r.crowd:
		choices = []topic{crowdTopic}
		count = 1 + rng.IntN(2)
	case kind < 8:
		choices = []topic{pick(rng, choices)}
	}
	// Messages without subscribers keep the publisher's loop busy while it holds earlier output.
	filler := ""
	for i := range rng.IntN(2) * rng.IntN(6) {
		filler += fmt.Sprintf("PUB unheard.%d 0\r\n\r\n", i)
	}
	var b strings.Builder
	for range count {
		m := message{p.index, int32(len(p.topics)), pick(rng, choices)}
		p.topics = append(p.topics, m.topic)
		m.write(&b, r.destination(m.topic), s)
		b.WriteString(filler)
	}
	return b.String()
}

// visit subscribes, waits for a message, and leaves while the rest of that burst is being delivered.
func (r *round) visit(rng *rand.Rand) {
	c := r.connect(pick(rng, r.visited), anyTransport(rng))
	for range visits {
		select {
		case <-r.ended:
			return
		default:
		}
		f, g := pick(rng, plainFilters), pick(rng, r.groups)
		if slices.Contains(g.visited, c.place) {
			f = pick(rng, []filter{literal(g.topic), wildcard(g.topic)})
		} else {
			g = nil
		}
		if g == nil && r.crowd && rng.IntN(2) == 0 {
			f = literal(crowdTopic)
		}
		limit := 0
		if rng.IntN(4) == 0 {
			limit = 1 + rng.IntN(50)
		}
		s := c.subscribe(f, g, limit, false)
		s.awaitMessage(1 + rng.IntN(20))
		crashes := rng.IntN(8) == 0
		if !crashes || (g != nil && !g.crashes) {
			s.drain()
		}
		if crashes {
			c.close()
			c = r.connect(pick(rng, r.visited), anyTransport(rng))
		}
	}
}

// awaitMessage returns at the next message, or after so many bursts.
func (s *subscription) awaitMessage(bursts int) {
	r := s.client.round
	select {
	case <-s.arrive:
	default:
	}
	for range bursts {
		select {
		case <-*r.burst.Load():
		case <-s.arrive:
			return
		case <-r.ended:
			return
		}
	}
}

// settle waits until no message is missing, or until waiting cannot make the round right.
func (r *round) settle() (violations []violation) {
	poll.Within(harness.Patience, 20*time.Millisecond, func() bool {
		violations = r.judge()
		return len(violations) == 0 || slices.ContainsFunc(violations, violation.final)
	})
	if len(violations) > 0 {
		return violations
	}
	for _, c := range r.allClients() { // surplus messages may still be in a socket
		c.mu.Lock()
		closed := c.closed
		c.mu.Unlock()
		if !closed {
			c.roundTrip("", nil)
		}
	}
	return r.judge()
}

package scarce

import (
	"fmt"
	"slices"
	"time"

	"peregrine/internal/testworld/sim/node"
	"peregrine/internal/testworld/sim/virtual"
	"peregrine/jetstream/api"
)

// cluster has the servers and clients of a run. Each stream has a replica on each server.
type cluster struct {
	plan
	s          *virtual.Scheduler
	settings   node.Settings
	network    *node.Network
	nodes      []*node.Node // the first one never crashes in a cluster
	operator   *client
	publishers []*publisher
	reader     *reader
	flooding   bool
}

// Run is the course of a run. Only a task may call it.
func Run(s *virtual.Scheduler, settings node.Settings, plants node.Plants) {
	r := s.Random("scarcity")
	c := &cluster{s: s, plan: drawPlan(r, &settings), network: node.NewNetwork(s)}
	c.settings = settings
	s.Record("plan", fmt.Sprintf("%+v", c.plan))
	for range settings.Servers {
		c.nodes = append(c.nodes, c.network.Start(settings, plants))
	}
	c.prepare()
	advisories := c.nodes[0].Dial(false)
	advisories.Subscribe("$JS.EVENT.ADVISORY.STREAM.LEADER_ELECTED.*")
	for _, i := range r.Perm(len(c.nodes))[:c.Limited] {
		c.nodes[i].Limit(c.Limits)
	}
	c.recover(c.flood(r))
	if m, err := advisories.Next(0); err == nil && c.Event == nothing && settings.BalanceDelay == 0 && !c.failed() {
		c.fail(virtual.Deposed, "%s at %v", m.To, virtual.Elapsed(m.Sent))
	}
	if c.Event != crash && c.failed() {
		c.s.Count("overwhelmed server")
	}
	c.verifyMessages()
	if c.NewSubjects {
		c.verifyState()
	}
	c.reader.done = true
	for _, n := range c.nodes {
		n.Limit(node.Scarcity{})
	}
	for _, n := range c.nodes {
		n.CheckReservations()
	}
	for _, n := range c.nodes {
		n.ShutDown()
	}
}

func (c *cluster) fail(check virtual.Check, format string, args ...any) {
	c.s.Abort(check, "%s\nplan: %+v", fmt.Sprintf(format, args...), c.plan)
}

// failed reports whether a server has crashed, or scarcity has had a like effect.
func (c *cluster) failed() bool {
	return c.Event == crash || slices.ContainsFunc(c.nodes, (*node.Node).Overwhelmed)
}

func streamName(i int) string { return fmt.Sprint("S", i) }

// prepare creates the streams and the reader's consumer, and waits until the cluster is healthy.
func (c *cluster) prepare() {
	c.operator = c.newClient("operator", c.nodes[0])
	for i := range c.Streams {
		name := streamName(i)
		config := api.StreamConfig{Name: name, Subjects: []string{name + ".>"}, Storage: api.StorageFile, Replicas: len(c.nodes)}
		c.operator.insist("$JS.API.STREAM.CREATE."+name, encode(&config), nil)
		c.operator.insist(name+".probe", nil, nil)
	}
	c.operator.insist("$JS.API.CONSUMER.CREATE.S0.D",
		[]byte(`{"stream_name":"S0","config":{"durable_name":"D","ack_policy":"explicit","ack_wait":3000000000}}`), nil)
	c.reader = &reader{client: c.newClient("reader", c.nodes[0])}
	c.s.Spawn("reader", c.reader.run)
	c.s.Sleep(2 * time.Second) // the last advisories arrive
	if problem := c.awaitHealth(virtual.Patience); problem != "" {
		c.fail(virtual.Stalled, "before the flood, %s", problem)
	}
}

// flood runs the publishers with the event of the plan, and returns what is left to do.
func (c *cluster) flood(r virtual.Random) (b backlog) {
	c.s.Count(string(c.Event))
	c.flooding = true
	for i := range c.Publishers {
		p := &publisher{client: c.newClient(fmt.Sprint("publisher", i), c.nodes[i%len(c.nodes)])}
		c.publishers = append(c.publishers, p)
		c.s.Spawn(p.name, p.run)
	}
	percent := r.Between(10, 90)
	c.floodFor(percent)
	victim := c.nodes[r.Between(min(1, len(c.nodes)-1), len(c.nodes)-1)]
	switch c.Event {
	case crash:
		b.Replayed = min(c.unrefused(), int(c.settings.Segment*c.settings.LogSegments)/(c.Size+recordBytes))
		victim.End(virtual.Pick(r, node.Kill, node.PowerCut))
	case stepDowns:
		for i := range c.Streams {
			c.operator.conn.Publish(node.Message{To: "$JS.API.STREAM.LEADER.STEPDOWN." + streamName(i), Reply: c.operator.inbox + "ignored"})
		}
	}
	c.floodFor(100 - percent)
	stored := c.acknowledged() // a server also counts the messages that still wait for its disk
	for _, n := range c.nodes {
		if n.Unwell() {
			stored = 0
		} else {
			stored = min(stored, n.Messages())
		}
	}
	c.flooding = false
	b.Unstored = c.unrefused() - stored
	b.Unread = max(c.unrefused()/c.Streams-c.reader.count, 0)
	return b
}

// floodFor waits for a part of the flood: that part of its time, or of its messages.
func (c *cluster) floodFor(percent int) {
	sent := func() (n int) {
		for _, p := range c.publishers {
			n += len(p.records)
		}
		return n
	}
	most := sent() + messagesMax*percent/100
	c.s.Wait(c.Flood*time.Duration(percent)/100, func() bool { return sent() >= most })
}

// unrefused returns the number of messages that are stored or may still be.
func (c *cluster) unrefused() (n int) {
	for _, p := range c.publishers {
		n += len(p.records) - p.refused
	}
	return n
}

func (c *cluster) acknowledged() (n int) {
	for _, p := range c.publishers {
		n += p.answered - p.refused
	}
	return n
}

// recover checks C1.
func (c *cluster) recover(b backlog) {
	begun := c.s.Now()
	allowed := c.allowance(b, &c.settings)
	c.s.Record("flood ends", fmt.Sprintf("%+v, %v allowed", b, allowed))
	c.s.Excuse(allowed)
	problem := c.awaitHealth(allowed + virtual.Patience)
	took := time.Duration(c.s.Now() - begun)
	if took > allowed {
		allowed += c.reloadTime()
	}
	switch {
	case problem != "":
		c.fail(virtual.Stalled, "%v after the flood, %s", took, problem)
	case took > allowed:
		c.fail(virtual.Slow, "healthy %v after the flood, but the backlog %+v allows %v", took, b, allowed)
	}
	c.s.Count(fmt.Sprintf("recovery within %3d %% of its allowance", (took*4/allowed+1)*25))
}

// reloadTime returns the longest time that a server has spent reading its log, for at most reloadPasses passes. A replica reloads from the
// log before it takes a snapshot, even if it lacks few messages. It also reads the short gaps between its records, which cost more than
// they save on a disk that transfers little in the time of an operation.
func (c *cluster) reloadTime() (longest time.Duration) {
	const reloadPasses = 4 // far fewer than one for each stream
	for _, n := range c.nodes {
		traffic := n.LogTraffic()
		longest = max(longest, c.Limits.Transfer(0, min(traffic.Read, reloadPasses*traffic.Written)))
	}
	return longest
}

// awaitHealth returns "" as soon as the cluster is healthy, or the last problem after a time.
func (c *cluster) awaitHealth(limit time.Duration) (problem string) {
	for end := c.s.Now() + int64(limit); ; c.s.Sleep(200 * time.Millisecond) {
		if problem = c.problem(); problem == "" || c.s.Now() > end {
			return problem
		}
		c.s.Record("not healthy", problem)
	}
}

// problem returns a reason why the cluster is not healthy, or "".
func (c *cluster) problem() string {
	if slices.ContainsFunc(c.nodes, (*node.Node).Unwell) || (len(c.nodes) > 1 && !c.network.Whole()) {
		return "a server or a replica is missing, or a group has no leader"
	}
	for _, p := range c.publishers {
		if open := len(p.records) - p.answered; (open > 0 && !c.failed()) || p.conn.Unread() > 0 {
			return fmt.Sprintf("%s lacks %d answers, and its server has not read %d messages", p.name, open, p.conn.Unread())
		}
	}
	for _, n := range c.nodes {
		if errors := n.Health(); len(errors) > 0 {
			return n.Name() + " reports: " + errors[0]
		}
		if own, first := n.Messages(), c.nodes[0].Messages(); own != first {
			return fmt.Sprintf("%s has %d messages, and n1 %d", n.Name(), own, first)
		}
	}
	if c.reader.count < c.reader.wanted {
		return fmt.Sprintf("the reader has %d of %d messages", c.reader.count, c.reader.wanted)
	}
	last, err := c.operator.probe()
	if err != nil {
		return err.Error()
	}
	if c.reader.wanted = last - 1; !c.s.Wait(200*time.Millisecond, func() bool { return c.reader.count >= c.reader.wanted }) {
		return "the reader lags"
	}
	return ""
}

// verifyMessages checks C3.
func (c *cluster) verifyMessages() {
	for i := range c.Streams {
		var info api.StreamInfo
		probes := streamName(i) + ".probe"
		c.operator.insist("$JS.API.STREAM.INFO."+streamName(i), fmt.Appendf(nil, `{"subjects_filter":%q}`, probes), &info)
		stored := int(info.State.Msgs) - int(info.State.Subjects[probes])
		taken := map[int]bool{}
		open := 0
		for _, p := range c.publishers {
			for number, last := i, 0; number < len(p.records); number += c.Streams {
				switch r := p.records[number]; {
				case !r.answered:
					open++
				case r.seq == 0:
				case taken[r.seq] || r.seq > int(info.State.LastSeq):
					c.fail(virtual.Lost, "message %d of %s has the sequence %d, which is taken or missing", number, p.name, r.seq)
				case r.seq < last:
					c.fail(virtual.Disorder, "message %d of %s has the sequence %d, after %d", number, p.name, r.seq, last)
				default:
					taken[r.seq] = true
					last = r.seq
				}
			}
		}
		if stored < len(taken) || stored > len(taken)+open {
			c.fail(virtual.Differs, "%s has %d messages, but %d are acknowledged and %d have no answer", streamName(i), stored, len(taken), open)
		}
	}
}

// verifyState checks C4. Each leader may add to the state until it hears that a server is full.
func (c *cluster) verifyState() {
	for _, n := range c.nodes {
		if bytes, limit := n.State(); bytes > limit*int64(1+len(c.nodes)) {
			c.fail(virtual.Unbounded, "%s has %d bytes of state, and its limit is %d", n.Name(), bytes, limit)
		}
	}
	for i := range c.Streams {
		c.operator.insist("$JS.API.STREAM.PURGE."+streamName(i), nil, nil)
	}
	c.operator.insist("S0.new", nil, nil)
}

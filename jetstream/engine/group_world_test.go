package engine

import (
	"errors"
	"fmt"
	"hash/crc32"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"peregrine/internal/base/step"
	"peregrine/internal/testworld/seeds"
	"peregrine/internal/testworld/simfs"
	"peregrine/internal/vfs"
	"peregrine/jetstream/commitlog"
	"peregrine/jetstream/store"
	"peregrine/raft"
)

// cluster is several engines with one shard each on disks in memory. A shard runs only when it is
// due, so a missing wake-up stalls a test.
type cluster struct {
	t           testing.TB
	r           *rand.Rand
	now         int64
	nodes       []*node
	options     Options
	stream      StreamOptions
	history     map[raft.GroupID]*history // nil: nothing is compared
	hook        func(*node) simfs.Hook
	windowBytes int
	disk        func(*node) vfs.FS // instead of node.disk
	direct      bool               // the replicas may log short entries
	shortened   bool               // a leader has done so
	startsLog   bool               // files of short entries are written beside the log
	filesStall  bool               // these writes do not begin
	unread      bool               // followers serve no messages

	transfers  []*transfer
	pieceBytes int
	slow       bool // transfers stand still
	moved      int  // bytes of snapshots
}

// node is one server. It is the App of its shard and the transport of its raft shard.
type node struct {
	AppDefaults
	c        *cluster
	id       raft.ServerID
	disk     *simfs.Mem
	start    uint64
	e        *Engine // nil while it is down
	s        *Shard
	actor    step.Actor
	report   *Report
	files    *logActors // nil without startsLog
	inbox    []func(*raft.Shard)
	cut      bool // from all other nodes
	deaf     bool // its messages wait
	frozen   bool // its disk does nothing
	work     []func()
	replicas map[raft.GroupID]*member
}

// member is the application of one replica.
type member struct {
	n         *node
	g         *Group
	held      []heldAnswer
	told      []string
	replaced  int
	proceeds  int
	snapshots int
	confirmed raft.Round
	stopped   error
	awaited   Mark // tests that leave it at 0 let all entries of consumers linger
}

func (m *member) Awaited() Mark           { return m.awaited }
func (m *member) WritesDirectly() bool    { return m.n.c.direct }
func (m *member) ReadsOnlyAtLeader() bool { return m.n.c.unread }

// heldAnswer stands for the acknowledgement of the changes up to a mark.
type heldAnswer struct {
	mark  Mark
	index raft.Index
	dump  string
}

// history has the content of a group after each entry.
type history struct {
	proposed map[raft.Index][]string
	chosen   map[raft.Index]string // a follower has applied it, or a leader has acknowledged it
	acked    raft.Index
	ackedIn  raft.Term // the newest term with an acknowledgement
}

func newCluster(t testing.TB, seed uint64, change func(*cluster)) *cluster {
	c := &cluster{t: t, r: rand.New(rand.NewPCG(seed, 28)), now: 1e18, pieceBytes: 3000, history: map[raft.GroupID]*history{}}
	c.options = Options{Workers: 2, ScrubRate: -1, Random: seeds.Bytes{R: rand.New(rand.NewPCG(seed, 29))}}
	c.options.Log = commitlog.Options{SettleAfter: -1, QueueBytes: 16 << 10, SegmentBytesMin: 32 << 10, SegmentBytesMax: 64 << 10,
		PressureBytes: 128 << 10, LiveBytesMax: 512 << 10}
	c.options.Stream = func(ID, []byte) StreamOptions { return c.stream }
	c.stream = StreamOptions{FlushBytes: 2000, CacheBytes: 4000, Options: store.Options{ChunkBytes: 1024, BlockBytes: 4096}}
	if change != nil {
		change(c)
	}
	for i := range 3 {
		c.nodes = append(c.nodes, &node{c: c, id: raft.ServerID(i + 1), disk: simfs.NewMem()})
	}
	for _, n := range c.nodes {
		n.open()
	}
	return c
}

func (n *node) open() {
	c := n.c
	c.t.Helper()
	var fsys vfs.FS = n.disk
	if c.hook != nil {
		fsys = simfs.NewFaulty(n.disk, c.hook(n))
	}
	if c.disk != nil {
		fsys = c.disk(n)
	}
	o := c.options
	o.Log.Identity = uint64(n.id)
	if c.startsLog {
		n.files = &logActors{now: &c.now}
		o.Scheduler = n.files
	}
	e, report, err := Open(fsys, o)
	must(c.t, err)
	if c.startsLog {
		e.log.Start()
	}
	for _, r := range report.Stores {
		if c.direct && len(r.Quarantined) > 0 {
			c.t.Fatalf("node %d does not know %v", n.id, r.Quarantined)
		}
	}
	n.start++
	r, err := raft.NewShard(raft.Options{Identity: raft.Identity{Server: n.id, Start: n.start, Run: n.start}, Transport: n,
		WindowBytes: c.windowBytes, Seed: c.r.Uint64()})
	must(c.t, err)
	n.e, n.s, n.report, n.inbox, n.work, n.replicas = e, e.shards[0], report, nil, nil, map[raft.GroupID]*member{}
	n.s.app, n.actor = n, n.s.actor()
	n.s.Replicate(Replication{Raft: r, Receive: func() {
		if n.deaf {
			return
		}
		for _, f := range n.inbox {
			f(r)
		}
		n.inbox = nil
	}})
	n.s.Streams(func(st *StreamAsset) {
		if g := st.Group(); g != nil {
			n.serve(g).verify("the opening")
		}
	})
	c.connect()
}

func (n *node) serve(g *Group) *member {
	m := &member{n: n, g: g}
	n.replicas[g.Spec().Group] = m
	g.SetApp(m)
	return m
}

// crash cuts the power.
func (n *node) crash(survive float64) {
	n.disk, n.e = n.disk.Crash(n.c.r, simfs.CrashOptions{Survive: survive}), nil
	n.c.connect()
}

func (n *node) close() {
	n.c.t.Helper()
	n.files.writeFiles()
	must(n.c.t, n.e.Close())
	n.e = nil
	n.c.connect()
}

func (n *node) isolate(cut bool) {
	n.cut = cut
	n.c.connect()
}

func (n *node) reaches(other *node) bool { return n.e != nil && other.e != nil && !n.cut && !other.cut }

// connect tells each node which of the others are up.
func (c *cluster) connect() {
	for _, n := range c.nodes {
		for _, other := range c.nodes {
			state := raft.PeerState{Server: other.id, Run: other.start, Up: n.reaches(other)}
			n.post(func(r *raft.Shard) { r.SetPeer(state) })
		}
	}
}

func (n *node) post(f func(*raft.Shard)) {
	if n.e != nil {
		n.inbox = append(n.inbox, f)
		n.s.Ring()
	}
}

func (n *node) Send(to raft.ServerID, _ raft.Lane, frame []byte) bool {
	other := n.c.nodes[to-1]
	if !n.reaches(other) {
		return false
	}
	frame = slices.Clone(frame)
	other.post(func(r *raft.Shard) {
		must(n.c.t, raft.Unpack(n.id, frame, func(m raft.Message) { must(n.c.t, r.Receive(m)) }))
	})
	return true
}

// do runs f in the node's next turn.
func (n *node) do(f func()) {
	n.work = append(n.work, f)
	n.s.Ring()
}

func (n *node) Turn(int64) bool {
	work := n.work
	n.work = nil
	for _, f := range work {
		f()
	}
	return false
}

func (n *node) Durable(Mark)                               {}
func (n *node) Failed(*StreamAsset, *ConsumerAsset, error) {}
func (n *node) Expired(st *StreamAsset, _ int64) {
	m := n.replicas[st.Group().Spec().Group]
	if !m.g.Leads() {
		n.c.t.Fatal("a follower has removed expired messages")
	}
	m.changed()
}

// step does one piece of work of a random node. It returns false if nothing is due.
func (c *cluster) step() bool {
	c.transfers = slices.DeleteFunc(c.transfers, func(x *transfer) bool { return x.ended })
	if slices.ContainsFunc(c.transfers, (*transfer).step) {
		return true
	}
	first, diskFirst := c.r.IntN(len(c.nodes)), c.r.IntN(2) == 0
	for i := range c.nodes {
		n := c.nodes[(first+i)%len(c.nodes)]
		switch {
		case n.e == nil:
			continue
		case diskFirst && !n.frozen && n.turnDisk():
		case n.actor.Due() <= c.now:
			n.actor.Step(c.now)
		case diskFirst || n.frozen || !n.turnDisk():
			continue
		}
		return true
	}
	return false
}

func (n *node) turnDisk() bool {
	if n.c.r.IntN(2) == 0 && n.e.log.Step() {
		return true
	}
	return n.e.turn() || (!n.c.filesStall && n.files.writeFiles())
}

// run lets time pass.
func (c *cluster) run(d time.Duration) {
	c.t.Helper()
	for end, steps := c.now+int64(d), 0; ; steps++ {
		if steps > 2e7 {
			c.t.Fatal("a shard spins")
		}
		if c.step() {
			continue
		}
		next := end + 1
		for _, n := range c.nodes {
			if n.e != nil {
				next = min(next, n.actor.Due())
			}
		}
		c.now = min(next, end)
		if next > end {
			return
		}
	}
}

func (c *cluster) until(what string, done func() bool) {
	c.t.Helper()
	for range 3000 {
		c.run(10 * time.Millisecond)
		if done() {
			return
		}
	}
	for _, n := range c.nodes {
		for _, m := range n.replicas {
			if n.e != nil && m.g.Raft() != nil {
				c.t.Logf("node %d: error %v, log full %v, %+v", n.id, m.g.Err(), n.s.Full(), m.g.Raft().Status())
			}
		}
	}
	c.t.Fatalf("30 s have passed without %s", what)
}

// create bootstraps a group on all nodes.
func (c *cluster) create(id raft.GroupID) {
	var voters []raft.ReplicaID
	for i := range c.nodes {
		voters = append(voters, raft.NewReplicaID(c.nodes[(int(id)+i)%len(c.nodes)].id, 1))
	}
	for _, n := range c.nodes {
		n.create(GroupSpec{Group: id, Replica: raft.NewReplicaID(n.id, 1), Voters: voters})
	}
}

func (n *node) create(spec GroupSpec) {
	if n.c.stream.Memory {
		spec.OnlyInStart = n.start
	}
	n.do(func() {
		n.s.CreateGroup(spec, []byte("first"), n.c.stream, func(g *Group, err error) {
			must(n.c.t, err)
			if h := n.c.history; h != nil && h[spec.Group] == nil {
				h[spec.Group] = &history{proposed: map[raft.Index][]string{}, chosen: map[raft.Index]string{0: dumpGroup(n.c.t, g)}}
			}
			n.serve(g)
		})
	})
}

// leader waits for a leader that reaches other nodes.
func (c *cluster) leader(id raft.GroupID) (m *member) {
	c.t.Helper()
	c.until("a leader", func() bool {
		for _, n := range c.nodes {
			if m = n.replicas[id]; n.e != nil && !n.cut && m != nil && m.g.MayWrite() == nil {
				return true
			}
		}
		return false
	})
	return m
}

// write makes a change in the next turn, unless the replica may not write then.
func (m *member) write(change func(g *Group)) {
	m.n.do(func() {
		if m.g.MayWrite() == nil {
			change(m.g)
			m.changed()
		}
	})
}

// commit makes a change on the leader and waits for its acknowledgement.
func (c *cluster) commit(id raft.GroupID, change func(g *Group)) *member {
	c.t.Helper()
	m, done := c.leader(id), false
	m.write(func(g *Group) { change(g); done = true })
	c.until("a commit", func() bool { return done && m.g.Safe() == m.g.Mark() })
	return m
}

// agree waits until all running replicas of a group are equal, and returns their content.
func (c *cluster) agree(id raft.GroupID) string {
	c.t.Helper()
	leader := c.leader(id)
	c.until("equal replicas", func() bool {
		for _, n := range c.nodes {
			m := n.replicas[id]
			if n.e != nil && !n.cut && m != leader && m.g.Err() == nil && !(m.g.Readable() && m.g.Raft().Tip() == leader.g.Raft().Tip()) {
				return false
			}
		}
		return true
	})
	want := dumpGroup(c.t, leader.g)
	for _, n := range c.nodes {
		if g := n.replicas[id].g; n.e != nil && !n.cut && g.Err() == nil {
			if got := dumpGroup(c.t, g); got != want {
				c.t.Fatalf("node %d differs from the leader: %s", n.id, difference(want, got))
			}
		}
	}
	return want
}

func (m *member) history() *history { return m.n.c.history[m.g.Spec().Group] }

// changed notes the content that the leader proposes.
func (m *member) changed() {
	h := m.history()
	if h == nil {
		return
	}
	dump := dumpGroup(m.n.c.t, m.g)
	m.g.proposeAll()
	if m.g.content.live {
		m.n.c.shortened = m.n.c.shortened || m.g.direct.marked > 0
		index := m.g.Raft().Tip()
		h.proposed[index] = append(h.proposed[index], dump)
		m.held = append(m.held, heldAnswer{m.g.Mark(), index, dump})
	}
}

func (m *member) choose(index raft.Index, dump string) {
	h := m.history()
	if other, known := h.chosen[index]; known && other != dump {
		m.n.c.t.Fatalf("node %d has another content at entry %d: %s", m.n.id, index, difference(other, dump))
	}
	h.chosen[index] = dump
}

// verify checks that a replica holds the content of the last entry that it has applied.
func (m *member) verify(after string) {
	h := m.history()
	if h == nil || m.g.Err() != nil || m.g.Raft().Tip() == 0 {
		return
	}
	dump, index := dumpGroup(m.n.c.t, m.g), m.g.Raft().Tip()
	for ; h.chosen[index] == ""; index-- {
		if slices.Contains(h.proposed[index], dump) {
			return
		}
	}
	if h.chosen[index] != dump {
		m.n.c.t.Fatalf("after %s, node %d differs from entry %d: %s", after, m.n.id, index, difference(h.chosen[index], dump))
	}
}

// A leader that is cut off may lead again in its old term after a reload. It commits nothing then.
func (m *member) Lead(term raft.Term) {
	if h := m.history(); h != nil && term >= h.ackedIn && m.g.Raft().Tip() < h.acked {
		m.n.c.t.Fatalf("node %d leads at entry %d, but %d was acknowledged", m.n.id, m.g.Raft().Tip(), h.acked)
	}
	m.verify("its promotion")
}

func (m *member) Release(safe Mark, confirmed raft.Round) {
	m.confirmed = confirmed
	for ; len(m.held) > 0 && m.held[0].mark <= safe; m.held = m.held[1:] {
		m.choose(m.held[0].index, m.held[0].dump)
		m.history().acked = max(m.history().acked, m.held[0].index)
		m.history().ackedIn = max(m.history().ackedIn, m.g.term)
	}
}

func (m *member) Applied(ch Change) {
	for _, data := range ch.Told {
		m.told = append(m.told, string(data))
	}
	h := m.history()
	if h == nil || m.g.content.run.index != 0 {
		return
	}
	if m.g.content.applied.index != m.g.Raft().Tip()+1 {
		m.verify("the commit of its own entries")
		return
	}
	index, dump := m.g.content.applied.index, dumpGroup(m.n.c.t, m.g)
	if list := h.proposed[index]; len(list) > 0 && !slices.Contains(list, dump) {
		m.n.c.t.Fatalf("node %d differs from the leader after entry %d: %s", m.n.id, index, difference(list[len(list)-1], dump))
	}
	m.choose(index, dump)
}

func (m *member) Replaced()         { m.replaced++; m.verify("a reload") }
func (m *member) Follow()           { m.held = nil }
func (m *member) Stopped(err error) { m.stopped = err }

func (m *member) Unassigned() bool { return false }
func (m *member) Proceed()         { m.proceeds++ }
func (m *member) Changed()         {}

// dumpGroup describes all that replicas keep equal, except for the ids of messages.
func dumpGroup(t testing.TB, g *Group) string {
	t.Helper()
	var out strings.Builder
	st := g.Stream()
	state, err := st.Messages.State()
	must(t, err)
	fmt.Fprintf(&out, "%q %+v %+v\n", st.Meta(), state, st.Messages.Limits())
	var m store.Message
	for next := store.Seq(1); ; next = m.Seq + 1 {
		if err := st.Messages.LoadNext(store.Filter{}, next, &m); errors.Is(err, store.ErrNotFound) {
			break
		} else {
			must(t, err)
		}
		fmt.Fprintln(&out, m.Seq, m.Time, m.TTL, string(m.Subject), crc32.ChecksumIEEE(m.Header), crc32.ChecksumIEEE(m.Payload))
	}
	st.Consumers(func(c *ConsumerAsset) {
		fmt.Fprintln(&out, string(c.Meta()), c.State.Delivered(), c.State.AckFloor(), c.State.AllPending(nil))
	})
	g.Values(func(name string, value []byte) { fmt.Fprintf(&out, "%s=%q\n", name, value) })
	return out.String()
}

// publish stores n messages of a size.
func (c *cluster) publish(n, size int) func(*Group) {
	return func(g *Group) {
		for range n {
			m := store.Message{Time: c.now, Subject: fmt.Appendf(nil, "s.%d", c.r.IntN(6)),
				Payload: fmt.Appendf(make([]byte, size), "%d", c.r.Uint32())}
			_, err := g.Stream().Messages.Append(&m)
			must(c.t, err)
		}
	}
}

// anything makes a few random changes of every kind.
func (c *cluster) anything(g *Group) {
	for range 1 + c.r.IntN(3) {
		if c.r.IntN(3) == 0 {
			c.changeConsumers(g)
		} else {
			c.changeMessages(g)
		}
	}
}

func (c *cluster) changeMessages(g *Group) {
	r, msgs := c.r, g.Stream().Messages
	first, last := msgs.Bounds()
	some := first + store.Seq(r.IntN(int(last+2-first)))
	var err error
	switch r.IntN(20) {
	case 0:
		err = msgs.Remove(some)
	case 1:
		err = msgs.Erase(some)
	case 2:
		_, err = msgs.Purge(store.Purge{Before: some, Keep: uint64(r.IntN(3))})
	case 3:
		err = msgs.Skip(last+2, c.now)
	case 4:
		err = msgs.SetLimits(store.Limits{MaxMsgs: int64(10 + r.IntN(30)), MaxMsgsPerSubject: int64(r.IntN(8)),
			MaxAge: time.Duration(r.IntN(3)) * time.Second})
	case 5:
		must(c.t, msgs.Together(3))
		c.publish(3, 20)(g)
	case 6:
		_, err = msgs.Append(&store.Message{Time: c.now, TTL: 1, Subject: []byte("ttl"), Header: []byte("NATS/1.0\r\n\r\n")})
	case 7:
		g.Stream().Shard().UpdateStream(g.Stream(), fmt.Append(nil, "meta ", r.Uint32()))
	case 8:
		g.SetValue(fmt.Sprint("v", r.IntN(3)), [][]byte{nil, {}, fmt.Append(nil, r.Uint32())}[r.IntN(3)])
	default:
		c.publish(1+r.IntN(3), r.IntN(900))(g)
	}
	if !errors.Is(err, store.ErrNotFound) {
		must(c.t, err)
	}
}

func (c *cluster) changeConsumers(g *Group) {
	r, st, s := c.r, g.Stream(), g.Stream().Shard()
	var all []*ConsumerAsset
	st.Consumers(func(x *ConsumerAsset) { all = append(all, x) })
	if len(all) < 1+r.IntN(4) {
		_, err := s.CreateConsumer(st, fmt.Append(nil, "consumer ", r.Uint32()))
		must(c.t, err)
		return
	}
	switch x, seq := all[r.IntN(len(all))], store.Seq(1+r.IntN(8)); r.IntN(10) {
	case 0:
		s.DeleteConsumer(x)
	case 1:
		s.UpdateConsumer(x, fmt.Append(nil, "changed ", r.Uint32()))
	case 2:
		x.State.Clear()
	case 3, 4:
		x.State.Settle(seq)
	default:
		x.State.Put(store.PendingMessage{Stream: seq, Delivery: x.State.Delivered().Delivery + 1, Time: c.now, Deliveries: 1})
		x.State.Stand(store.Position{Delivery: x.State.Delivered().Delivery + 1, Stream: seq}, store.Position{})
	}
}

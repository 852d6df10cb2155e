package raft

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"peregrine/internal/testworld/seeds"
)

// tellLiving gives each replica the wanted voters of its group, at different times.
func (w *world) tellLiving() {
	w.after(between(w.loadRandom, 0, 60*ms), w.tellLiving)
	s := pick(w.loadRandom, w.servers...)
	s.do(func() {
		s.each(func(m *register) {
			lost := without(m.group.issued, m.group.wanted)
			w.must(m.replica.SetLiving(m.group.wanted, func(id ReplicaID) bool { return slices.Contains(lost, id) }))
		})
	})
}

func (w *world) renew(s *server) {
	s.crash(true)
	s.wipe()
	s.start()
}

func (g *group) write(t *testing.T, count int) {
	t.Helper()
	for range count {
		if !g.await(5*time.Second, func() bool { return len(g.leading()) == 1 }) {
			t.Fatalf("%v\n%s", g.violation, g.describe())
		}
		if op := g.leading()[0].request(opWrite, 0); !g.await(time.Second, func() bool { return op.returned != 0 }) {
			t.Fatalf("%v\n%s", g.violation, g.describe())
		}
	}
}

func (g *group) mustConverge(t *testing.T, values int) {
	t.Helper()
	if !g.await(convergeTime, func() bool { return g.converged() && g.quiet() }) || len(g.leading()[0].values) != values {
		t.Fatalf("want %d values: %v\n%s", values, g.violation, g.describe())
	}
	g.check()
	if g.violation != nil {
		t.Fatal(g.violation)
	}
}

func (g *group) mustHaveNoLeader(t *testing.T) {
	t.Helper()
	g.run(3 * time.Second)
	if g.await(10*time.Second, func() bool { return len(g.leading()) > 0 }) || g.violation != nil {
		t.Fatalf("%v\n%s", g.violation, g.describe())
	}
}

func rescuable(servers int) *group {
	w := newWorld(1, servers, settings{})
	w.tellLiving()
	return w.found(false, w.servers...)
}

func TestOneSurvivorRescuesItsGroup(t *testing.T) {
	for servers := 2; servers <= 5; servers++ {
		for survivor := range 2 { // the leader, or a follower
			t.Run(fmt.Sprint(servers, survivor), func(t *testing.T) {
				g := rescuable(servers)
				g.write(t, 5)
				g.mustConverge(t, 5)
				g.servers[survivor].crash(true)
				for _, s := range g.servers {
					if s.up {
						g.renew(s)
					}
				}
				g.mustHaveNoLeader(t)
				g.servers[survivor].start()
				g.write(t, 1)
				if status := g.leading()[0].replica.Status(); !status.Rescued || len(status.Members.Voters) != servers {
					t.Fatalf("%+v", status)
				}
				g.mustConverge(t, 6)
			})
		}
	}
}

func TestOutdatedReplicaWaitsForTheGoodOne(t *testing.T) {
	for _, servers := range []int{3, 5} {
		g := rescuable(servers)
		g.write(t, 2)
		good, outdated := g.servers[0], g.servers[1]
		outdated.crash(true)
		g.write(t, 3)
		good.crash(true)
		for _, s := range g.servers[2:] {
			g.renew(s)
		}
		outdated.start()
		g.mustHaveNoLeader(t)
		good.start()
		g.mustConverge(t, 5)
	}
}

func TestOnlyLivingReplicaRescuesItsGroup(t *testing.T) {
	for survivor := range 2 { // the leader, or a follower
		g := rescuable(3)
		g.write(t, 3)
		g.mustConverge(t, 3)
		for i, s := range g.servers {
			if i != survivor {
				s.crash(true)
			}
		}
		g.mustHaveNoLeader(t)
		g.wanted = []ReplicaID{g.on(g.servers[survivor])}
		g.write(t, 1)
		if m := g.leading()[0]; len(m.values) != 4 || !slices.Equal(m.replica.members.all(), g.wanted) {
			t.Fatal(g.describe())
		}
	}
}

func TestLearnerRescuesItsGroup(t *testing.T) {
	g := rescuable(3)
	g.write(t, 3)
	a, b, c := g.servers[0], g.servers[1], g.servers[2]
	g.filter = func(from, _ *server, m *body) bool { return from != c || m.kind != kindAppendAnswer || m.flag }
	g.renew(c)
	if !g.await(time.Second, func() bool { return c.registers[1] != nil && len(c.registers[1].values) == 3 }) ||
		c.registers[1].replica.members.votes(g.on(c)) {
		t.Fatal(g.describe())
	}
	g.renew(a)
	g.renew(b)
	g.filter = nil
	g.write(t, 1)
	g.mustConverge(t, 4)
}

// The last replica with state has just applied its own removal, and its server has not been released yet.
func TestRemovedReplicaRescuesItsGroup(t *testing.T) {
	for _, servers := range []int{2, 3, 4} {
		w := newWorld(1, servers, settings{})
		g := w.found(false, w.servers...)
		g.write(t, 3)
		staying, leaving := g.servers[:servers-1], g.servers[servers-1]
		all, r := g.wanted, leaving.registers[1].replica
		g.place(staying...)
		g.mustAwait(t, func() bool { return !slices.Contains(r.members.all(), r.id) })
		g.wanted, g.retired[r.id] = all, false
		for _, s := range staying {
			g.renew(s)
		}
		w.tellLiving()
		g.write(t, 1)
		g.mustConverge(t, 4)
	}
}

// The winner of the rescue has a joint change that removes it, and applies that only after its election.
func TestRescuerCompletesTheChangeThatRemovesIt(t *testing.T) {
	w := newWorld(1, 4, settings{})
	a, b, leaving, joining := w.servers[0], w.servers[1], w.servers[2], w.servers[3]
	w.filter = func(from, _ *server, m *body) bool { return m.kind != kindPreVote || from == a }
	g := w.found(false, a, b, leaving)
	g.write(t, 3)
	leader, r := a.registers[1].replica, leaving.registers[1].replica
	if leader.role != Leader {
		t.Fatal(g.describe())
	}
	joint := leader.tail.last() + 2 // follows the entry that adds the learner
	g.filter = func(_, to *server, m *body) bool {
		isBefore := m.index+Index(len(m.entries)) < joint
		return isBefore || to == leaving || (m.kind != kindAppend && m.kind != kindAppendAnswer)
	}
	g.place(a, b, joining)
	g.mustAwait(t, func() bool { return r.tail.last() == joint })
	g.wanted = append(g.wanted, r.id)
	g.renew(a)
	g.renew(b)
	hasLed := false
	g.filter = func(from, _ *server, m *body) bool {
		hasLed = hasLed || (from == leaving && m.kind == kindAppend)
		return true
	}
	w.tellLiving()
	g.mustAwait(t, func() bool { return hasLed })
	g.write(t, 1)
	g.mustConverge(t, 4)
}

// The only new voter loses its state during the joint change.
func TestOutgoingVoterRescuesItsGroup(t *testing.T) {
	w := newWorld(1, 2, settings{})
	leaving, joining := w.servers[0], w.servers[1]
	g := w.found(false, leaving)
	g.write(t, 3)
	r := leaving.registers[1].replica
	g.place(joining)
	g.mustAwait(t, func() bool { return r.members.joint() })
	g.wanted = append(g.wanted, r.id)
	g.renew(joining)
	w.tellLiving()
	g.mustConverge(t, 3)
	g.write(t, 1)
	g.mustConverge(t, 4)
}

// This is figure 8 of the Raft paper. The survivor c has the newer log, but d has a committed entry in its place.
func TestRescueKeepsAnEntryThatASurvivorHasApplied(t *testing.T) {
	g := rescuable(5)
	g.write(t, 1)
	g.mustConverge(t, 1)
	a, b, c, d, e := g.servers[0], g.servers[1], g.servers[2], g.servers[3], g.servers[4]
	until := func(done func() bool) {
		t.Helper()
		if !g.await(20*time.Second, done) {
			t.Fatalf("%v\n%s", g.violation, g.describe())
		}
	}
	elect := func(s *server, appends func(to *server, m *body) bool) {
		t.Helper()
		g.filter = func(from, to *server, m *body) bool {
			return (m.kind != kindPreVote || from == s) && (m.kind != kindAppend || appends(to, m))
		}
		until(func() bool { return s.registers[1].replica.role == Leader })
		g.run(100 * ms)
	}
	none := func(*server, *body) bool { return false }
	elect(a, none)
	a.registers[1].request(opWrite, appendBytes) // it fills an append
	g.run(100 * ms)
	a.crash(true)
	elect(c, none)
	c.crash(true)
	a.start()
	at := a.registers[1].replica.tail.last()
	elect(a, func(to *server, m *body) bool {
		return to != d || (m.commit >= at && m.index+Index(len(m.entries)) <= at) || (m.index == at && d.registers[1].replica.tail.last() < at)
	})
	until(func() bool { return len(d.registers[1].values) == 2 })
	if last := d.registers[1].replica.tail.last(); last != at {
		t.Fatalf("d has entries up to %d, want %d", last, at)
	}
	for _, s := range []*server{a, b, e} {
		g.renew(s)
	}
	g.filter, c.disk.restored = nil, true // c may lose its state
	c.start()
	g.mustConverge(t, 2)
}

// Disks are wiped at any time among all other faults, also during a rescue. The last good copy is spared, so no
// answered value may be lost.
func TestRescueSimulation(t *testing.T) {
	rescues := 0
	seeds.Each(t, seedCount(24), func(t *testing.T, seed uint64) {
		random := rand.New(rand.NewPCG(seed, 5))
		s := &simulation{random: random, plot: plotRealLog, faulty: true, loaded: true} // that plot loses no state by itself
		s.world = newWorld(seed, pick(random, 2, 3, 3, 4, 5),
			settings{options: Options{WindowBytes: pick(random, 1, 1<<20), StepBytes: pick(random, 1, 1<<20)}})
		if *story {
			s.lines = &bytes.Buffer{}
		}
		s.still = true
		g := s.found(false, s.servers...)
		s.tellLiving()
		s.load()
		s.after(300*ms, s.fault)
		for range 40 {
			s.run(between(random, 0, pick(random, 50*ms, time.Second)))
			if victim := pick(random, s.servers...); g.hasCopyBeside(victim, g.wanted) {
				s.logf("%v is wiped", victim)
				s.renew(victim)
			}
		}
		s.heal()
		s.await(3*healTime, func() bool { return len(g.leading()) > 0 && g.stable })
		s.finish()
		if s.lines != nil {
			t.Logf("\n%s", s.lines)
		}
		rescues += s.seen["rescued"]
		if s.violation != nil {
			t.Fatalf("-seed=%d -story: %v", seed, s.violation)
		}
	})
	t.Logf("%d rescues", rescues)
}

// hasCopyBeside reports whether the disk of another server has all entries that may be committed with the help of one.
func (g *group) hasCopyBeside(victim *server, living []ReplicaID) bool {
	last := func(s *server) (at position) {
		if st := s.disk.replicas[g.id]; st != nil && slices.Contains(living, st.id) {
			rec := NewRecovery(st.data, func(Entry) {})
			s.disk.replay(st, rec)
			if rec.Finish() == nil {
				at = position{rec.tail.last(), rec.tail.term(rec.tail.last())}
			}
		}
		return at
	}
	own := last(victim)
	return slices.ContainsFunc(g.servers, func(s *server) bool {
		other := last(s)
		return s != victim && other.index > 0 && (other.term > own.term || (other.term == own.term && other.index >= own.index))
	})
}

// The survivor has heard of entries that the rescue loses. It is current without them.
func TestSurvivorForgetsTheLostCommitIndex(t *testing.T) {
	g := rescuable(3)
	g.write(t, 2)
	g.mustConverge(t, 2)
	survivor := g.servers[1]
	g.filter = func(_, to *server, b *body) bool { return to != survivor || b.kind != kindAppend }
	g.write(t, 30)
	g.run(time.Second)
	m := survivor.registers[1]
	if r := m.replica; r.Horizon() < r.tail.last()+30 {
		t.Fatal(g.describe())
	}
	g.renew(g.servers[0])
	g.renew(g.servers[2])
	g.filter = nil
	g.mustAwait(t, g.converged)
	survivor.do(func() { g.must(m.replica.Transfer(0)) })
	g.mustAwait(t, func() bool { return m.replica.Current() && m.replica.Horizon() == m.replica.Tip() })
}

func (g *group) mustAwait(t *testing.T, done func() bool) {
	t.Helper()
	if !g.await(convergeTime, done) {
		t.Fatalf("%v\n%s", g.violation, g.describe())
	}
}

package raft

import (
	"bytes"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"peregrine/internal/testworld/seeds"
)

// livingInMove returns the wanted replicas, and the leaving ones that still have their files.
func (g *group) livingInMove() []ReplicaID {
	living := slices.Clone(g.wanted)
	for _, id := range without(g.issued, g.wanted) {
		s := g.serverOf(id.Server())
		if s == nil || s.disk.replicas[g.id] == nil || s.disk.replicas[g.id].id != id || g.on(s) != 0 {
			g.retired[id] = true
		}
		if !g.retired[id] {
			living = append(living, id)
		}
	}
	return living
}

// tellLivingInMove is tellLiving for groups that move.
func (w *world) tellLivingInMove() {
	w.after(between(w.loadRandom, 0, 60*ms), w.tellLivingInMove)
	s := pick(w.loadRandom, w.servers...)
	s.do(func() {
		s.each(func(m *register) {
			living := m.group.livingInMove()
			lost := without(m.group.issued, living)
			w.must(m.replica.SetLiving(living, func(id ReplicaID) bool { return slices.Contains(lost, id) }))
		})
	})
}

// inJointChange reports whether some replica has applied a joint change, and not its end.
func (g *group) inJointChange() bool {
	return slices.ContainsFunc(g.servers, func(s *server) bool {
		m := s.registers[g.id]
		return m != nil && m.replica.members.joint()
	})
}

// A group moves repeatedly, and most wipes hit it during a joint change. The last good copy is spared.
func TestRescueSimulationWithMoves(t *testing.T) {
	seeds.Each(t, seedCount(24), func(t *testing.T, seed uint64) {
		random := rand.New(rand.NewPCG(seed, 5))
		s := &simulation{random: random, plot: plotRealLog, faulty: true, loaded: true}
		s.world = newWorld(seed, pick(random, 3, 4, 5),
			settings{options: Options{WindowBytes: pick(random, 1, 1<<20), StepBytes: pick(random, 1, 1<<20)}})
		if *story {
			s.lines = &bytes.Buffer{}
		}
		s.still = true
		someServers := func() []*server {
			list := slices.Clone(s.servers)
			random.Shuffle(len(list), func(i, j int) { list[i], list[j] = list[j], list[i] })
			return list[:pick(random, 1, 2, 2, 3, 3)]
		}
		g := s.found(false, someServers()...)
		s.tellLivingInMove()
		s.load()
		s.run(time.Second)
		if seed%2 == 0 {
			s.after(300*ms, s.fault)
		}
		for range 10 {
			if g.stable {
				g.place(someServers()...)
			}
			if random.IntN(3) > 0 {
				s.await(time.Second, g.inJointChange)
			}
			s.run(between(random, 0, pick(random, ms, 10*ms, 100*ms)))
			for range 1 + random.IntN(6) {
				if victim := pick(random, s.servers...); g.hasCopyBeside(victim, g.livingInMove()) {
					s.logf("%v is wiped", victim)
					s.renew(victim)
				}
			}
			s.run(between(random, 0, pick(random, 50*ms, 2*time.Second)))
		}
		s.heal()
		s.await(10*healTime, func() bool { return len(g.leading()) > 0 && g.stable })
		s.finish()
		if s.lines != nil {
			t.Logf("\n%s", s.lines)
		}
		if s.violation != nil {
			t.Fatalf("-seed=%d -story: %v", seed, s.violation)
		}
	})
}

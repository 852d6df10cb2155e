package raft

import (
	"testing"
	"time"
)

func TestWitnessConfirmsOnlyTheLeaderOfItsTerm(t *testing.T) {
	w := led(t, 2, Options{})
	former, follower := w.at(0, 1).replica, w.at(1, 1).replica
	old, ok := follower.Witness()
	if !ok || !former.Confirms(old) {
		t.Fatalf("%+v does not confirm the leader", old)
	}
	own, _ := former.Witness()
	foreign, _ := w.at(1, 2).replica.Witness()
	for name, witness := range map[string]Witness{"the leader": own, "another group": foreign, "no member": {1, 77, old.Term}} {
		if former.Confirms(witness) {
			t.Errorf("%s confirms the leader", name)
		}
	}
	if w.at(2, 1).replica.Confirms(old) {
		t.Error("a follower counts as confirmed")
	}

	// The former leader does not notice the election.
	w.servers[0].paused = true
	if !w.await(time.Minute, func() bool { return w.at(1, 1).leading || w.at(2, 1).leading }) {
		t.Fatal(w.groups[0].describe())
	}
	for slot := 1; slot <= 2; slot++ {
		if later, _ := w.at(slot, 1).replica.Witness(); !former.serving() || former.Confirms(later) {
			t.Errorf("%+v confirms a former leader, or that one has resigned", later)
		}
	}
	w.servers[1].do(follower.Close)
	if last, ok := follower.Witness(); ok {
		t.Errorf("a closed replica is the witness %+v", last)
	}
}

func TestOneWitnessIsNoQuorumOfFive(t *testing.T) {
	w := newWorld(1, 5, settings{manual: true})
	w.run(10 * ms)
	w.found(false, w.servers...)
	w.run(300 * ms)
	if witness, ok := w.at(1, 1).replica.Witness(); !ok || !w.at(0, 1).leading || w.at(0, 1).replica.Confirms(witness) {
		t.Errorf("witness %+v: %s", witness, w.groups[0].describe())
	}
}

func TestFrequentRoundsGoToAQuorum(t *testing.T) {
	w := led(t, 1, Options{})
	w.delay = ms / 20
	beats := map[int]int{}
	w.filter = func(_, to *server, b *body) bool {
		if b.kind == kindBeat {
			beats[to.slot]++
		}
		return true
	}
	const rounds = 100
	read := func() (operations []*operation) {
		for range rounds {
			operations = append(operations, w.at(0, 1).request(opRead, 0))
			w.run(askAllEvery / 10)
		}
		return operations
	}
	read()
	if all := beats[1] + beats[2]; all < rounds || all > rounds*5/4 {
		t.Errorf("%d rounds have taken the beats %v", rounds, beats)
	}
	busiest := 1
	if beats[2] > beats[1] {
		busiest = 2
	}
	w.isolate(w.servers[busiest])
	for i, op := range read() {
		if op.returned == 0 {
			t.Fatalf("read %d waits for the follower that is cut off", i)
		}
	}
}

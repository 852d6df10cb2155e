package joining

import (
	"encoding/json"
	"fmt"
	"reflect"
	"testing"
	"time"

	"peregrine/internal/formats/storedir"
	"peregrine/internal/testworld/filled"
	"peregrine/jetstream/api"
	"peregrine/jetstream/store"
)

var abc = []string{"a", "b", "c"}

// inventory describes a server with a copy of a stream on a, b and c. Its configuration names the server.
func inventory(server string, meta, last uint64) *Inventory {
	return &Inventory{Server: server, Index: meta, Servers: abc, Config: &api.StreamConfig{Description: server},
		Stream: &storedir.Placed{Origin: "first", Servers: abc, Copy: &storedir.Copy{Progress: last}, Consumers: map[string]time.Time{}}}
}

func (r *Inventory) with(change func(*Inventory)) *Inventory {
	change(r)
	return r
}

func (r *Inventory) consumer(name string, created int64, deliveries store.DeliverySeq, pending int) *Inventory {
	r.Stream.Consumers[name] = time.Unix(created, 0)
	r.Consumers = append(r.Consumers, Consumer{Name: name, Entry: []byte(r.Server),
		State: store.ConsumerChange{Delivered: store.Position{Delivery: deliveries}, Pending: make([]store.PendingMessage, pending)}})
	return r
}

func TestOutcomes(t *testing.T) {
	// The first inventory is the server's own.
	check := func(want Outcome, about string, without []string, inventories ...*Inventory) {
		t.Helper()
		v := Decide(inventories[0], inventories, without)
		if got := fmt.Sprint(v.Missing, v.Best, v.Skipped); v.Outcome != want || got != about {
			t.Errorf("outcome %d about %q, want %d about %q", v.Outcome, got, want, about)
		}
	}
	check(Offer, "[][]", nil, inventory("a", 1, 9), inventory("b", 2, 8), inventory("c", 2, 8))
	check(Yield, "[]c[]", nil, inventory("a", 2, 8), inventory("b", 2, 8), inventory("c", 1, 9))
	check(Wait, "[c][]", nil, inventory("a", 1, 9), inventory("b", 1, 9))
	check(Offer, "[][c]", []string{"c"}, inventory("a", 1, 9), inventory("b", 1, 8))
	check(Yield, "[]c[]", []string{"c"}, inventory("a", 1, 9), inventory("b", 1, 8), inventory("c", 1, 10))
	check(Wait, "[c][]", nil, inventory("a", 1, 9), inventory("b", 1, 8),
		inventory("c", 1, 10).with(func(r *Inventory) { r.Broken, r.Config = true, nil }))

	// The longer raft log has a purge. Between equal logs, no message is given up.
	purged := func(r *Inventory) { r.Stream.Copy.Index = 5 }
	fuller := func(r *Inventory) { r.Stream.Copy.Messages = 9 }
	check(Yield, "[]b[]", nil, inventory("a", 1, 9).with(fuller), inventory("b", 1, 9).with(purged), inventory("c", 1, 9))
	check(Offer, "[][]", nil, inventory("a", 1, 9).with(fuller), inventory("b", 1, 9), inventory("c", 1, 9))

	// A stream with one replica needs a majority, which may know of its deletion.
	alone := func(r *Inventory) { r.Stream.Servers = []string{"a"} }
	check(Wait, "[b c][]", nil, inventory("a", 1, 9).with(alone))
	check(Offer, "[][]", nil, inventory("a", 1, 9).with(alone), inventory("b", 2, 10).with(alone))
	check(Deleted, "[][]", nil, inventory("a", 1, 9).with(alone), inventory("b", 2, 0).with(func(r *Inventory) { r.Stream = nil }))
	check(Deleted, "[][]", nil, inventory("a", 1, 9), inventory("b", 2, 1).with(func(r *Inventory) { r.Stream.Origin = "second" }))
	check(Deleted, "[][]", nil, inventory("a", 1, 9), inventory("b", 1, 1).with(func(r *Inventory) { r.Taken = true }))
	check(Stray, "[][]", nil, inventory("a", 1, 9), inventory("b", 2, 0).with(func(r *Inventory) {
		r.Stream.Servers, r.Stream.Copy = []string{"b"}, nil
	}))
}

func TestChoiceBetweenEqualLogsFollowsTheRetention(t *testing.T) {
	winners := map[api.Retention]string{api.RetentionLimits: "fuller", api.RetentionInterest: "fuller", api.RetentionWorkQueue: "emptier"}
	for retention, want := range winners {
		var inventories []*Inventory
		for server, messages := range map[string]uint64{"fuller": 9, "emptier": 8} {
			r := inventory(server, 1, 9)
			r.Servers = []string{"emptier", "fuller"}
			r.Stream.Servers = r.Servers
			r.Config.Retention = retention
			r.Stream.Copy.Intact = true
			r.Stream.Copy.Messages = messages
			inventories = append(inventories, r)
		}
		for _, own := range inventories {
			if offered := Decide(own, inventories, nil).Outcome == Offer; offered != (own.Server == want) {
				t.Errorf("retention %v: the %s copy is offered: %t", retention, own.Server, offered)
			}
		}
	}
}

func TestExactlyOneOfEqualCopiesIsOffered(t *testing.T) {
	inventories, offers := []*Inventory{inventory("a", 1, 9), inventory("b", 1, 9), inventory("c", 1, 9)}, 0
	for _, own := range inventories {
		if Decide(own, inventories, nil).Outcome == Offer {
			offers++
		}
	}
	if offers != 1 {
		t.Errorf("%d offers", offers)
	}
}

func TestConsumersComeFromAllServers(t *testing.T) {
	a := inventory("a", 1, 9).consumer("ahead", 1, 7, 0).consumer("acked", 1, 5, 3).consumer("deleted", 1, 1, 0).consumer("renewed", 1, 9, 0)
	b := inventory("b", 3, 8).consumer("ahead", 1, 6, 0).consumer("acked", 1, 5, 2).consumer("renewed", 2, 1, 0).consumer("single",
		1, 0, 0).consumer("unplaced", 1, 0, 0)
	c := inventory("c", 2, 8).consumer("acked", 1, 5, 1).consumer("single", 1, 4, 0)
	b.Stream.Copy.Unplaced = []string{"single", "unplaced"}
	v := Decide(a, []*Inventory{a, b, c}, nil)
	got := fmt.Sprint(v.Config.Description, v.Unplaced)
	for _, c := range v.Consumers {
		got += fmt.Sprintf(", %s of %s %d %d", c.Name, c.Entry, c.State.Delivered.Delivery, len(c.State.Pending))
	}
	if want := "b[unplaced], acked of b 5 1, ahead of b 7 0, renewed of b 1 0, single of c 4 0, unplaced of b 0 0"; got != want {
		t.Errorf("got  %s\nwant %s", got, want)
	}
}

func TestStateOfALateReplicaLoses(t *testing.T) {
	// state builds a state in which each message has the sequence of its delivery. A pending 0 has reached max_deliver.
	state := func(deliveries store.DeliverySeq, position store.Seq, floor int, pending ...int) store.ConsumerChange {
		s := store.ConsumerChange{Delivered: store.Position{Delivery: deliveries, Stream: position},
			AckFloor: store.Position{Delivery: store.DeliverySeq(floor), Stream: store.Seq(floor)}}
		for _, seq := range pending {
			s.Pending = append(s.Pending, store.PendingMessage{Stream: store.Seq(seq), Delivery: store.DeliverySeq(seq)})
		}
		return s
	}
	// A late replica has started the consumer after message 3.
	cases := map[string]struct{ winner, loser store.ConsumerChange }{
		"no delivery":                {state(0, 0, 0), state(0, 3, 0)},
		"one delivery":               {state(1, 1, 0, 1), state(1, 3, 0)},
		"one acknowledgement":        {state(2, 2, 1, 2), state(2, 3, 0)},
		"deliveries after the start": {state(4, 4, 0, 1, 2, 3, 4), state(4, 4, 0, 4)},
		"first message at its limit": {state(3, 2, 0, 2), state(3, 3, 0)},
		"spent message on both":      {state(3, 2, 0, 0, 2), state(3, 3, 0, 0)},
		"not late, first ack":        {state(2, 2, 1, 2), state(2, 2, 0, 1, 2)},
		"not late, second ack":       {state(2, 2, 0, 1), state(2, 2, 0, 1, 2)},
	}
	for name, c := range cases {
		for _, states := range [][]store.ConsumerChange{{c.winner, c.loser}, {c.loser, c.winner}} {
			a, b := inventory("a", 1, 9).consumer("C", 1, 0, 0), inventory("b", 1, 8).consumer("C", 1, 0, 0)
			a.Consumers[0].State = states[0]
			b.Consumers[0].State = states[1]
			if got := Decide(a, []*Inventory{a, b}, []string{"c"}).Consumers[0].State; !reflect.DeepEqual(got, c.winner) {
				t.Errorf("%s: got %+v, want %+v", name, got, c.winner)
			}
		}
	}
}

func TestResetBeatsALaggingServer(t *testing.T) {
	for committed, want := range map[uint64]store.DeliverySeq{0: 7, 9: 7, 10: 0, 12: 0} {
		lagging, reset := inventory("a", 1, 9).consumer("C", 1, 7, 0), inventory("b", 1, 8).consumer("C", 1, 0, 0)
		lagging.Stream.Copy.Logs = map[string]storedir.ConsumerLog{"C": {Committed: 10, Last: 10}}
		reset.Stream.Copy.Logs = map[string]storedir.ConsumerLog{"C": {Committed: committed, Last: 12}}
		v := Decide(lagging, []*Inventory{lagging, reset}, []string{"c"})
		if got := v.Consumers[0].State.Delivered.Delivery; got != want || len(v.Unplaced) > 0 {
			t.Errorf("committed up to %d: %d deliveries, want %d; unplaced: %v", committed, got, want, v.Unplaced)
		}
	}
}

func TestWholeStateComesFromAnotherServer(t *testing.T) {
	want := filled.Struct[store.ConsumerChange]("Settled")
	own, sent := inventory("a", 1, 9).consumer("C", 1, 0, 0), inventory("b", 1, 8).consumer("C", 1, 0, 0)
	sent.Consumers[0].State = want
	var received Inventory
	text, err := json.Marshal(sent)
	if err == nil {
		err = json.Unmarshal(text, &received)
	}
	got := Decide(own, []*Inventory{own, &received}, []string{"c"}).Consumers
	if err != nil || len(got) != 1 || !reflect.DeepEqual(got[0].State, want) {
		t.Errorf("%v\ngot  %+v\nwant %+v", err, got, want)
	}
}

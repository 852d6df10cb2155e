package joining

import (
	"slices"
	"strings"
	"testing"
	"time"

	"peregrine/internal/formats/storedir"
	"peregrine/jetstream/api"
	"peregrine/jetstream/store"
)

// period takes seconds, or 0 for an unknown time.
func period(begin, end int64) (p storedir.Period) {
	if begin > 0 {
		p.Begin = time.Unix(begin, 0)
	}
	if end > 0 {
		p.End = time.Unix(end, 0)
	}
	return p
}

// created is the time at which the streams of these tests were created, in nanoseconds.
const created = 100

// history describes a copy by the sequences and times of its first and last message. All messages are older or newer than the stream.
func history(first uint64, firstTime int64, last uint64, lastTime int64) storedir.Copy {
	c := storedir.Copy{First: first, FirstTime: firstTime, Progress: last, LastTime: lastTime, NewestTime: lastTime, FirstNew: first}
	if firstTime < created {
		c.FirstNew = 0
		c.LastOld = last
	}
	return c
}

// replicas returns the inventories of a, b and c, whose meta logs are equal.
func replicas(copies ...storedir.Copy) (list []*Inventory) {
	for i := range copies {
		r := inventory(abc[i], 5, 0)
		r.Stream.Created = time.Unix(0, created)
		r.Stream.Copy = &copies[i]
		list = append(list, r)
	}
	return list
}

// choice returns the server that offers its copy, or "ask". All servers must agree on it.
func choice(t *testing.T, inventories []*Inventory, without ...string) string {
	t.Helper()
	var all []string
	for _, own := range inventories {
		switch v := Decide(own, inventories, without); v.Outcome {
		case Offer:
			all = append(all, own.Server)
		case Ask:
			all = append(all, "ask")
		default:
			all = append(all, v.Best)
		}
	}
	return strings.Join(slices.Compact(all), " ")
}

func TestLaggingReplicasDoNotDisagree(t *testing.T) {
	f := func(name string, copies ...storedir.Copy) {
		t.Helper()
		inventories := replicas(copies...)
		inventories[2].Index = 3
		if got := choice(t, inventories); got != "a" {
			t.Errorf("%s: %s", name, got)
		}
	}
	f("both lag", history(1, 110, 9, 190), history(1, 110, 5, 150), history(1, 110, 2, 120))
	f("both are empty", history(1, 110, 9, 190), storedir.Copy{}, storedir.Copy{})
	f("a has removed more", history(7, 170, 9, 190), history(1, 110, 5, 150), history(2, 120, 2, 120))
	f("a has removed all", storedir.Copy{Progress: 9, LastTime: 190}, history(1, 110, 5, 150), history(1, 110, 8, 180))
}

func TestLaggingReplicasOfOldMessagesDoNotDisagree(t *testing.T) {
	for _, copies := range [][]storedir.Copy{
		{history(1, 10, 9, 90), history(1, 10, 5, 50), history(1, 10, 2, 20)},
		{history(1, 10, 9, 90), history(1, 10, 8, 80), {}},
	} {
		if got := choice(t, replicas(copies...)); got != "a" {
			t.Errorf("%+v: %s", copies, got)
		}
	}
}

// In each case, c has the predecessor of the stream, and a the most messages of the successor.
func TestReplicasThatDisagreeNeedTheOperator(t *testing.T) {
	f := func(name string, inventories []*Inventory) {
		t.Helper()
		inventories[0].Stream.Copy.Index++
		asked := choice(t, inventories)
		without := choice(t, inventories, "c")
		inventories[1].AcceptLoss = true
		if accepted := choice(t, inventories); asked != "ask" || without != "a" || accepted != "a" {
			t.Errorf("%s: %s; without c: %s; with AcceptLoss: %s", name, asked, without, accepted)
		}
		if v := Decide(inventories[0], inventories, nil); !slices.Equal(v.Ignored, []string{"c"}) || v.Config != inventories[0].Config {
			t.Errorf("%s: %+v", name, v)
		}
	}
	f("c is ahead", replicas(history(1, 110, 5, 150), history(1, 110, 5, 150), history(1, 10, 9, 90)))
	f("c is behind", replicas(history(1, 110, 5, 150), history(1, 110, 5, 150), history(1, 10, 2, 20)))
	f("c ends earlier", replicas(history(1, 110, 5, 150), history(1, 110, 5, 150), history(3, 30, 9, 90)))
	f("the successor is empty", replicas(storedir.Copy{}, storedir.Copy{}, history(1, 10, 9, 90)))
	f("the successor is a restored backup", replicas(history(1, 20, 5, 25), history(1, 20, 5, 25), history(1, 10, 9, 90)))

	appended := storedir.Copy{First: 2, FirstTime: 20, LastOld: 9, FirstNew: 10, Progress: 12, LastTime: 160, NewestTime: 160}
	f("c has appended", replicas(history(1, 110, 5, 150), history(1, 110, 5, 150), appended))

	mirrors := replicas(history(1, 10, 5, 50), history(1, 10, 5, 50), history(1, 10, 9, 90))
	for i, filter := range []string{"new", "new", "old"} {
		mirrors[i].Config.Mirror = &api.StreamSource{Name: "O", FilterSubject: filter}
	}
	f("other mirror settings", mirrors)
	mirrors[1].AcceptLoss = false
	mirrors[2].Config.Mirror = nil
	mirrors[2].Index = 3
	f("only the successor is a mirror", mirrors)

	logs := replicas(storedir.Copy{Period: period(20, 30)}, storedir.Copy{Period: period(21, 30)},
		storedir.Copy{Progress: 9, Period: period(1, 10)})
	logs[2].Index = 3
	f("later raft logs", logs)
}

func TestOperatorCanChooseTheMinority(t *testing.T) {
	inventories := replicas(history(1, 110, 3, 130), history(1, 10, 9, 90), history(1, 10, 8, 80))
	for want, without := range map[string][]string{"ask": {"b"}, "a": {"b", "c"}, "b": {"a"}} {
		if got := choice(t, inventories, without...); got != want {
			t.Errorf("without %q: %s", without, got)
		}
	}
}

// The server c has the shortest meta log.
func TestConsumersThatDisagreeNeedTheOperator(t *testing.T) {
	build := func(deliveriesOfC store.DeliverySeq, periods ...storedir.Period) []*Inventory {
		inventories := []*Inventory{
			inventory("a", 5, 9).consumer("C", 1, 2, 0), inventory("b", 5, 8).consumer("C", 1, 2, 0),
			inventory("c", 3, 8).consumer("C", 1, deliveriesOfC, 0),
		}
		for i, r := range inventories {
			r.Stream.Copy.Logs = map[string]storedir.ConsumerLog{"C": {Last: 4, Period: periods[i]}}
		}
		return inventories
	}
	f := func(name, want string, inventories []*Inventory) {
		t.Helper()
		if got := choice(t, inventories); got != want {
			t.Errorf("%s: %s", name, got)
		}
	}
	f("created together", "a", build(7, period(2, 30), period(3, 30), period(1, 10)))
	f("imported by 0.2.0", "a", build(7, period(0, 0), period(0, 0), period(0, 0)))
	f("c is behind", "a", build(1, period(20, 30), period(21, 30), period(1, 10)))
	f("one server has no log", "ask", build(7, period(20, 30), period(0, 0), period(1, 10)))

	wiped := build(7, period(2, 30), period(21, 30), period(1, 10))
	wiped[1].Joined = time.Unix(15, 0)
	f("b was wiped", "a", wiped)

	again := build(7, period(20, 30), period(21, 30), period(1, 10))
	f("created again", "ask", again)
	if v := Decide(again[0], again, []string{"c"}); v.Outcome != Offer || v.Consumers[0].State.Delivered.Delivery != 2 {
		t.Errorf("without c: %+v", v)
	}
}

// The server of an ignored copy may have the only position of a consumer.
func TestIgnoredCopyKeepsItsOwnConsumers(t *testing.T) {
	inventories := replicas(history(1, 110, 5, 150), history(1, 110, 4, 140), history(1, 10, 9, 90))
	inventories[0].consumer("C", 1, 0, 0).Stream.Copy.Unplaced = []string{"C"}
	inventories[2].consumer("C", 1, 7, 0)
	v := Decide(inventories[0], inventories, []string{"c"})
	if len(v.Consumers) != 1 || v.Consumers[0].State.Delivered.Delivery != 7 {
		t.Errorf("%+v", v)
	}
}

package joining

import (
	"testing"
	"time"

	"peregrine/internal/formats/storedir"
	"peregrine/jetstream/api"
	"peregrine/jetstream/store"
)

// In each case, the server c has made more progress than a and b. The meta log of a has 5 entries, and that of c has 3.
var obsoleteCases = map[string]struct {
	a, b, c  storedir.Period
	metaOfB  uint64
	obsolete bool
}{
	"created again":               {period(20, 30), period(21, 30), period(1, 10), 5, true},
	"newer servers stopped apart": {period(20, 30), period(21, 25), period(1, 10), 4, true},
	"created together":            {period(2, 30), period(3, 30), period(1, 10), 5, false},
	"one server was wiped":        {period(2, 30), period(21, 30), period(1, 10), 5, false},
	"one server has no log":       {period(20, 30), period(0, 0), period(1, 10), 5, false},
	"the clock of c is behind":    {period(20, 30), period(21, 30), period(1, 10), 3, false},
	"the end of c is unknown":     {period(2, 30), period(3, 30), period(1, 0), 5, false},
	"imported by 0.2.0":           {period(0, 0), period(0, 0), period(0, 0), 5, false},
}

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

func TestPredecessorOfAConsumerLoses(t *testing.T) {
	logged := func(p storedir.Period) func(*Inventory) {
		return func(r *Inventory) { r.Stream.Copy.Logs = map[string]storedir.ConsumerLog{"C": {Last: 4, Period: p}} }
	}
	for name, c := range obsoleteCases {
		inventories := []*Inventory{
			inventory("a", 5, 9).consumer("C", 1, 2, 0).with(logged(c.a)),
			inventory("b", c.metaOfB, 8).consumer("C", 1, 2, 0).with(logged(c.b)),
			inventory("c", 3, 8).consumer("C", 1, 7, 0).with(logged(c.c)),
		}
		deliveries := Decide(inventories[0], inventories, nil).Consumers[0].State.Delivered.Delivery
		if ignored := deliveries == 2; ignored != c.obsolete {
			t.Errorf("%s: %d deliveries", name, deliveries)
		}
	}
}

func streamCopy(server string, meta, last uint64, created int64, p storedir.Period) *Inventory {
	r := inventory(server, meta, last)
	r.Stream.Created = time.Unix(created, 0)
	r.Stream.Copy.Period = p
	return r
}

func TestPredecessorOfAStreamLoses(t *testing.T) {
	for name, c := range obsoleteCases {
		for _, created := range []int64{1, 2} {
			inventories := []*Inventory{
				streamCopy("a", 5, 2, created, c.a), streamCopy("b", c.metaOfB, 1, created, c.b), streamCopy("c", 3, 7, 1, c.c),
			}
			want := "c"
			if c.obsolete && created == 2 {
				want = "a"
			}
			for _, own := range inventories {
				if offered := Decide(own, inventories, nil).Outcome == Offer; offered != (own.Server == want) {
					t.Errorf("%s, created at %d: the copy of %s is offered: %t", name, created, own.Server, offered)
				}
			}
		}
	}
}

// A wrong clock can make a copy of the current stream look obsolete. Its server may still have the only position of a consumer.
func TestObsoleteCopyKeepsItsOwnConsumers(t *testing.T) {
	a := streamCopy("a", 5, 9, 2, period(20, 30)).consumer("C", 1, 0, 0)
	a.Stream.Copy.Unplaced = []string{"C"}
	b := streamCopy("b", 5, 8, 2, period(20, 30))
	c := streamCopy("c", 3, 7, 1, period(1, 10)).consumer("C", 1, 7, 0)
	v := Decide(a, []*Inventory{a, b, c}, nil)
	if len(v.Consumers) != 1 || v.Consumers[0].State.Delivered.Delivery != 7 {
		t.Errorf("%+v", v)
	}
}

func TestNewLogsOfNewServersReplaceNothing(t *testing.T) {
	changes := map[string]func(b, c *Inventory){
		"wiped": func(b, c *Inventory) { b.Joined = time.Unix(15, 0) },
		"added": func(b, c *Inventory) { c.Stream.Servers = []string{"a", "c", "d"} },
	}
	for name, change := range changes {
		a := streamCopy("a", 5, 0, 2, period(20, 30)).consumer("C", 1, 0, 0)
		b := streamCopy("b", 5, 0, 2, period(20, 30)).consumer("C", 1, 0, 0)
		c := streamCopy("c", 3, 7, 1, period(1, 10)).consumer("C", 1, 4, 0)
		inventories := []*Inventory{a, b, c}
		for _, r := range inventories {
			r.Stream.Copy.Logs = map[string]storedir.ConsumerLog{"C": {Last: 4, Period: r.Stream.Copy.Period}}
		}
		change(b, c)
		if v := Decide(c, inventories, nil); v.Outcome != Offer || v.Consumers[0].State.Delivered.Delivery != 4 {
			t.Errorf("%s: %+v", name, v)
		}
	}
}

func TestPredecessorOfAConsumerLosesWithoutTheThirdServer(t *testing.T) {
	for begin, want := range map[int64]store.DeliverySeq{20: 2, 2: 7} {
		a := inventory("a", 5, 9).consumer("C", 1, 2, 0)
		a.Stream.Copy.Logs = map[string]storedir.ConsumerLog{"C": {Last: 4, Period: period(begin, 30)}}
		c := inventory("c", 3, 8).consumer("C", 1, 7, 0)
		c.Stream.Copy.Logs = map[string]storedir.ConsumerLog{"C": {Last: 4, Period: period(1, 10)}}
		if got := Decide(a, []*Inventory{a, c}, []string{"b"}).Consumers[0].State.Delivered.Delivery; got != want {
			t.Errorf("the log of a begins at %d: %d deliveries, want %d", begin, got, want)
		}
	}
}

// The server c has returned to nats-server, so it has the current meta log. The stream was created at second 20.
func TestMessagesFromAfterTheCreationWin(t *testing.T) {
	cases := map[string]struct {
		lastOfA, newestOfA, lastOfC int64 // seconds
		want                        string
	}{
		"c has the predecessor":           {25, 25, 10, "a"},
		"a lags":                          {25, 25, 30, "c"},
		"a lags, and the stream was idle": {5, 5, 10, "c"},
		"a has skipped a sequence late":   {25, 5, 10, "c"},
		"the time of c is unknown":        {25, 25, 0, "c"},
	}
	for name, times := range cases {
		a := streamCopy("a", 5, 2, 20, period(0, 0))
		a.Stream.Copy.LastTime = times.lastOfA * int64(time.Second)
		a.Stream.Copy.NewestTime = times.newestOfA * int64(time.Second)
		c := streamCopy("c", 5, 7, 20, period(0, 0))
		c.Stream.Copy.LastTime = times.lastOfC * int64(time.Second)
		inventories := []*Inventory{a, c}
		for _, own := range inventories {
			if offered := Decide(own, inventories, []string{"b"}).Outcome == Offer; offered != (own.Server == times.want) {
				t.Errorf("%s: the copy of %s is offered: %t", name, own.Server, offered)
			}
		}
	}
}

// The server c has returned to nats-server, and has the most messages.
func TestPredecessorWithAppendedMessagesLoses(t *testing.T) {
	cases := map[string]struct {
		lastOldOfA, firstNewOfA, lastOldOfC uint64
		createdOfC                          int64
		want                                string
	}{
		"c has appended to the predecessor":  {0, 1, 10, 20, "a"},
		"the creation was repeated":          {10, 11, 10, 20, "c"},
		"a has no new message":               {8, 0, 10, 20, "c"},
		"the times go backwards on both":     {10, 5, 10, 20, "c"},
		"only c knows of a further creation": {0, 1, 10, 30, "c"},
	}
	for name, seqs := range cases {
		a := streamCopy("a", 5, 12, 20, period(0, 0))
		a.Stream.Copy.LastOld = seqs.lastOldOfA
		a.Stream.Copy.FirstNew = seqs.firstNewOfA
		c := streamCopy("c", 5, 15, seqs.createdOfC, period(0, 0))
		c.Stream.Copy.LastOld = seqs.lastOldOfC
		c.Stream.Copy.FirstNew = 11
		inventories := []*Inventory{a, c}
		for _, own := range inventories {
			if offered := Decide(own, inventories, []string{"b"}).Outcome == Offer; offered != (own.Server == seqs.want) {
				t.Errorf("%s: the copy of %s is offered: %t", name, own.Server, offered)
			}
		}
	}
}

// The times go backwards after message 2, which is the last one of the lagging server a.
func TestLaggingServerLosesWhenTimesGoBackwards(t *testing.T) {
	cases := map[string]struct {
		firstNew uint64 // of the current copies; 0 if they have removed the first messages
		servers  []string
	}{
		"all messages exist":         {1, []string{"b", "c"}},
		"the first ones are removed": {0, []string{"b", "c"}},
		"without the third server":   {1, []string{"c"}},
	}
	for name, c := range cases {
		lagging := streamCopy("a", 5, 2, 20, period(0, 0))
		lagging.Stream.Copy.FirstNew = 1
		inventories := []*Inventory{lagging}
		for _, server := range c.servers {
			current := streamCopy(server, 5, 100, 20, period(0, 0))
			current.Stream.Copy.FirstNew = c.firstNew
			current.Stream.Copy.LastOld = 100
			inventories = append(inventories, current)
		}
		if v := Decide(lagging, inventories, []string{"b"}); v.Outcome != Yield {
			t.Errorf("%s: %+v", name, v)
		}
	}
}

// The server a has returned to nats-server. A client has repeated the creation since the last message, so its time tells nothing.
func TestMajorityOutvotesAnotherHistory(t *testing.T) {
	cases := map[string]struct {
		copyOfA, copyOfC storedir.Copy
		outvoted         bool
	}{
		"a ends earlier":       {history(3, 1, 30, 10), history(1, 20, 5, 25), true},
		"a begins differently": {history(1, 1, 30, 40), history(1, 20, 5, 25), true},
		"a is ahead":           {history(1, 20, 30, 40), history(1, 20, 5, 25), false},
		"a has removed more":   {history(3, 22, 30, 40), history(1, 20, 5, 25), false},
		"c agrees with a":      {history(1, 1, 30, 10), history(1, 1, 29, 9), false},
	}
	for name, c := range cases {
		copies := []storedir.Copy{c.copyOfA, history(1, 20, 6, 26), c.copyOfC}
		var inventories []*Inventory
		for i, server := range abc {
			r := streamCopy(server, 5, 0, 100, period(0, 0))
			r.Stream.Copy = &copies[i]
			r.Stream.Copy.Logs = map[string]storedir.ConsumerLog{"C": {Last: 4}}
			inventories = append(inventories, r.consumer("C", 1, store.DeliverySeq(copies[i].Progress), 0))
		}
		winner := inventories[0]
		if c.outvoted {
			winner = inventories[1]
		}
		v := Decide(winner, inventories, nil)
		if v.Outcome != Offer || v.Config != winner.Config || v.Consumers[0].State.Delivered != winner.Consumers[0].State.Delivered {
			t.Errorf("%s: %+v", name, v)
		}
	}
}

// The stream was created at time 100. The copy of a begins after that, and those of b and c before it. They are either predecessors,
// or a restored backup whose predecessor on a has accepted a message during a partition.
func TestMajorityLosesOnlyIfItCanHaveMissedTheRecreation(t *testing.T) {
	five := []string{"a", "b", "c", "d", "e"}
	cases := map[string]struct {
		cluster          []string
		lastOfA, newOfBC uint64
		want             string
	}{
		"a is behind":               {five, 3, 0, "a"},
		"a is ahead":                {five, 20, 0, "a"},
		"b and c were needed":       {abc, 3, 0, "b"},
		"b and c have new messages": {five, 3, 8, "b"},
	}
	for name, c := range cases {
		copies := []storedir.Copy{history(1, 110, c.lastOfA, 120), history(1, 20, 9, 30), history(1, 20, 8, 29)}
		copies[1].FirstNew = c.newOfBC
		copies[2].FirstNew = c.newOfBC
		var inventories []*Inventory
		for i, server := range abc {
			r := inventory(server, 5, 0)
			r.Servers = c.cluster
			r.Stream.Created = time.Unix(0, 100)
			r.Stream.Copy = &copies[i]
			inventories = append(inventories, r)
		}
		for _, own := range inventories {
			if offered := Decide(own, inventories, nil).Outcome == Offer; offered != (own.Server == c.want) {
				t.Errorf("%s: the copy of %s is offered: %t", name, own.Server, offered)
			}
		}
	}
}

// Both mirrors have the same first and last message of their origin, so the times tell nothing.
func TestMajorityOutvotesAnotherMirror(t *testing.T) {
	for filter, want := range map[string]string{"new": "a", "old": "b"} {
		copies := []storedir.Copy{history(1, 1, 9, 9), history(1, 1, 8, 8), history(1, 1, 7, 7)}
		var inventories []*Inventory
		for i, server := range abc {
			r := streamCopy(server, 5, 0, 100, period(0, 0))
			r.Stream.Copy = &copies[i]
			r.Config.Mirror = &api.StreamSource{Name: "O", FilterSubject: "new"}
			inventories = append(inventories, r)
		}
		inventories[0].Config.Mirror.FilterSubject = filter
		for _, own := range inventories {
			v := Decide(own, inventories, nil)
			if offered := v.Outcome == Offer; offered != (own.Server == want) || (offered && v.Config.Mirror.FilterSubject != "new") {
				t.Errorf("a has the %s filter: %s decides %+v", filter, own.Server, v)
			}
		}
	}
}

// history describes a copy by the sequences and times of its first and last message.
func history(first uint64, firstTime int64, last uint64, lastTime int64) storedir.Copy {
	return storedir.Copy{First: first, FirstTime: firstTime, Progress: last, LastTime: lastTime, NewestTime: lastTime}
}

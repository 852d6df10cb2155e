package joining

import (
	"testing"
	"time"

	"peregrine/internal/formats/storedir"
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

package engine

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"sync/atomic"
	"testing"

	"peregrine/internal/testworld/simfs"
	"peregrine/jetstream/store"
)

// A start after a crash does not look for the files of each consumer. Consumers with files come
// back from these, the others from the log.
func TestConsumersWithoutFiles(t *testing.T) {
	const n = 50
	var opened atomic.Int64
	disk := simfs.NewMem()
	e, _, err := Open(disk, Options{Workers: 1})
	must(t, err)
	s := e.Shards()[0]
	run := func() {
		for s.Step(0) || e.turn() {
		}
	}
	var st *StreamAsset
	s.CreateStream([]byte("stream"), StreamOptions{}, func(made *StreamAsset, err error) {
		must(t, err)
		st = made
	})
	run()
	create := func(from, to int) {
		for i := from; i < to; i++ {
			c, err := s.CreateConsumer(st, fmt.Appendf(nil, "%d", i))
			must(t, err)
			must(t, c.State.Apply(&store.ConsumerChange{Delivered: store.Position{Delivery: store.DeliverySeq(i + 1), Stream: 1}}))
		}
		run()
	}
	create(0, 1)
	s.wantAll() // so that this one has files
	run()
	create(1, n)
	watched := simfs.NewFaulty(disk.Crash(rand.New(rand.NewPCG(1, 1)), simfs.CrashOptions{}), func(c simfs.Call) simfs.Fault {
		if c.Op == simfs.OpOpen && strings.Contains(c.Name, consumersDir+"/") {
			opened.Add(1)
		}
		return simfs.Fault{}
	})
	e, report, err := Open(watched, Options{Workers: 1})
	must(t, err)
	if report.Consumers != n || len(report.Broken) > 0 {
		t.Fatalf("report %+v", report)
	}
	if got := opened.Load(); got > 4 {
		t.Errorf("%d files of consumers were opened, want those of one", got)
	}
	for _, c := range e.Shards()[0].consumers {
		if got := c.State.Delivered().Delivery; fmt.Sprint(got-1) != string(c.meta) {
			t.Errorf("consumer %s has delivered %d", c.meta, got)
		}
	}
	must(t, e.Close())
}

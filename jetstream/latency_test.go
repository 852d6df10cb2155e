package jetstream

import (
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"peregrine/internal/seams/survey"
	"peregrine/internal/testworld/simfs"
	"peregrine/jetstream/api"
	"peregrine/jetstream/engine"
	"peregrine/jetstream/internal/shard/host"
)

// injected is the length of each delay that these tests cause.
const injected = 300 * time.Millisecond

// awaitSlowEvent repeats a fault until an event names it. On a busy machine, a real stall can explain a delay first.
func (c *testCore) awaitSlowEvent(cause survey.Cause, text string, fault func()) {
	c.t.Helper()
	quit := make(chan struct{})
	var watching sync.WaitGroup
	watching.Go(func() { c.delays.Sleep(time.Hour, quit) })
	defer watching.Wait()
	defer close(quit)
	var events []survey.SlowEvent
	for end := time.Now().Add(patience); time.Now().Before(end); {
		fault()
		_, events = c.delays.Survey()
		for _, e := range events {
			if e.Cause == cause && e.Longest >= injected && strings.Contains(e.Text, text) {
				return
			}
		}
	}
	c.t.Fatalf("no event has the cause %s and %q: %v", cause, text, events)
}

func TestSlowDiskIsNamed(t *testing.T) {
	var slow atomic.Bool
	c := newTestOn(t, simfs.NewFaulty(simfs.NewMem(), func(call simfs.Call) simfs.Fault {
		if call.Op.Syncs() && slow.Load() {
			time.Sleep(injected)
		}
		return simfs.Fault{}
	}))
	c.create(api.StreamConfig{Name: "ORDERS"})
	slow.Store(true)
	defer slow.Store(false)
	var published int64
	c.awaitSlowEvent(survey.CauseDisk, "stream ORDERS", func() {
		c.ask("ORDERS", "x")
		published++
	})
	c.withAsset("ORDERS", func(*engine.StreamAsset) {}) // the shard counts a publish after it has sent the acknowledgement
	figures, _ := c.delays.Survey()
	if figures.Publish.Count() != published || figures.Fsync.Sum < time.Duration(published)*injected || figures.Quorum.Count() != 0 {
		t.Errorf("after %d publishes: %+v", published, figures)
	}
	if figures.API.Count() != 1 {
		t.Errorf("after one request: %+v", figures.API)
	}
}

func TestHotShardIsNamed(t *testing.T) {
	c := newTest(t)
	c.create(api.StreamConfig{Name: "HOT", Storage: api.StorageMemory})
	answers := c.inbox("answers")
	c.awaitSlowEvent(survey.CauseShard, "which was busy mostly with the stream HOT", func() {
		for range 2 * host.TurnItems {
			c.publish(0, "HOT", "", "x")
		}
		c.ask("HOT", "x")
		c.stream("HOT").Do(func() {
			c.publish(0, "HOT", "answers", "x")
			c.drainLoops()
			time.Sleep(injected)
		})
		answers.next()
	})
}

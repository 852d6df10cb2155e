package jetstream

import (
	"slices"
	"strings"
	"sync"
	"testing"

	"peregrine/internal/base/watchdog"
	"peregrine/internal/testworld/simfs"
	"peregrine/jetstream/api"
)

type noLog struct{}

func (noLog) Noticef(string, ...any) {}
func (noLog) Warnf(string, ...any)   {}
func (noLog) Errorf(string, ...any)  {}

// awaitStuck makes rounds until a part whose name begins with name is stuck, and after release until none is.
func awaitStuck(c *testCore, name string, release func()) {
	c.t.Helper()
	w := watchdog.New(c.js.Load().Watched, noLog{})
	only := func() bool {
		w.Round()
		return len(w.Stuck()) > 0 && !slices.ContainsFunc(w.Stuck(), func(text string) bool { return !strings.Contains(text, name) })
	}
	c.eventually(name+" is stuck", only)
	release()
	c.eventually("nothing is stuck", func() bool {
		w.Round()
		return len(w.Stuck()) == 0
	})
}

func TestStuckShardShows(t *testing.T) {
	c := newTest(t)
	js := c.js.Load()
	begun, end := make(chan struct{}), make(chan struct{})
	release := sync.OnceFunc(func() { close(end) })
	defer release()
	js.shards[0].Do(func() {
		close(begun)
		<-end
	})
	<-begun
	js.shards[0].Do(func() {})
	if n := js.Queues()["JetStream shard 0"]; n == 0 {
		t.Errorf("queues: %v", js.Queues())
	}
	awaitStuck(c, "JetStream shard 0", release)
}

func TestStuckDiskShows(t *testing.T) {
	var gate sync.RWMutex
	waiting := make(chan struct{}, 1)
	c := newTestOn(t, simfs.NewFaulty(simfs.NewMem(), func(call simfs.Call) simfs.Fault {
		if call.Op.Syncs() && strings.HasPrefix(call.Name, "log/") {
			if !gate.TryRLock() {
				select {
				case waiting <- struct{}{}:
				default:
				}
				gate.RLock()
			}
			gate.RUnlock()
		}
		return simfs.Fault{}
	}))
	c.create(api.StreamConfig{Name: "S", Subjects: []string{"s"}})
	gate.Lock()
	release := sync.OnceFunc(gate.Unlock)
	defer release()
	c.publish(0, "s", "", "x")
	<-waiting
	awaitStuck(c, "Writing to disk", release)
}

package jetstream

import (
	"fmt"

	"peregrine/internal/base/watchdog"
	"peregrine/jetstream/engine"
)

// diskPatience is the number of the watchdog's rounds that a write to the commit log may take.
// It is larger than that of goroutines, because a busy disk can need seconds for a sync.
const diskPatience = 5 * watchdog.Patience

// Watched returns the parts of JetStream that have to make progress.
func (js *JetStream) Watched() []*watchdog.Part { return js.watched }

// watch makes the parts for Watched, and begins to follow the free space and memory. All parts have started.
func (js *JetStream) watch() {
	js.watchRoom()
	js.watchState()
	js.watched = []*watchdog.Part{{
		Name: "JetStream controller", Patience: watchdog.Patience,
		Probe: func(answer func(bool)) { js.controller.Do(func() { answer(true) }) },
	}}
	for _, s := range js.engine.Shards() {
		var durable engine.Mark // at the last probe; owned by the shard
		js.watched = append(js.watched, &watchdog.Part{
			Name: fmt.Sprintf("JetStream shard %d", s.Index()), Patience: watchdog.Patience,
			Probe: func(answer func(bool)) { s.Do(func(*engine.Shard) { answer(true) }) },
		}, &watchdog.Part{
			Name: fmt.Sprintf("Writing to disk for JetStream shard %d", s.Index()), Patience: diskPatience,
			Probe: func(answer func(bool)) {
				s.Do(func(e *engine.Shard) {
					// A failed disk has its own report, with the reason.
					progress := e.Durable() != durable || e.Durable() == e.Mark() || e.Err() != nil
					durable = e.Durable()
					answer(progress)
				})
			},
		})
	}
}

// Queues returns the numbers of waiting requests and batches, by the name of their queue.
// Any goroutine may call it.
func (js *JetStream) Queues() map[string]int {
	queues := map[string]int{"JetStream API queue": js.controller.Waiting()}
	for _, s := range js.shards {
		queues[fmt.Sprintf("JetStream shard %d", s.Index())] = s.Waiting()
	}
	return queues
}

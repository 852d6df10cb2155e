package moving

import (
	"bytes"
	"crypto/rand"
	"errors"
	"slices"
	"sync"
	"testing"
	"time"

	"peregrine/conformance/harness"
)

// 30 seconds after it starts, a clustered nats-server deletes the consumers that have no assignment. That includes those of a running
// restore. migrate must fail then, and a second run must repair the target.
func TestOrphanCheckDuringARestore(t *testing.T) {
	if testing.Short() {
		t.Skip("takes two minutes; make whole runs it")
	}
	t.Parallel()
	ours := (&trial{t: t, size: 1}).servers(harness.Peregrine, "").Servers[0]
	source := connect(t, ours, accounts[0])
	source.stream("S", "")
	source.consumer("S", "worker", "")
	incompressible := make([]byte, 256<<10)
	for range 128 {
		rand.Read(incompressible)
		source.send("S.x", string(incompressible))
	}

	back := (&trial{t: t, size: 3}).servers(harness.Reference, "").Servers
	hasDeleted := func(s *harness.Server) bool { return s.Log.Count("Detected orphaned durable consumer") > 0 }
	// nats-server ends a restore after five seconds without a chunk, so the link is throttled instead of blocked.
	slowLink := tap(t, back[0], func(data []byte) {
		if !slices.ContainsFunc(back, hasDeleted) {
			const bytesPerSecond = 512 << 10
			time.Sleep(time.Duration(len(data)) * time.Second / bytesPerSecond)
		}
	})
	from := login(ours, accounts[0])
	finish(t, startMigrate(t, from, slowLink), 3, `it lacks the consumer "worker"`)
	if !slices.ContainsFunc(back, hasDeleted) {
		t.Fatal("the consumer is missing for another reason")
	}
	finish(t, startMigrate(t, from, login(back[0], accounts[0]), "--replace"), 0, "Both sides are equal")
}

// The orphan check can also delete only the state of a consumer, which then starts according to its deliver policy.
func TestGoingBackDetectsASkippedBacklog(t *testing.T) {
	t.Parallel()
	const onlyNew = `,"deliver_policy":"new"`
	for name, c := range map[string]struct {
		stream, consumer string
		pulled, pushed   bool // it delivers a message on the source, or on the target
	}{
		"new":              {consumer: onlyNew},
		"last":             {consumer: `,"deliver_policy":"last"`},
		"filters":          {consumer: onlyNew + `,"filter_subjects":["S.a","S.x"]`},
		"last_per_subject": {consumer: `,"deliver_policy":"last_per_subject","filter_subject":"S.*"`},
		"interest":         {stream: `,"retention":"interest","max_age":59000000000`, consumer: onlyNew},
		"pulled":           {consumer: onlyNew, pulled: true},
		"pushed":           {consumer: `,"deliver_policy":"last","deliver_subject":"push"`, pushed: true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			single := &trial{t: t, size: 1}
			ours := single.servers(harness.Peregrine, "").Servers[0]
			source := connect(t, ours, accounts[0])
			source.stream("S", c.stream)
			source.consumer("S", "worker", c.consumer)
			for range 3 {
				source.send("S.x", "job")
			}
			if c.pulled {
				_, err := source.Request("$JS.API.CONSUMER.MSG.NEXT.S.worker", nil, harness.Patience)
				harness.Must(t, err)
			}

			back := single.servers(harness.Reference, "").Servers[0]
			target := connect(t, back, accounts[0])
			loseState := sync.OnceFunc(func() {
				target.api("CONSUMER.DELETE.S.worker", "")
				target.consumer("S", "worker", c.consumer)
				if c.pushed {
					sub := harness.Subscribe(t, target.Conn, "push", "")
					_, err := sub.NextMsg(harness.Patience)
					harness.Must(t, errors.Join(err, sub.Unsubscribe(), target.Flush()))
				}
			})
			to := tap(t, back, func(data []byte) {
				if bytes.Contains(data, []byte("CONSUMER.LIST.S")) {
					loseState()
				}
			})
			from := login(ours, accounts[0])
			finish(t, startMigrate(t, from, to), 3, `the consumer "worker" has skipped messages`)
			finish(t, startMigrate(t, from, to, "--replace"), 0, "Both sides are equal")
		})
	}
}

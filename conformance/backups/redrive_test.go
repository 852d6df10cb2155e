package backups

import (
	"fmt"
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"peregrine/conformance/harness"
)

// The repository records the raft term of a redrive, and the restored cluster starts with lower terms.
func TestRedriveBeforeARestoreDoesNotHoldBackLaterRestores(t *testing.T) {
	t.Parallel()
	repository := t.TempDir()
	ctx := t.Context()
	config := fmt.Sprintf("peregrine { backup { to: %q, every: 1s } }", repository)
	c := startTagged(t, config, nil)
	js := connect(t, c.URL(c.All()...))
	for _, stream := range []jetstream.StreamConfig{{Name: "JOBS"}, {Name: "DLQ", Subjects: []string{"$DLQ.>", "DLQ"}}} {
		stream.Replicas = 3
		harness.Poll(t, stream.Name, func() bool {
			_, err := js.CreateStream(ctx, stream)
			return err == nil
		})
	}
	for n := 1; n <= 8; n++ {
		harness.Value(js.Conn().Request("$JS.API.STREAM.LEADER.STEPDOWN.JOBS", nil, harness.Patience))
		publish(t, js, "JOBS", n, n)
	}
	worker := harness.Value(js.CreateConsumer(ctx, "JOBS",
		jetstream.ConsumerConfig{Durable: "w", Metadata: map[string]string{"peregrine.dead_letters": "true"}}))
	harness.Value(0, harness.Value(worker.Next()).Term())
	awaitListed(t, "DLQ=1 JOBS=8", repository)
	harness.Value(js.Conn().Request("$JS.API.CONSUMER.REDRIVE.JOBS.w", nil, harness.Patience))
	awaitRestore := func(want string) {
		harness.Poll(t, "a restore with "+want, func() bool {
			var r restoreResult
			if command(t, &r, "restore", repository, "--into", t.TempDir()) != 0 || len(r.Warnings) > 0 {
				return false
			}
			return fmt.Sprintf("DLQ=%d JOBS=%d", r.Streams[0].Messages, r.Streams[1].Messages) == want
		})
	}
	awaitRestore("DLQ=0 JOBS=8")
	c.Kill(c.All()...)

	run(t, "adopt", repository)
	c = startTagged(t, config, func(dir string) {
		run(t, "restore", repository, "--into", dir, "--accept-loss") // the kill may have interrupted an upload
	})
	js = connect(t, c.URL(c.All()...))
	for _, name := range []string{"JOBS", "DLQ"} {
		harness.Poll(t, "the replicas of "+name, func() bool {
			stream, err := js.Stream(ctx, name)
			return err == nil && len(stream.CachedInfo().Cluster.Replicas) == 2
		})
	}
	publish(t, js, "JOBS", 9, 9)
	awaitRestore("DLQ=0 JOBS=9")
	publish(t, js, "DLQ", 1, 1)
	awaitRestore("DLQ=1 JOBS=9")
}

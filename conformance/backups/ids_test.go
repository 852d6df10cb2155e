package backups

import (
	"fmt"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"peregrine/conformance/harness"
)

func TestIDsOfFinishedJobsSurviveAKillARestoreAndAnExport(t *testing.T) {
	t.Parallel()
	repository, ctx := filepath.Join(t.TempDir(), "repository"), t.Context()
	c := harness.StartCluster(t, harness.ClusterOptions{Seat: harness.Peregrine, Size: 3,
		Config: fmt.Sprintf("peregrine { backup { to: %q, every: 1s } }", repository)})
	js := connect(t, c.URL(c.All()...))
	for name, replicas := range map[string]int{"ONE": 1, "THREE": 3} {
		jobs := harness.Value(js.CreateStream(ctx, jetstream.StreamConfig{Name: name, Replicas: replicas, Retention: jetstream.WorkQueuePolicy}))
		worker := harness.Value(jobs.CreateConsumer(ctx, jetstream.ConsumerConfig{Durable: "worker"}))
		publish(t, js, name, 1, 1)
		harness.Value(0, harness.Value(worker.Next()).DoubleAck(ctx))
		publish(t, js, name, 2, 3)
	}
	retry := func(when, url string, streams ...string) {
		t.Helper()
		js := connect(t, url)
		for _, name := range streams {
			harness.Poll(t, "a retry "+when, func() bool {
				ack, err := js.Publish(ctx, name, nil, jetstream.WithMsgID("1"))
				if err == nil && (!ack.Duplicate || ack.Sequence != 1) {
					t.Errorf("%s, the retry gets %+v", when, ack)
				}
				return err == nil
			})
		}
	}
	awaitListed(t, "ONE=2 THREE=2", repository)
	c.Kill(c.All()...)
	c.Start(c.All()...)
	retry("after a kill", c.URL(c.All()...), "ONE", "THREE")
	c.Kill(c.All()...)

	alone := func(dir string) string { return harness.Start(t, harness.Peregrine, "-js", "-sd", dir).URL() }
	restored := filepath.Join(t.TempDir(), "restored")
	run(t, "restore", repository, "--into", restored)
	retry("after a restore into a directory", alone(restored), "ONE", "THREE")

	url := alone(t.TempDir())
	run(t, "restore", repository, "--to", url, "--stream", "THREE", "--replicas", "1")
	retry("after a restore to a server", url, "THREE")

	exported := filepath.Join(t.TempDir(), "exported")
	export := exec.Command(harness.Binary(t, harness.Peregrine), "store", "export", "-c", c.Dir(0)+".conf", exported)
	if out, err := export.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	retry("after an export", alone(exported), "THREE")
}

package smoke

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"slices"
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"peregrine/conformance/harness"
)

func TestAcknowledgedMessagesSurviveAKilledLeader(t *testing.T) {
	const half = 50
	cluster := harness.StartCluster(t, harness.ClusterOptions{Seat: harness.Peregrine, Size: 3})
	ctx, cancel := context.WithTimeout(t.Context(), harness.Patience)
	defer cancel()
	js, err := jetstream.New(harness.Connect(t, cluster.Servers[0]))
	harness.Must(t, err)
	stream, err := js.CreateStream(ctx, jetstream.StreamConfig{Name: "ORDERS", Replicas: 3})
	harness.Must(t, err)
	_, err = stream.CreateConsumer(ctx, jetstream.ConsumerConfig{Durable: "worker"})
	harness.Must(t, err)
	publish := func(first int) {
		for i := range half {
			_, err := js.Publish(ctx, "ORDERS", fmt.Append(nil, first+i))
			harness.Must(t, err)
		}
	}
	publish(0)

	info, err := stream.Info(ctx)
	harness.Must(t, err)
	killed := info.Cluster.Leader
	leader := slices.Index([]string{"n0", "n1", "n2"}, killed)
	cluster.Kill(leader)
	js, err = jetstream.New(harness.Connect(t, cluster.Servers[cluster.All(leader)[0]]))
	harness.Must(t, err)
	var worker jetstream.Consumer
	harness.Poll(t, "a new leader", func() bool {
		worker, err = js.Consumer(t.Context(), "ORDERS", "worker")
		return err == nil && !slices.Contains([]string{"", killed}, worker.CachedInfo().Cluster.Leader)
	})
	publish(half)

	for i := range 2 * half {
		m, err := worker.Next(jetstream.FetchMaxWait(harness.Patience))
		harness.Must(t, err)
		if string(m.Data()) != fmt.Sprint(i) {
			t.Fatalf("message %d is %q", i, m.Data())
		}
		harness.Must(t, m.DoubleAck(ctx))
	}
	cluster.Start(leader)
	cluster.AwaitHealth(cluster.All()...)
}

// make engine and make loops rely on the harness to pass ENGINE and LOOPS to the servers.
func TestServersUseTheChosenEngineAndLoops(t *testing.T) {
	engine := cmp.Or(os.Getenv("ENGINE"), "gnet")
	loops := cmp.Or(os.Getenv("LOOPS"), "3")
	t.Setenv("ENGINE", engine)
	t.Setenv("LOOPS", loops)
	cluster := harness.NewCluster(t, harness.ClusterOptions{Seat: harness.Peregrine, Size: 3})
	cluster.Start(0)
	for _, server := range []*harness.Server{harness.Start(t, harness.Peregrine, "-m", "-1"), cluster.Servers[0]} {
		gotEngine := harness.Page(t, server, "/varz")["peregrine"].(map[string]any)["engine"]
		gotLoops := server.Await(`Loops: +(\d+)`)[1]
		t.Logf("the server has %s loops on %s", gotLoops, gotEngine)
		if gotEngine != engine || gotLoops != loops {
			t.Errorf("want %s loops on %s", loops, engine)
		}
	}
}

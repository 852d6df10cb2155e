//go:build overload && linux

package overload

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"peregrine/conformance/harness"
	"peregrine/internal/testworld/poll"
)

// Each stream has a message and a consumer. The elections that the crash needs are those of the streams that n1 has led.
func crashWithManyStreams(t *testing.T) {
	const streams = 5000
	c, needed := startCluster(t, limits{cores: 0.15, mib: 512}), 0
	publish := func(seq uint64) {
		c.forStreams(streams, func(ctx context.Context, name string) error {
			ack, err := c.js.Publish(ctx, name+".x", make([]byte, 200), jetstream.WithMsgID(fmt.Sprint(seq)))
			if err == nil && ack.Sequence != seq {
				t.Errorf("message %d of %s has the sequence %d", seq, name, ack.Sequence)
			}
			return err
		})
	}
	c.withoutQuota(func() {
		c.createStreams(streams)
		c.forStreams(streams, func(ctx context.Context, name string) error {
			_, err := c.js.CreateOrUpdateConsumer(ctx, name, jetstream.ConsumerConfig{Durable: "D"})
			return err
		})
		publish(1)
		for _, info := range c.infos(streams) {
			if info.Cluster.Leader == "n1" {
				needed++
			}
		}
	})
	elections := c.countElections()
	atMost(t, "seconds from the crash to health", c.crash(1), 60)
	c.requireAlive()
	if !poll.Within(10*time.Second, pollPause, func() bool { return elections.Load() >= int64(needed) }) {
		t.Errorf("only %d of the %d needed elections are announced", elections.Load(), needed)
	}
	atMost(t, fmt.Sprintf("elections, of which %d are needed", needed), elections.Load(), int64(needed)*13/10)
	c.withoutQuota(func() { publish(2) })
}

func floodOnASlowDisk(t *testing.T) {
	run := func(t *testing.T, mib int) (rates []float64, f *flood, elections *atomic.Int64) {
		c := startCluster(t, limits{cores: 0.25, mib: mib, iops: 100, diskRate: 10e6})
		c.createStreams(50)
		c.infos(50)
		elections = c.countElections()
		f = c.startFlood(load{streams: 50, publishers: 3, window: 1000, size: 4000, subjects: 100})
		for range 6 {
			rates = append(rates, f.rate(10*time.Second))
		}
		t.Logf("acknowledgements a second, by 10 s: %.0f", rates)
		return rates, f, elections
	}
	mean := 0.0
	t.Run("unlimited", func(t *testing.T) {
		rates, f, _ := run(t, 0)
		for _, rate := range rates {
			mean += rate / float64(len(rates))
		}
		if written := mean * float64(f.size); written == 0 || written > float64(f.c.limits.diskRate) {
			t.Errorf("the disk has taken %.0f bytes a second, so nothing works or its limit has no effect", written)
		}
	})
	if t.Failed() {
		return
	}
	rates, f, elections := run(t, 256)
	atLeast(t, "messages/s in the worst 10 s", slices.Min(rates), mean/2)
	f.finish()
	atMost(t, "elections", elections.Load(), 0)
}

func stepDownsUnderAFlood(t *testing.T) {
	for _, cores := range []float64{0.1, 0.2} {
		t.Run(fmt.Sprint(cores, "-core"), func(t *testing.T) {
			const wanted = 4
			c, completed := startCluster(t, limits{cores: cores}), 0
			c.createStreams(1)
			c.infos(1)
			elections := c.countElections()
			f := c.startFlood(load{streams: 1, publishers: 6, window: 20_000, size: 200, subjects: 100})
			for range wanted {
				rate, before, begun := f.rate(5*time.Second), elections.Load(), time.Now()
				answer, err := c.nc.Request("$JS.API.STREAM.LEADER.STEPDOWN.S0", nil, harness.Patience)
				if err == nil && !strings.Contains(string(answer.Data), `"success":true`) {
					err = errors.New(string(answer.Data))
				}
				if err == nil && poll.Within(150*time.Second, pollPause, func() bool { return elections.Load() > before }) {
					completed++
				}
				t.Logf("%.0f messages a second, then a step-down of %.1f s, error: %v", rate, time.Since(begun).Seconds(), err)
			}
			atLeast(t, "completed step-downs", completed, wanted)
			f.finish()
			atMost(t, "refused publishes", f.refused.Load(), 0)
		})
	}
}

// The flood goes on for a while after the first refusal. Then a server has to start again under the same limit.
func everNewSubjects(t *testing.T) {
	c := startCluster(t, limits{cores: 0.3, mib: 128})
	c.createStreams(1)
	f := c.startFlood(load{streams: 1, publishers: 3, window: 2000, size: 50})
	poll.Within(10*time.Minute, pollPause, func() bool { return f.refused.Load() > 100_000 || c.dead() > 0 })
	f.finish()
	atLeast(t, "accepted subjects", f.acked.Load(), 760_000)
	if text := f.refusal.Load(); text == nil || !strings.Contains(*text, "subjects") {
		t.Error("the flood has not ended with a refusal that names the subjects")
	}
	atMost(t, "seconds from a crash to health", c.crash(1), 60)
	c.requireAlive()
}

// The servers have no limits. They get two minutes to return the memory that filling has taken.
func bucketOfAMillionKeys(t *testing.T) {
	const keys, floor, aim = 1_000_000, 140, 80
	c := startCluster(t, limits{})
	bucket, err := c.js.CreateKeyValue(t.Context(), jetstream.KeyValueConfig{Bucket: "B", Replicas: 3})
	harness.Must(t, err)
	value := make([]byte, 100)
	for i := range keys {
		_, err := c.js.PublishAsync(fmt.Sprintf("$KV.B.%d.%d", i%1000, i/1000), value, jetstream.WithStallWait(harness.Patience))
		harness.Must(t, err)
	}
	poll.Within(harness.Patience, pollPause, func() bool { return c.js.PublishAsyncPending() == 0 })
	status, err := bucket.Status(t.Context())
	harness.Must(t, err)
	atLeast(t, "keys", int(status.Values()), keys)
	largest := func(bytes func(*harness.Server) int64) (mib int64) {
		for _, s := range c.Servers {
			mib = max(mib, bytes(s)>>20)
		}
		return mib
	}
	var resident int64
	poll.Within(harness.Patience, pollPause, func() bool { resident = largest((*harness.Server).RSS); return resident <= aim })
	t.Logf("the peak was %d MiB", largest((*harness.Server).PeakRSS))
	atMost(t, "resident MiB of the largest server", resident, floor)
}

func consumerBesideAFlood(t *testing.T) {
	t.Run("leader", func(t *testing.T) { consumeBesideAFlood(t, 0) })
	t.Run("follower", func(t *testing.T) { consumeBesideAFlood(t, 1) })
}

// The consumer has the defaults of the stock client, and acknowledges each message. It uses the server at an offset from the leader.
func consumeBesideAFlood(t *testing.T, offset int) {
	const d = 30 * time.Second
	c := startCluster(t, limits{cores: 0.2, mib: 256})
	c.createStreams(1)
	leader, err := strconv.Atoi(strings.TrimPrefix(c.infos(1)[0].Cluster.Leader, "n"))
	harness.Must(t, err)
	_, js := c.connect((leader + offset) % c.Size)
	consumer, err := js.CreateConsumer(t.Context(), "S0", jetstream.ConsumerConfig{Durable: "D"})
	harness.Must(t, err)
	var received atomic.Int64
	consuming, err := consumer.Consume(func(m jetstream.Msg) {
		if meta, err := m.Metadata(); err == nil && m.Ack() == nil && meta.NumDelivered == 1 {
			received.Add(1)
		}
	})
	harness.Must(t, err)
	defer consuming.Stop()
	f := c.startFlood(load{streams: 1, publishers: 6, window: 3000, size: 1000, subjects: 100})
	published := f.rate(d)
	atLeast(t, "messages/s of the consumer", float64(received.Load())/d.Seconds(), max(published/5, 1))
	f.finish()
}

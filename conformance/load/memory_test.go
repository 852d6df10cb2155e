package load

import (
	"context"
	"errors"
	"fmt"
	"os"
	"testing"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"peregrine/conformance/harness"
)

// memoryLimit is the limit of the servers in this file.
const memoryLimit = 128 << 20

// limited is a server with JetStream under memoryLimit, and a client of it.
type limited struct {
	*harness.Server
	t   *testing.T
	ctx context.Context
	nc  *nats.Conn
	js  jetstream.JetStream
}

// startLimited sets the limit in the configuration, unless GOMEMLIMIT is set.
func startLimited(t *testing.T, dir string) *limited {
	if harness.IsRaceBuild(t, harness.Peregrine) {
		t.Skip("the race detector needs memory of its own")
	}
	flags := []string{"-js", "-sd", dir}
	if os.Getenv("GOMEMLIMIT") == "" {
		flags = append(flags, "-c", harness.File(t, "limit.conf", fmt.Sprintf("peregrine { memory_limit: %d }", memoryLimit)))
	}
	l := &limited{Server: harness.Start(t, harness.Peregrine, flags...), t: t, ctx: t.Context()}
	l.nc = harness.Connect(t, l.Server, nats.NoReconnect(), nats.FlusherTimeout(harness.Patience))
	var err error
	l.js, err = jetstream.New(l.nc, jetstream.WithDefaultTimeout(harness.Patience))
	harness.Must(l.t, err)
	return l
}

func (l *limited) create(name string, storage jetstream.StorageType) jetstream.Stream {
	s, err := l.js.CreateStream(l.ctx, jetstream.StreamConfig{Name: name, Storage: storage})
	harness.Must(l.t, err)
	return s
}

// publish sends count messages, with at most window unacknowledged ones. It stops at the
// first error.
func (l *limited) publish(count, size, window int, subject func(i int) string) error {
	payload, acks := make([]byte, size), make([]jetstream.PubAckFuture, window)
	for i := range count + window {
		if ack := acks[i%window]; i >= window && ack != nil {
			select {
			case <-ack.Ok():
			case err := <-ack.Err():
				return err
			}
		}
		acks[i%window] = nil
		if i < count {
			ack, err := l.js.PublishAsync(subject(i), payload)
			harness.Must(l.t, err)
			acks[i%window] = ack
		}
	}
	return nil
}

// holds expects a number of messages in a stream.
func (l *limited) holds(name string, count int) {
	l.t.Helper()
	harness.Poll(l.t, fmt.Sprint(count, " messages in ", name), func() bool {
		s, err := l.js.Stream(l.ctx, name)
		harness.Must(l.t, err)
		return s.CachedInfo().State.Msgs == uint64(count)
	})
}

// below expects that the resident memory was never above most.
func (l *limited) below(most int64) {
	l.t.Helper()
	peak := l.PeakRSS()
	l.t.Logf("peak resident memory: %d MiB", peak>>20)
	if peak > most {
		l.t.Errorf("that is more than %d MiB", most>>20)
	}
}

// sized returns full for a soak run, else sample.
func sized(sample, full int) int {
	if os.Getenv("SOAK") != "" {
		return full
	}
	return sample
}

// Many busy streams stay below the limit, and so does the start after a crash.
func TestLimitOfManyStreams(t *testing.T) {
	streams, each, dir := sized(100, 300), sized(90, 150), t.TempDir()
	l := startLimited(t, dir)
	for i := range streams {
		l.create(fmt.Sprint("N", i), jetstream.FileStorage)
	}
	harness.Must(l.t, l.publish(streams*each, 16_000, 100, func(i int) string { return fmt.Sprint("N", i%streams) }))
	l.below(memoryLimit)
	l.Kill()
	l = startLimited(t, dir)
	for i := range streams {
		l.holds(fmt.Sprint("N", i), each)
	}
	l.below(memoryLimit)
}

// A publisher that waits for nothing stays below the limit, and so does the reading of its messages.
func TestLimitOfFlood(t *testing.T) {
	t.Setenv("GOMEMLIMIT", fmt.Sprint(memoryLimit))
	for size, count := range map[int]int{16_000: sized(10_000, 60_000), 16: sized(50_000, 12_000_000), 1_000_000: sized(50, 1000)} {
		t.Run(fmt.Sprint(size), func(t *testing.T) {
			l := startLimited(t, t.TempDir())
			s, payload := l.create("S", jetstream.FileStorage), make([]byte, size)
			for range count {
				harness.Must(l.t, l.nc.Publish("S", payload))
			}
			l.holds("S", count)
			l.below(memoryLimit)
			c, err := s.OrderedConsumer(l.ctx, jetstream.OrderedConsumerConfig{})
			harness.Must(l.t, err)
			all, err := c.Messages(jetstream.PullMaxBytes(4 << 20))
			harness.Must(l.t, err)
			defer all.Stop()
			for range count {
				_, err := all.Next(jetstream.NextMaxWait(harness.Patience))
				harness.Must(l.t, err)
			}
			l.below(memoryLimit)
		})
	}
}

// A stream in memory refuses messages before the limit, and takes them again after a purge.
func TestLimitOfMemoryStream(t *testing.T) {
	t.Setenv("GOMEMLIMIT", fmt.Sprint(memoryLimit))
	for _, subjects := range []int{1, memoryLimit}[:sized(1, 2)] {
		t.Run(fmt.Sprint(subjects, " subjects"), func(t *testing.T) {
			subject := func(i int) string { return fmt.Sprint("S.", i%subjects) }
			l := startLimited(t, t.TempDir())
			s, err := l.js.CreateStream(l.ctx, jetstream.StreamConfig{Name: "S", Subjects: []string{"S.*"}, Storage: jetstream.MemoryStorage})
			harness.Must(l.t, err)
			var refusal *jetstream.APIError
			if err := l.publish(memoryLimit/100, 100, 1000, subject); !errors.As(err, &refusal) || refusal.ErrorCode != 10023 {
				t.Fatalf("%v instead of insufficient resources", err)
			}
			l.below(memoryLimit)
			info, err := s.Info(l.ctx)
			harness.Must(l.t, err)
			t.Logf("%d messages, %d MiB", info.State.Msgs, info.State.Bytes>>20)
			if info.State.Bytes < memoryLimit/8 {
				t.Error("that is too little")
			}
			harness.Must(l.t, s.Purge(l.ctx))
			harness.Must(l.t, l.publish(10_000, 100, 1000, subject))
		})
	}
}

// Consumers that have fetched old messages and acknowledge nothing need little memory, although
// much is free.
func TestMemoryOfLaggingConsumers(t *testing.T) {
	t.Setenv("GOMEMLIMIT", "16GiB")
	dir := t.TempDir()
	l := startLimited(t, dir)
	l.create("S", jetstream.FileStorage)
	harness.Must(l.t, l.publish(sized(5000, 30_000), 1024, 100, func(int) string { return "S" }))
	l.Stop()
	l = startLimited(t, dir)
	for i := range sized(100, 400) {
		c, err := l.js.CreateConsumer(l.ctx, "S", jetstream.ConsumerConfig{Durable: fmt.Sprint("C", i), AckWait: 10 * harness.Patience})
		harness.Must(l.t, err)
		batch, err := c.Fetch(500, jetstream.FetchMaxWait(harness.Patience))
		harness.Must(l.t, err)
		n := 0
		for range batch.Messages() {
			n++
		}
		harness.Must(l.t, batch.Error())
		if n != 500 {
			t.Fatalf("%d messages came", n)
		}
	}
	l.below(100 << 20)
}

package main

import (
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"peregrine/benchmarks/internal/rig"
)

// A row is one operation. Each row has a new stream, with the names of a bucket.
type row struct {
	name, title string
	measure     func(*load) error
}

func (r row) String() string { return r.name }

var rows = []row{
	{"one", "one synchronous publisher", publishers(1)},
	{"ten", "ten synchronous publishers", publishers(10)},
	{"hundred", "a hundred synchronous publishers", publishers(100)},
	{"random", "random arrivals, four during a write", (*load).randomArrivals},
	{"ack", "`Next` and `DoubleAck`", (*load).confirmedAcks},
	{"watch", "watch one key, and stop", (*load).watches},
	{"256k", "one message of 256 KiB", largeMessages(256 << 10)},
	{"512k", "one message of 512 KiB", largeMessages(512 << 10)},
	{"burst", "one publish, a second after a burst", (*load).afterBurst},
}

const (
	messageBytes = 512
	samplesMax   = 200 // of each client
	jobs         = 50
	burstBytes   = 4 << 20
)

// load is the run of one row. Its client is connected to the leader of its stream.
type load struct {
	ctx      context.Context
	js       jetstream.JetStream
	bucket   string
	stream   string
	subject  string
	replicas int
	write    time.Duration // of the disk
	duration time.Duration

	mu    sync.Mutex // guards times
	times []time.Duration
}

// run returns the latencies of the row's operations.
func (r row) run(ctx context.Context, servers rig.Servers, write, duration time.Duration) ([]time.Duration, error) {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Minute+duration)
	defer cancel()
	l := &load{ctx: ctx, bucket: r.name, stream: "KV_" + r.name, subject: "$KV." + r.name + ".key",
		replicas: len(servers), write: write, duration: duration}
	config := jetstream.StreamConfig{Name: l.stream, Subjects: []string{l.subject}, Replicas: len(servers)}
	leader, err := createStream(ctx, servers, config)
	if err != nil {
		return nil, err
	}
	if l.js, err = leader.Connect(); err != nil {
		return nil, err
	}
	defer l.js.Conn().Close()
	for range 10 { // a warm-up
		if err := l.publish(messageBytes); err != nil {
			return nil, err
		}
	}
	err = r.measure(l)
	return l.times, err
}

// createStream creates a stream as soon as the servers can, and returns its leader.
func createStream(ctx context.Context, servers rig.Servers, config jetstream.StreamConfig) (rig.Server, error) {
	js, err := servers[0].Connect()
	if err != nil {
		return rig.Server{}, err
	}
	defer js.Conn().Close()
	leader := 0
	err = rig.Await(ctx, func() error {
		attempt, cancel := context.WithTimeout(ctx, 2*time.Second) // nats-server drops requests until it has a meta leader
		defer cancel()
		stream, err := js.CreateStream(attempt, config)
		if err != nil || len(servers) == 1 {
			return err
		}
		cluster := stream.CachedInfo().Cluster
		leader = slices.IndexFunc(servers, func(s rig.Server) bool { return cluster != nil && s.Name == cluster.Leader })
		if leader < 0 {
			return errors.New("the stream has no leader")
		}
		return nil
	})
	return servers[max(leader, 0)], err
}

func (l *load) publish(size int) error {
	_, err := l.js.Publish(l.ctx, l.subject, make([]byte, size))
	return err
}

func (l *load) publishSmall() error { return l.publish(messageBytes) }

// timed runs an operation, and records its latency.
func (l *load) timed(operation func() error) error {
	begun := time.Now()
	err := operation()
	took := time.Since(begun)
	l.mu.Lock()
	defer l.mu.Unlock()
	l.times = append(l.times, took)
	return err
}

// repeat times an operation at least once, until it has run count times or the duration is over.
func (l *load) repeat(count int, pause time.Duration, operation func() error) error {
	end := time.Now().Add(l.duration)
	for i := 0; i == 0 || (i < count && time.Now().Before(end)); i++ {
		if err := l.timed(operation); err != nil {
			return err
		}
		time.Sleep(pause)
	}
	return nil
}

// together runs n clients side by side.
func together(n int, client func(i int) error) error {
	errs := make([]error, n)
	var running sync.WaitGroup
	for i := range n {
		running.Go(func() { errs[i] = client(i) })
	}
	running.Wait()
	if i := slices.IndexFunc(errs, func(err error) bool { return err != nil }); i >= 0 {
		return errs[i]
	}
	return nil
}

func publishers(n int) func(*load) error {
	return func(l *load) error {
		return together(n, func(int) error { return l.repeat(samplesMax, 0, l.publishSmall) })
	}
}

func largeMessages(size int) func(*load) error {
	return func(l *load) error {
		return l.repeat(30, 2*l.write, func() error { return l.publish(size) })
	}
}

func (l *load) randomArrivals() error {
	random := rand.New(rand.NewPCG(1, 1))
	var starts []time.Duration
	for at := time.Duration(0); at < l.duration && len(starts) < 2*samplesMax; {
		starts = append(starts, at)
		at += time.Duration(random.ExpFloat64() * float64(l.write) / 4)
	}
	begun := time.Now().Add(10 * time.Millisecond) // all clients have started by then
	return together(len(starts), func(i int) error {
		time.Sleep(time.Until(begun.Add(starts[i])))
		return l.timed(l.publishSmall)
	})
}

func (l *load) fill(count, size int) error {
	return rig.Fill(l.ctx, l.js, count, size, func(int) string { return l.subject })
}

func (l *load) confirmedAcks() error {
	if err := l.fill(jobs, messageBytes); err != nil {
		return err
	}
	consumer, err := l.js.CreateConsumer(l.ctx, l.stream, jetstream.ConsumerConfig{Durable: "worker"})
	if err != nil {
		return err
	}
	return l.repeat(jobs, 0, func() error {
		m, err := consumer.Next()
		if err != nil {
			return err
		}
		return m.DoubleAck(l.ctx)
	})
}

func (l *load) watches() error {
	bucket, err := l.js.UpdateKeyValue(l.ctx, jetstream.KeyValueConfig{Bucket: l.bucket, Replicas: l.replicas})
	if err != nil {
		return err
	}
	return l.repeat(jobs, 0, func() error {
		watcher, err := bucket.Watch(l.ctx, "key")
		if err != nil {
			return err
		}
		if <-watcher.Updates() == nil {
			return errors.New("the watcher has got no value")
		}
		<-watcher.Updates() // the end of the initial values
		return watcher.Stop()
	})
}

func (l *load) afterBurst() error {
	const size = 8 << 10 // few messages, because a server may sync each one
	if err := l.fill(burstBytes/size, size); err != nil {
		return err
	}
	for end := time.Now().Add(time.Second); time.Now().Before(end); time.Sleep(20 * time.Millisecond) { // a light load goes on
		if err := l.publishSmall(); err != nil {
			return err
		}
	}
	return l.repeat(jobs, 0, l.publishSmall)
}

//go:build overload && linux

package overload

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"peregrine/conformance/harness"
	"peregrine/internal/testworld/poll"
)

// soakRounds is the number of times that the soak has churn, a restart of n1 or n2, and a rest in which n0 is measured.
const soakRounds = 12

// lifetime is the age at which messages and their ids expire. All must be gone in the middle of a rest, or n0 would not be idle.
const lifetime = 20 * time.Second

// soak has a light load in which everything comes and goes, so nothing may grow. n0 never restarts.
func soak(t *testing.T) {
	c := startCluster(t, limits{mib: 256})
	jobs, round := c.prepareChurn(), *soakTime/soakRounds
	rest := min(round/3, 50*time.Second)
	var heap, cpu []float64
	for i := range soakRounds {
		ctx, cancel := context.WithTimeout(t.Context(), round-rest)
		var running sync.WaitGroup
		for _, j := range jobs {
			running.Go(func() { j.repeat(ctx) })
		}
		time.Sleep((round - rest) / 2)
		c.crash(1 + i%2)
		running.Wait()
		cancel()
		time.Sleep(rest / 2) // consumers and keys expire
		before := cpuTime(t, c.Servers[0])
		time.Sleep(rest / 2)
		cpu = append(cpu, 100*float64(cpuTime(t, c.Servers[0])-before)/float64(rest/2))
		heap = append(heap, liveHeap(t, c.Servers[0]))
		saveProfile(t, profilerOf(t, c.Servers[0]), fmt.Sprint("soak-", i+1))
		t.Logf("round %d: heap %.1f MiB, idle CPU %.2f %%, resident %d MiB", i+1, heap[i], cpu[i], c.Servers[0].RSS()>>20)
	}
	c.requireAlive()
	for _, j := range jobs {
		t.Logf("%s: %d times, of which %d failed; the last error: %v", j.name, j.runs, j.failures, j.err)
		if j.failures > j.runs/10 {
			t.Errorf("more than a tenth of the work on %s has failed", j.name)
		}
	}
	atMost(t, "growth of the heap in the second half, MiB", increase(heap[soakRounds/2-1:]), 1)
	atMost(t, "growth of idle CPU in the second half, % of a core", increase(cpu[soakRounds/2-1:]), 0.2)
}

// Idle replicated streams must keep nothing of what their heartbeats allocate.
func idleReplicatedStreams(t *testing.T) {
	const streams = 1000
	c := startCluster(t, limits{mib: 256})
	c.createStreams(streams)
	c.forStreams(streams, func(ctx context.Context, name string) error {
		_, err := c.js.Publish(ctx, name+".x", make([]byte, 128))
		return err
	})
	var heap, resident []float64
	for _, s := range c.Servers {
		heap = append(heap, liveHeap(t, s))
		resident = append(resident, float64(s.RSS()>>20))
	}
	poll.Within(time.Minute, pollPause, func() bool { return c.dead() > 0 })
	c.requireAlive()
	for i, s := range c.Servers {
		atMost(t, fmt.Sprintf("growth of the resident memory of n%d, MiB", i), float64(s.RSS()>>20)-resident[i], 20)
		atMost(t, fmt.Sprintf("growth of the heap of n%d, MiB", i), liveHeap(t, s)-heap[i], 1)
	}
}

// increase returns the rise of the least-squares line from the first sample to the last.
func increase(samples []float64) float64 {
	var products, squares float64
	span := float64(len(samples) - 1)
	for i, y := range samples {
		x := float64(i) - span/2
		products, squares = products+x*y, squares+x*x
	}
	return products / squares * span
}

func cpuTime(t *testing.T, s *harness.Server) time.Duration {
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", s.PID()))
	harness.Must(t, err)
	var user, system time.Duration // in ticks of 10 ms
	fields := strings.Fields(string(text[strings.LastIndexByte(string(text), ')')+1:]))
	_, err = fmt.Sscan(fields[11]+" "+fields[12], &user, &system)
	harness.Must(t, err)
	return (user + system) * 10 * time.Millisecond
}

// profilerOf returns the address of the profiling port.
func profilerOf(t *testing.T, s *harness.Server) string {
	host, _, err := net.SplitHostPort(s.Addr)
	harness.Must(t, err)
	return net.JoinHostPort(host, s.Await(`profiling port: (\d+)`)[1])
}

// liveHeap returns the MiB that are in use after two collections. The second one empties the pools.
func liveHeap(t *testing.T, s *harness.Server) float64 {
	var page []byte
	for range 2 {
		r, err := http.Get("http://" + profilerOf(t, s) + "/debug/pprof/heap?debug=1&gc=1")
		harness.Must(t, err)
		page, err = io.ReadAll(r.Body)
		harness.Must(t, errors.Join(err, r.Body.Close()))
	}
	match := regexp.MustCompile(`# HeapAlloc = (\d+)`).FindSubmatch(page)
	if match == nil {
		t.Fatalf("the profile has no HeapAlloc: %.200s", page)
	}
	bytes, err := strconv.ParseFloat(string(match[1]), 64)
	harness.Must(t, err)
	return bytes / (1 << 20)
}

// A job is one kind of churn. Its steps get ever new numbers.
type job struct {
	name  string
	pause time.Duration
	step  func(i int) error

	runs, failures int
	err            error // the last one
}

func (j *job) repeat(ctx context.Context) {
	for ; ctx.Err() == nil; time.Sleep(j.pause) {
		j.runs++
		if err := j.step(j.runs); err != nil {
			j.failures, j.err = j.failures+1, err
		}
	}
}

// prepareChurn creates the streams that last, and returns the jobs.
func (c *cluster) prepareChurn() []*job {
	t, ctx, js, value := c.t, c.t.Context(), c.js, make([]byte, 300)
	for _, config := range []jetstream.StreamConfig{
		{Name: "ORDERS", Subjects: []string{"ORDERS.>"}, MaxMsgs: 8000, Duplicates: lifetime},
		{Name: "QUEUE", Subjects: []string{"QUEUE.>"}, Retention: jetstream.WorkQueuePolicy, Duplicates: lifetime},
		{Name: "INTEREST", Subjects: []string{"INTEREST.>"}, Retention: jetstream.InterestPolicy, Duplicates: lifetime},
		{Name: "MIRROR", Mirror: &jetstream.StreamSource{Name: "ORDERS"}, MaxAge: lifetime},
		{Name: "SOURCED", Sources: []*jetstream.StreamSource{{Name: "ORDERS"}}, MaxMsgs: 2000},
	} {
		config.Replicas = 3
		s, err := js.CreateStream(ctx, config)
		harness.Must(t, err)
		consumer, err := s.CreateConsumer(ctx, jetstream.ConsumerConfig{Durable: "D"})
		harness.Must(t, err)
		consuming, err := consumer.Consume(func(m jetstream.Msg) { _ = m.Ack() }) // a lost one causes a redelivery
		harness.Must(t, err)
		t.Cleanup(consuming.Stop)
	}
	sessions, err := js.CreateKeyValue(ctx, jetstream.KeyValueConfig{Bucket: "SESSIONS", Replicas: 3, TTL: lifetime})
	harness.Must(t, err)
	state, err := js.CreateKeyValue(ctx, jetstream.KeyValueConfig{Bucket: "STATE", Replicas: 3, History: 3, LimitMarkerTTL: 5 * time.Second})
	harness.Must(t, err)
	files, err := js.CreateObjectStore(ctx, jetstream.ObjectStoreConfig{Bucket: "FILES", Replicas: 3})
	harness.Must(t, err)
	_, err = state.Put(ctx, "oldest", value) // keeps the first block of the bucket
	harness.Must(t, err)
	failure := func(_ any, err error) error { return err }
	publish := func(stream string) func(int) error {
		return func(i int) error {
			return failure(js.Publish(ctx, fmt.Sprint(stream, ".", i), value, jetstream.WithMsgID(fmt.Sprint(i))))
		}
	}
	return []*job{
		{name: "a stream with a mirror and a source", pause: 20 * time.Millisecond, step: publish("ORDERS")},
		{name: "a work queue", pause: 60 * time.Millisecond, step: publish("QUEUE")},
		{name: "an interest stream", pause: 100 * time.Millisecond, step: publish("INTEREST")},
		{name: "keys that expire", pause: 70 * time.Millisecond, step: func(i int) error {
			return failure(sessions.Put(ctx, fmt.Sprint("s.", i), value))
		}},
		{name: "keys with a TTL or a history", pause: 200 * time.Millisecond, step: func(i int) error {
			key := fmt.Sprint("k.", i%100)
			return errors.Join(failure(state.Create(ctx, fmt.Sprint("lock.", i), value, jetstream.KeyTTL(10*time.Second))),
				failure(state.Put(ctx, key, value)), failure(state.Get(ctx, key)))
		}},
		{name: "objects", pause: 3 * time.Second, step: func(i int) error {
			return failure(files.PutBytes(ctx, fmt.Sprint("o", i%10), make([]byte, 300<<10)))
		}},
		{name: "streams", pause: 1500 * time.Millisecond, step: c.useStreamOnce},
		{name: "clients", pause: 300 * time.Millisecond, step: c.visit},
	}
}

// useStreamOnce creates a stream, passes a message through a consumer, and deletes the stream.
func (c *cluster) useStreamOnce(i int) error {
	ctx, name := c.t.Context(), fmt.Sprint("T", i)
	defer poll.Within(harness.Patience, pollPause, func() bool {
		err := c.js.DeleteStream(ctx, name)
		return err == nil || errors.Is(err, jetstream.ErrStreamNotFound)
	})
	config := jetstream.StreamConfig{Name: name, Replicas: 3}
	switch i % 5 {
	case 0:
		config.Replicas = 1
	case 1:
		config.Storage = jetstream.MemoryStorage
	}
	s, err := c.js.CreateStream(ctx, config)
	if err != nil {
		return err
	}
	consumer, err := s.CreateConsumer(ctx, jetstream.ConsumerConfig{Durable: "D"})
	if err != nil {
		return err
	}
	if _, err := c.js.Publish(ctx, name, nil); err != nil {
		return err
	}
	m, err := consumer.Next(jetstream.FetchMaxWait(2 * time.Second))
	if err != nil {
		return err
	}
	return m.Ack()
}

// visit connects a client that subscribes, starts a watcher or a consumer, and leaves without removing them.
func (c *cluster) visit(i int) error {
	nc, err := nats.Connect(c.URL(c.All()...), nats.NoReconnect())
	if err != nil {
		return err
	}
	time.AfterFunc(4*time.Second, nc.Close)
	if _, err := nc.QueueSubscribe(fmt.Sprint("device.", i, ".>"), fmt.Sprint("q", i), func(*nats.Msg) {}); err != nil {
		return err
	}
	if i%3 == 0 { // like a watcher, but its consumer ends within the rest
		js, err := nc.JetStream()
		if err == nil {
			_, err = js.SubscribeSync("$KV.STATE.k.*", nats.OrderedConsumer(), nats.DeliverLastPerSubject(), nats.InactiveThreshold(5*time.Second))
		}
		return err
	}
	js, err := jetstream.New(nc)
	if err != nil {
		return err
	}
	config := jetstream.ConsumerConfig{DeliverPolicy: jetstream.DeliverLastPolicy, InactiveThreshold: 10 * time.Second}
	if i%3 == 1 {
		config.Durable = fmt.Sprint("D", i)
	}
	consumer, err := js.CreateConsumer(c.t.Context(), "ORDERS", config)
	if err == nil {
		_, err = consumer.Fetch(5, jetstream.FetchMaxWait(3*time.Second))
	}
	return err
}

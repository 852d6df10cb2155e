package matrix

import (
	"encoding/binary"
	"encoding/json"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"peregrine/conformance/harness"
)

// These tests measure latencies, so they need an idle machine.

// floorCluster has three servers and the stream S, whose leader is server 0.
type floorCluster struct {
	*world
	stream  jetstream.Stream
	admin   *nats.Conn
	elected *nats.Subscription
}

func newFloorCluster(t *testing.T) *floorCluster { return newFloorClusterWith(t, nil) }

// newFloorClusterWith takes a harness.ClusterOptions.Command.
func newFloorClusterWith(t *testing.T, command func(int) []string) *floorCluster {
	if !idleMachine() {
		t.Skip("needs an idle machine; make matrix runs it")
	}
	o := harness.ClusterOptions{Seat: harness.Peregrine, Size: 3, Command: command}
	c := &floorCluster{world: &world{t: t, cluster: harness.StartCluster(t, o)}}
	c.admin = c.connect(1)
	js, err := jetstream.New(c.admin)
	harness.Must(c.t, err)
	c.stream, err = js.CreateStream(t.Context(), jetstream.StreamConfig{Name: "S", Replicas: 3, MaxBytes: 512 << 20})
	harness.Must(c.t, err)
	c.elected = harness.Subscribe(t, c.admin, "$JS.EVENT.ADVISORY.STREAM.LEADER_ELECTED.S", "")
	if c.stream.CachedInfo().Cluster.Leader != c.Name(0) {
		c.transfer(0)
	}
	return c
}

func (c *floorCluster) connect(server int) *nats.Conn {
	return harness.Connect(c.t, c.cluster.Servers[server])
}

// transfer returns the time from a step-down request to the advisory of the new leader.
func (c *floorCluster) transfer(to int) time.Duration {
	began := time.Now()
	request := fmt.Appendf(nil, `{"placement":{"preferred":%q}}`, c.Name(to))
	harness.Poll(c.t, "the step-down is accepted", func() bool {
		m, err := c.admin.Request("$JS.API.STREAM.LEADER.STEPDOWN.S", request, harness.Patience)
		var answer struct{ Success bool }
		return err == nil && json.Unmarshal(m.Data, &answer) == nil && answer.Success
	})
	var advisory struct{ Leader string }
	for advisory.Leader != c.Name(to) {
		m, err := c.elected.NextMsg(harness.Patience)
		harness.Must(c.t, err)
		harness.Must(c.t, json.Unmarshal(m.Data, &advisory))
	}
	return time.Since(began)
}

// flood publishes through some servers without waiting for answers, until the test ends. It returns the number of messages so far.
func (c *floorCluster) flood(size int, servers ...int) *atomic.Int64 {
	var sent atomic.Int64
	var running sync.WaitGroup
	c.t.Cleanup(func() {
		c.cluster.Kill(c.cluster.All()...) // ends the blocked writes
		running.Wait()
	})
	for _, server := range servers {
		nc, err := nats.Connect(c.cluster.URL(server), nats.NoReconnect(), nats.ErrorHandler(func(*nats.Conn, *nats.Subscription, error) {}))
		harness.Must(c.t, err)
		running.Go(func() {
			defer nc.Close()
			for payload := make([]byte, size); nc.Publish("S", payload) == nil; {
				binary.LittleEndian.PutUint64(payload, uint64(sent.Add(1)))
			}
		})
	}
	return &sent
}

func (c *floorCluster) report(times []time.Duration, floor time.Duration) {
	slices.Sort(times)
	worst := times[len(times)-1]
	c.t.Logf("median %v, worst %v of %d; the floor is %v", times[len(times)/2], worst, len(times), floor)
	if worst > floor {
		c.t.Fail()
	}
}

func TestFloorOfTransferUnderFlood(t *testing.T) {
	c := newFloorCluster(t)
	consumer, err := c.stream.CreateConsumer(t.Context(), jetstream.ConsumerConfig{Durable: "C"})
	harness.Must(c.t, err)
	consuming, err := consumer.Consume(func(m jetstream.Msg) { _ = m.Ack() }) // fails only at the end
	harness.Must(c.t, err)
	defer consuming.Stop()
	sent := c.flood(128, 0, 1, 2)
	var times []time.Duration
	for round := 1; round <= 9; round++ {
		goal := sent.Load() + 300_000
		harness.Poll(t, "the flood goes on", func() bool { return sent.Load() >= goal })
		times = append(times, c.transfer(round%3))
	}
	c.report(times, time.Second)
}

// The request takes the route from the publishers' server to the leader. All disks are slow.
func TestFloorOfBystanderBesideBurst(t *testing.T) {
	c := newFloorCluster(t)
	asker := c.connect(1)
	service := c.connect(0)
	_, err := service.Subscribe("echo", func(m *nats.Msg) { _ = m.Respond(nil) })
	harness.Must(c.t, err)
	harness.Heard(t, asker, service)
	const duration = 8 * time.Second
	for server := range 3 {
		c.SlowDisk(server, duration)
	}
	c.flood(512<<10, slices.Repeat([]int{1}, 16)...)
	var times []time.Duration
	for end := time.Now().Add(duration); time.Now().Before(end); time.Sleep(5 * time.Millisecond) {
		began := time.Now()
		_, err := asker.Request("echo", nil, harness.Patience)
		harness.Must(c.t, err)
		times = append(times, time.Since(began))
	}
	c.report(times, 200*time.Millisecond)
}

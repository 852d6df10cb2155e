package replicated

import (
	"crypto/rand"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"peregrine/conformance/harness"
)

// The tests in this file log figures. They have their full size with SOAK=1, and SIZE sets another one.

func sizeOfChange(usual, soak int) int {
	if n, err := strconv.Atoi(os.Getenv("SIZE")); err == nil {
		return n
	}
	return sized(usual, soak)
}

// inParallel sends n requests that must succeed, 32 at a time.
func (c *client) inParallel(n int, request func(i int) *nats.Msg) {
	c.Helper()
	errs := make([]error, 32)
	var wg sync.WaitGroup
	for worker := range errs {
		wg.Go(func() {
			for i := worker; i < n && errs[worker] == nil; i += len(errs) {
				a, err := c.request(request(i))
				errs[worker] = err
				if a.Error.Code != 0 {
					errs[worker] = fmt.Errorf("request %d: %+v", i, a.Error)
				}
			}
		})
	}
	wg.Wait()
	for _, err := range errs {
		c.must(err)
	}
}

// measure logs the time of some work, and the CPU time of all servers if the system tells it.
func (c *client) measure(what string, work func()) {
	c.Helper()
	used := func() (sum time.Duration) {
		for _, s := range c.cluster.Servers {
			threads, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/schedstat", s.PID())) // the pattern is valid
			for _, path := range threads {
				var nanoseconds time.Duration
				text, _ := os.ReadFile(path) // the thread may have ended
				fmt.Sscan(string(text), &nanoseconds)
				sum += nanoseconds
			}
		}
		return sum
	}
	before, begun := used(), time.Now()
	work()
	c.Logf("%s: %v, with %v of CPU time in all servers", what, time.Since(begun).Round(time.Millisecond),
		(used() - before).Round(time.Millisecond))
}

func TestEvacuationOfManyStreams(t *testing.T) {
	t.Parallel()
	cluster := harness.NewCluster(t, options(4))
	cluster.Unlisted = []int{3}
	cluster.Start(0, 1, 2)
	cluster.AwaitHealth(0, 1, 2)
	c, streams := connect(t, cluster, 1), sizeOfChange(20, 2000)
	nth := func(i int) *client { return c.sibling(fmt.Sprint("n", i)) }
	c.inParallel(streams, func(i int) *nats.Msg { return nth(i).stream("CREATE", "") })
	c.inParallel(streams, func(i int) *nats.Msg { return nth(i).entry("a", "first") })
	cluster.Start(3)
	cluster.AwaitHealth(cluster.All()...)
	op := c.operator(1)
	op.metaShows(1, "cluster_size", "4")
	c.measure(fmt.Sprint("evacuating ", streams, " streams"), func() {
		op.order("SERVER.EVACUATE", peer("n0"))
		c.await("an empty server", func() error {
			time.Sleep(time.Duration(streams) * 100 * time.Microsecond) // each look costs the server a pass over its streams
			return c.differs("0", harness.Page(t, cluster.Servers[0], "/jsz")["streams"])
		})
	})
	cluster.Kill(0)
	c.inParallel(streams, func(i int) *nats.Msg { return nth(i).entry("a", "second", "Nats-Expected-Last-Sequence: 1") })
	c.equal("[n1 n2 n3]", nth(streams-1).rests(3))
}

func TestGrowthOfAStreamWithManyConsumers(t *testing.T) {
	t.Parallel()
	cluster := harness.StartCluster(t, options(3))
	c, consumers := connect(t, cluster, 0), sizeOfChange(100, 10_000)
	const unlimited = `"max_consumers":1000000`
	c.create(`"num_replicas":1,` + unlimited)
	c.inParallel(consumers, func(i int) *nats.Msg {
		return c.consumer(fmt.Sprint("C", i), fmt.Sprintf(`"filter_subject":"§.%d"`, i))
	})
	c.fill(2, "0")
	c.take("C0", 1)
	var longest time.Duration
	c.measure(fmt.Sprint("growing with ", consumers, " consumers"), func() {
		c.must(c.nc.PublishMsg(c.stream("UPDATE", unlimited)))
		for deadline := time.Now().Add(*patience); time.Now().Before(deadline); time.Sleep(5 * time.Millisecond) {
			begun := time.Now()
			c.publish("other", "")
			longest = max(longest, time.Since(begun))
			if w := c.whereabouts(); (len(w.Replicas) == 2 && w.Desired == nil) || time.Until(deadline) < *patience/2 {
				break
			}
		}
		c.scale(3, unlimited) // repeats a request that was lost
	})
	t.Logf("the longest wait of a publisher: %v", longest.Round(time.Millisecond))
	c.move(theStream)
	c.equal(fmt.Sprint(consumers, " [2]"), c.info().State.Consumers, c.take("C0", 1))
}

// distant returns an address whose connections reach another one with a delay in each direction, and with any bandwidth.
func distant(t *testing.T, to string, delay time.Duration) string {
	ln, err := net.Listen("tcp", harness.OwnAddress()+":0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { ln.Close() }) // the connections end with the servers
	type piece struct {
		due  time.Time
		data []byte
	}
	pass := func(target io.WriteCloser, source io.Reader) {
		pieces := make(chan piece, 4096)
		go func() {
			defer target.Close()
			for p := range pieces {
				time.Sleep(time.Until(p.due))
				_, _ = target.Write(p.data) // the reader of the other direction sees the end, too
			}
		}()
		defer close(pieces)
		for b := make([]byte, 256<<10); ; {
			n, err := source.Read(b)
			if pieces <- (piece{time.Now().Add(delay), append([]byte(nil), b[:n]...)}); err != nil {
				return
			}
		}
	}
	go func() {
		for near, err := ln.Accept(); err == nil; near, err = ln.Accept() {
			if far, err := net.Dial("tcp", to); err != nil {
				near.Close()
			} else {
				go pass(far, near)
				go pass(near, far)
			}
		}
	}()
	return ln.Addr().String()
}

func TestMoveWithALongRoundTrip(t *testing.T) {
	t.Parallel()
	w := newWorld(t, &site{name: "east", size: 1, gateway: true}, &site{name: "west", size: 1, gateway: true})
	defer w.showLogs()
	for i, wire := range w.inbound {
		wire.Lead(distant(t, w.gateways[i], 75*time.Millisecond))
	}
	w.run("east", "west")
	c, mebibytes := w.at(t, "east"), sizeOfChange(2, 256)
	at := func(cluster string) string {
		return fmt.Sprintf(`"num_replicas":1,"placement":{"cluster":%q}`, cluster)
	}
	c.create(at("east"))
	c.inParallel(16*mebibytes, func(int) *nats.Msg {
		m := c.entry("a", "")
		m.Data = noise(64 << 10)
		return m
	})
	c.measure(fmt.Sprint("moving ", mebibytes, " MiB with a round trip of 150 ms"), func() {
		c.update(at("west"))
		c.leaves("n0", 1)
	})
	c.holds(extent{messages: 16 * mebibytes, first: 1, last: 16 * mebibytes})
}

func noise(n int) []byte {
	b := make([]byte, n)
	rand.Read(b)
	return b
}

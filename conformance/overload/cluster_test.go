//go:build overload && linux

package overload

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"peregrine/conformance/harness"
	"peregrine/internal/testworld/poll"
)

// limits apply to each server. 0 is no limit.
type limits struct {
	cores          float64
	mib            int
	iops, diskRate int // diskRate is in bytes a second
	loops          int // and shards
}

// cluster has three servers in control groups, and a client of n0.
type cluster struct {
	*harness.Cluster
	t        *testing.T
	limits   limits
	groups   []*group
	mayPause bool // emergency pauses are only reported
	nc       *nats.Conn
	js       jetstream.JetStream
}

func startCluster(t *testing.T, l limits) *cluster {
	t.Helper()
	// The soak would need hours to fill the default list of closed connections, and would see that as growth.
	options := harness.ClusterOptions{Size: 3, Config: "prof_port: -1\nmax_closed_clients: 500"}
	options.Config += fmt.Sprintf("\nperegrine { loops: %d, shards: %[1]d }", l.loops)
	c := &cluster{Cluster: harness.NewCluster(t, options), t: t, limits: l}
	for i := range c.Size {
		controllers := []string{"cpu", "memory"}
		if l.iops > 0 {
			controllers = append(controllers, "io")
		}
		g := newGroup(t, controllers...)
		if l.cores > 0 {
			g.LimitCPU(l.cores)
		}
		if l.mib > 0 {
			g.limitMemory(l.mib)
		}
		if l.iops > 0 {
			g.limitDisk(mountDisk(t, c.Dir(i)), l.iops, l.diskRate)
		}
		c.groups = append(c.groups, g)
	}
	c.Command = c.command
	c.Start(c.All()...)
	c.AwaitHealth(c.All()...)
	c.nc, c.js = c.connect(0)
	return c
}

func (c *cluster) command(i int) []string {
	return slices.Concat(c.groups[i].Enter(), tracingCollections, []string{harness.Binary(c.t, harness.Peregrine)})
}

// connect returns a client that stays with server i.
func (c *cluster) connect(i int) (*nats.Conn, jetstream.JetStream) {
	nc := harness.Connect(c.t, c.Servers[i], nats.NoReconnect(), nats.FlusherTimeout(time.Hour))
	js, err := jetstream.New(nc, jetstream.WithDefaultTimeout(30*time.Second))
	harness.Must(c.t, err)
	return nc, js
}

// withoutQuota runs the preparation of a row with a whole core for each server.
func (c *cluster) withoutQuota(prepare func()) {
	for _, g := range c.groups {
		g.LimitCPU(1)
	}
	prepare()
	for _, g := range c.groups {
		g.LimitCPU(c.limits.cores)
	}
}

func streamName(i int) string { return fmt.Sprint("S", i) }

// createStreams creates the streams S0, S1 and so on, with three replicas.
func (c *cluster) createStreams(n int) {
	c.forStreams(n, func(ctx context.Context, name string) error {
		_, err := c.js.CreateStream(ctx, jetstream.StreamConfig{Name: name, Subjects: []string{name + ".>"}, Replicas: 3})
		return err
	})
}

// forStreams repeats a request for each stream until it succeeds, for 16 streams at a time.
func (c *cluster) forStreams(n int, request func(ctx context.Context, name string) error) {
	c.t.Helper()
	c.inParallel(n, func(ctx context.Context, i int) error {
		if err := request(ctx, streamName(i)); err != nil {
			return fmt.Errorf("%s: %w", streamName(i), err)
		}
		return nil
	})
}

// inParallel makes n requests, 16 at a time, and repeats each until it succeeds.
func (c *cluster) inParallel(n int, request func(ctx context.Context, i int) error) {
	c.t.Helper()
	var next atomic.Int64
	var failure atomic.Pointer[error]
	var workers sync.WaitGroup
	for range 16 {
		workers.Go(func() {
			for i := int(next.Add(1)); i <= n && failure.Load() == nil; i = int(next.Add(1)) {
				var err error
				if !poll.Within(harness.Patience, pollPause, func() bool { err = request(c.t.Context(), i-1); return err == nil }) {
					failure.Store(&err)
				}
			}
		})
	}
	workers.Wait()
	if err := failure.Load(); err != nil {
		c.t.Fatal(*err)
	}
}

// infos returns the infos of all n streams.
func (c *cluster) infos(n int) (all []*jetstream.StreamInfo) {
	c.t.Helper()
	var mu sync.Mutex // guards all
	c.forStreams(n, func(ctx context.Context, name string) error {
		s, err := c.js.Stream(ctx, name)
		if err == nil {
			mu.Lock()
			defer mu.Unlock()
			all = append(all, s.CachedInfo())
		}
		return err
	})
	return all
}

// countElections counts the new leaders of streams from now on.
func (c *cluster) countElections() *atomic.Int64 {
	n := new(atomic.Int64)
	_, err := c.nc.Subscribe("$JS.EVENT.ADVISORY.STREAM.LEADER_ELECTED.*", func(*nats.Msg) { n.Add(1) })
	harness.Must(c.t, err)
	harness.Flush(c.t, c.nc)
	return n
}

// healthy reports whether /healthz of all servers passes.
func (c *cluster) healthy() bool {
	client := http.Client{Timeout: 10 * time.Second}
	for _, s := range c.Servers {
		r, err := client.Get("http://" + s.Monitor + "/healthz")
		if err != nil {
			return false
		}
		r.Body.Close()
		if r.StatusCode != http.StatusOK {
			return false
		}
	}
	return true
}

// dead returns the number of servers whose latest process has ended. Nothing starts a killed server again.
func (c *cluster) dead() (n int) {
	for _, s := range c.Servers {
		select {
		case <-s.Exited():
			n++
		default:
		}
	}
	return n
}

// requireAlive ends the row if a server has been killed.
func (c *cluster) requireAlive() {
	c.t.Helper()
	dead := c.dead()
	atMost(c.t, "servers killed", dead, 0)
	pauses := 0
	for _, s := range c.Servers {
		for _, line := range s.Log.Lines() {
			if strings.Contains(line, "Publishers wait, because the server uses") {
				c.t.Log(line)
				pauses++
			}
		}
	}
	if *inEmulator || c.mayPause {
		c.t.Logf("emergency pauses: %d", pauses)
	} else {
		atMost(c.t, "emergency pauses", pauses, 0)
	}
	if dead > 0 {
		c.t.FailNow()
	}
}

// crash kills server i, starts it again, and returns the seconds until all servers are healthy. It gives up after five minutes.
func (c *cluster) crash(i int) (seconds float64) {
	begun := time.Now()
	c.Kill(i)
	c.Start(i)
	poll.Within(5*time.Minute, pollPause, func() bool { return c.dead() > 0 || c.healthy() })
	return time.Since(begun).Seconds()
}

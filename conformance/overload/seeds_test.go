//go:build overload && linux

package overload

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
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

var (
	seedCount   = flag.Int("seeds", 40, "number of seeds of the row seeds, from SEED on")
	seedTime    = flag.Duration("seed-time", 30*time.Second, "length of the load of one seed")
	seedMiB     = flag.Int("mib", 0, "memory of each server in the row seeds; 0: the seed decides")
	seedServers = flag.Int("servers", 0, "number of servers in the row seeds; 0: the seed decides")
	seedLoops   = flag.Int("loops", 0, "loops and shards of each server in the row seeds; 0: the seed decides")
	seedGrowths = flag.String("growths", "", "names of the growths in the row seeds, with commas; empty: the seed decides")
	profileDir  = flag.String("profiles", "", "folder for a heap profile of each seed at its peak, and of each round of the soak")
)

// A layout describes a site.
type layout struct {
	servers, mib int
	loops        int // and shards; 0: the default
	slowDisk     bool
	gateway      bool // a further server without JetStream is a cluster of its own
}

// A site has servers with all protocols, and otherwise default settings.
type site struct {
	*cluster
	layout
	clients, webSockets, brokers, apis []string // addresses, by server
	hubs, profilers                    []string
	admins                             map[string]*nats.Conn // by user
}

const siteAccounts = `accounts {
	A { jetstream: enabled, users: [{user: a, password: p}], imports: [{service: {account: S, subject: service}}] }
	B { jetstream: enabled, users: [{user: b, password: p}] }
	S { users: [{user: service, password: p}], exports: [{service: service}] }
	SYS {}
	W { jetstream: enabled, users: [{user: witness, password: p}] }
}
system_account: SYS
`

func startSite(t *testing.T, l layout) *site {
	options := harness.ClusterOptions{Size: l.servers, Config: siteAccounts}
	if l.gateway {
		options.Size++
		options.Without = []int{l.servers}
	}
	c := &cluster{Cluster: harness.NewCluster(t, options), t: t}
	s := &site{cluster: c, layout: l, admins: map[string]*nats.Conn{}}
	host := harness.OwnAddress()
	var gateways []string
	for i := range c.Size {
		g := newGroup(t, "memory")
		if l.slowDisk {
			g = newGroupWithSlowDisk(t, c.Dir(i))
		}
		g.limitMemory(l.mib)
		c.groups = append(c.groups, g)
		s.clients = append(s.clients, strings.TrimPrefix(c.URL(i), "nats://"))
		for _, list := range []*[]string{&s.webSockets, &s.brokers, &s.apis, &s.hubs, &gateways} {
			*list = append(*list, harness.FreeAddress(t, host))
		}
		own, _, _ := strings.Cut(s.clients[i], ":")
		s.profilers = append(s.profilers, harness.FreeAddress(t, own))
	}
	c.Command = c.command
	cert, key := harness.Certificate(t)
	c.Edit = func(i int, config string) string {
		if l.gateway {
			config = l.withGateway(config, i, gateways)
		}
		if l.servers == 1 || i == l.servers {
			config = regexp.MustCompile(`cluster \{[^}]*\}`).ReplaceAllString(config, "")
		}
		_, port, _ := strings.Cut(s.profilers[i], ":")
		config += fmt.Sprintf("tls { cert_file: %q, key_file: %q }\nallow_non_tls: true\nleafnodes { listen: %q }\n", cert, key, s.hubs[i])
		return config + fmt.Sprintf("prof_port: %s\nwebsocket { listen: %q, no_tls: true, compression: true }\nmqtt { listen: %q }\n"+
			"peregrine { loops: %d, shards: %d, http_api { listen: %q, no_tls: true } }\n",
			port, s.webSockets[i], s.brokers[i], l.loops, l.loops, s.apis[i])
	}
	c.Start(c.All()...)
	c.AwaitHealth(c.All()...)
	for _, user := range []string{"a", "b", "witness"} {
		s.admins[user] = s.logIn(user)
	}
	return s
}

// withGateway takes the last server out of the routes, and lets it open a gateway to the others.
func (l layout) withGateway(config string, i int, addresses []string) string {
	if i == l.servers {
		return config + fmt.Sprintf("gateway { name: D, listen: %q, gateways: [{name: C, url: \"nats://%s\"}] }\n", addresses[i], addresses[0])
	}
	config = regexp.MustCompile(`, "nats://[^"]*"\]`).ReplaceAllString(config, "]")
	return config + fmt.Sprintf("gateway { name: C, listen: %q }\n", addresses[i])
}

func (s *site) logIn(user string) *nats.Conn {
	return harness.Connect(s.t, s.Servers[0], nats.UserInfo(user, "p"), nats.Timeout(harness.Patience), nats.ReconnectWait(time.Second/4),
		nats.MaxReconnects(-1), nats.FlusherTimeout(time.Hour), func(o *nats.Options) error {
			o.AllowReconnect = true
			return nil
		})
}

// fetch returns nil if the server does not answer.
func fetch(address, path string) []byte {
	r, err := (&http.Client{Timeout: 10 * time.Second}).Get("http://" + address + path)
	if err != nil {
		return nil
	}
	defer r.Body.Close()
	body, _ := io.ReadAll(r.Body)
	return body
}

var memoryMetric = regexp.MustCompile(`(?m)^peregrine_memory_(?:used_bytes\{.*use="(\w+)".*\}|(live_heap)_bytes) (\S+)$`)

// memoryOf returns the MiB of each use that has a tenth of one, and of "live_heap".
func memoryOf(server *harness.Server) map[string]float64 {
	all := map[string]float64{}
	for _, m := range memoryMetric.FindAllStringSubmatch(string(fetch(server.Monitor, "/metrics")), -1) {
		if bytes, _ := strconv.ParseFloat(m[3], 64); bytes >= 100<<10 {
			all[m[1]+m[2]] = float64(int(bytes)*10>>20) / 10
		}
	}
	return all
}

// seeds mixes growths, slow disks, crashes and changes of the limit. A witness in an account of its own stores messages meanwhile.
func seeds(t *testing.T) {
	first := harness.Seed(t)
	for seed := first; seed < first+uint64(*seedCount); seed++ {
		t.Run(fmt.Sprint(seed), func(t *testing.T) { runSeed(t, seed) })
	}
}

func runSeed(t *testing.T, seed uint64) {
	r := rand.New(rand.NewPCG(seed, 0))
	servers := cmp.Or(*seedServers, 1+2*r.IntN(2))
	mib := cmp.Or(*seedMiB, []int{128, 128, 512}[r.IntN(3)])
	slowDisk := r.IntN(4) == 0 && !*inEmulator
	event := []string{"none", "crash", "grow", "shrink"}[r.IntN(4)]
	var names []string
	for _, i := range r.Perm(len(growths))[:3+r.IntN(5)] {
		names = append(names, growths[i].name)
	}
	if *seedGrowths != "" {
		names = strings.Split(*seedGrowths, ",")
	}
	l := layout{servers: servers, mib: mib, slowDisk: slowDisk, gateway: r.IntN(3) == 0 && servers > 1}
	l.loops = cmp.Or(*seedLoops, []int{0, 0, mib / 32}[r.IntN(3)]) // the default on a large host
	if event == "shrink" {
		l.mib += mib / 4
	}
	t.Logf("%+v, event: %s, %s", l, event, strings.Join(names, ","))
	s := startSite(t, l)
	s.mayPause = true
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	var workers sync.WaitGroup
	lost := s.startWitness(ctx, &workers)
	floods := make(chan struct{})
	var prepared atomic.Int64
	for i, name := range names {
		at := slices.IndexFunc(growths, func(g growth) bool { return g.name == name })
		if at < 0 {
			t.Fatalf("there is no growth %q", name)
		}
		a := &actor{site: s, ctx: ctx, random: rand.New(rand.NewPCG(seed, uint64(1+at))), name: fmt.Sprint("g", i), workers: &workers}
		a.user = []string{"a", "b"}[a.pick(0, 1)]
		a.floods = floods
		workers.Go(func() {
			growths[at].run(a)
			prepared.Add(1)
		})
	}
	// On a slow host, a flood would leave no CPU for opening connections.
	poll.Within(*seedTime/2, pollPause, func() bool { return int(prepared.Load()) == len(names) })
	close(floods)
	profile := func(server int) { saveProfile(t, s.profilers[server], fmt.Sprint(seed)) }
	peak := s.watchPeak(*seedTime*3/4, nil, profile)
	switch victim := r.IntN(servers); {
	case s.dead() > 0:
	case event == "crash":
		s.Kill(victim)
		s.Start(victim)
	case event == "grow":
		s.resize(mib+mib/4, victim)
	case event == "shrink":
		s.shrink(mib, victim)
	}
	peak = s.watchPeak(*seedTime/4, peak, profile)
	stop()
	workers.Wait()
	t.Logf("MiB at the peak: %v", peak)
	ended := time.Now()
	if !poll.Within(harness.Patience, pollPause, func() bool { return s.dead() > 0 || s.healthy() }) {
		t.Error("the servers do not become healthy")
		for i, server := range s.Servers {
			t.Logf("%s\n%s", fetch(server.Monitor, "/healthz"), fetch(s.profilers[i], "/debug/pprof/goroutine?debug=1"))
		}
	}
	s.requireAlive()
	atMost(t, "lost acknowledged messages", lost(), 0)
	t.Logf("recovery and the check took %.0f s", time.Since(ended).Seconds())
	if peak["live_heap"] >= float64(mib)/4 && !*inEmulator {
		s.judgeUnaccounted(peak)
	}
}

// shrink lowers the limit of a server under load, in steps. Like Kubernetes, it stays above the memory in use.
func (s *site) shrink(target, server int) {
	limit := s.mib
	for next := limit - target/8; next >= target && s.groups[server].usedMiB() < next/4*3; next -= target / 8 {
		s.resize(next, server)
		limit = next
	}
	s.t.Logf("the limit has fallen to %d MiB", limit)
}

// resize changes the limit of some servers, and waits until they know it.
func (s *site) resize(mib int, servers ...int) {
	for _, i := range servers {
		s.groups[i].limitMemory(mib)
	}
	for _, i := range servers {
		s.Servers[i].Await(fmt.Sprintf("of the container's %d MiB", mib))
	}
}

func saveProfile(t *testing.T, profiler, name string) {
	if *profileDir == "" {
		return
	}
	if profile := fetch(profiler, "/debug/pprof/heap"); len(profile) > 0 {
		harness.Must(t, os.WriteFile(filepath.Join(*profileDir, name+".heap"), profile, 0o600))
	}
}

// startWitness publishes until ctx ends. lost checks with a new connection that the stream works, and counts the missing messages.
func (s *site) startWitness(ctx context.Context, workers *sync.WaitGroup) (lost func() int) {
	t := s.t
	js, err := jetstream.New(s.admins["witness"])
	harness.Must(t, err)
	acknowledged := map[uint64]string{}
	publish := func(ctx context.Context, text string) error {
		ack, err := js.Publish(ctx, "S0", []byte(text))
		if err != nil {
			return err
		}
		if acknowledged[ack.Sequence] != "" {
			t.Errorf("sequence %d is acknowledged twice", ack.Sequence)
		}
		acknowledged[ack.Sequence] = text
		return nil
	}
	s.forStreams(1, func(ctx context.Context, name string) error {
		_, err := js.CreateStream(ctx, jetstream.StreamConfig{Name: name, Replicas: s.servers})
		return cmp.Or(err, publish(ctx, "first"))
	})
	workers.Go(func() {
		for n := 0; ctx.Err() == nil; n++ {
			publish(ctx, fmt.Sprint(n)) // a refusal or a timeout promises nothing
			time.Sleep(20 * time.Millisecond)
		}
	})
	return func() int {
		var stream jetstream.Stream
		s.forStreams(1, func(ctx context.Context, name string) error {
			nc, err := nats.Connect(s.URL(s.All()...), nats.UserInfo("witness", "p"))
			if err != nil {
				return err
			}
			t.Cleanup(nc.Close)
			js, _ = jetstream.New(nc)
			stream, err = js.Stream(ctx, name)
			return cmp.Or(err, publish(ctx, "last"))
		})
		t.Logf("the witness has %d acknowledgements", len(acknowledged))
		return s.countMissing(stream, acknowledged)
	}
}

// countMissing counts the messages that a stream lacks. Schedules keep a slow disk saturated after the load, so a read can take seconds.
func (s *site) countMissing(stream jetstream.Stream, want map[uint64]string) int {
	sequences := slices.Sorted(maps.Keys(want))
	var missing atomic.Int64
	s.inParallel(len(sequences), func(ctx context.Context, i int) error {
		m, err := stream.GetMsg(ctx, sequences[i])
		if err != nil && !errors.Is(err, jetstream.ErrMsgNotFound) {
			return fmt.Errorf("message %d of the witness: %w", sequences[i], err)
		}
		if err != nil || string(m.Data) != want[sequences[i]] {
			missing.Add(1)
		}
		return nil
	})
	return int(missing.Load())
}

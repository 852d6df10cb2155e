package sim

import (
	"bufio"
	"cmp"
	"errors"
	"flag"
	"fmt"
	"io"
	"maps"
	"os"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"peregrine/internal/testworld/seeds"
)

var (
	runs       = flag.Uint64("runs", 0, "number of seeds from -seed on; 0: the fixed set, or -seed alone")
	duration   = flag.Duration("for", 0, "time after which no further seed begins; 0: no limit")
	sizes      = flag.String("servers", "1", "size of the cluster; 1: no cluster. The seeds take the sizes of a list such as 3,3,5 in turn")
	onlyQueues = flag.Bool("queues", false, "all seeds have order by key, dead letters and strong reads")
	onlyMQTT   = flag.Bool("mqtt", false, "all seeds have MQTT clients instead of the others")
	onlyEdges  = flag.Bool("edges", false, "all seeds have a hub of -servers servers that copies from its edges")
	onlyDirect = flag.Bool("direct", false, "all seeds write small messages and entries to their blocks at once")
	onlyDelays = flag.Bool("delays", false, "the only faults are step-downs, and delays of one connection, goroutine or disk")
	onlyScarce = flag.Bool("scarce", false, "all seeds flood servers that have too little CPU, memory or disk")
	trace      = flag.String("tracefile", "", "file for the trace of -seed, which then runs alone")
)

// fixedSeeds is the number of seeds that run by default.
const fixedSeeds = 120

func TestMain(m *testing.M) {
	// Runs make much garbage and keep little. The ballast is never touched; it only makes collections rare.
	ballastBytes := min(runtime.GOMAXPROCS(0), 8) * 32 << 20
	ballast := make([]byte, ballastBytes)
	status := m.Run()
	runtime.KeepAlive(ballast)
	os.Exit(status)
}

// serversOf returns the size of the cluster for a seed, from a value of -servers.
func serversOf(t *testing.T, sizes string, seed uint64) int {
	list := strings.Split(sizes, ",")
	n, err := strconv.Atoi(list[seed%uint64(len(list))])
	if err != nil || n < 1 {
		t.Fatalf("-servers=%s: want sizes from 1 on", sizes)
	}
	return n
}

// optionsOf returns the options that the flags choose for a seed.
func optionsOf(t *testing.T, sizes string, seed uint64) Options {
	o := Options{Seed: seed, Servers: serversOf(t, sizes, seed), queues: *onlyQueues, mqtt: *onlyMQTT, direct: *onlyDirect, edges: *onlyEdges}
	o.scarce = *onlyScarce
	if *onlyDelays {
		o.faults = delayFaults
	}
	return o
}

// check runs a seed, and reports its failure with the command that repeats it.
func check(t *testing.T, o Options) Result {
	r := Run(o)
	if r.Failure != nil {
		t.Errorf("seed %d: %v\nsettings: %+v\nrepeat it with: make sim SERVERS=%d SEED=%d%s TRACE=trace.txt",
			o.Seed, r.Failure, r.Settings, r.Settings.Servers, o.Seed,
			map[bool]string{true: " QUEUES=1"}[o.queues]+map[bool]string{true: " MQTT=1"}[o.mqtt]+
				map[bool]string{true: " DIRECT=1"}[o.direct]+map[bool]string{true: " DELAYS=1"}[*onlyDelays]+
				map[bool]string{true: " EDGES=1"}[o.edges]+map[bool]string{true: " SCARCE=1"}[o.scarce])
	}
	return r
}

func TestSeeds(t *testing.T) {
	first, n := seeds.Of(t, 1), *runs
	fixed := n == 0 && !*onlyMQTT && !*onlyEdges && !*onlyDirect && !*onlyDelays && !*onlyScarce &&
		*sizes == "1" && flag.Lookup("seed").Value.String() == "0"
	switch {
	case *trace != "":
		traceSeed(t, first)
		return
	case fixed:
		n = seeds.Count[uint64](fixedSeeds/4, fixedSeeds)
	case n == 0:
		n = 1
	}
	counts := runSeeds(t, *sizes, first, n)
	for _, name := range slices.Sorted(maps.Keys(counts)) {
		t.Logf("%9d %s", counts[name], name)
	}
	if fixed {
		requireEvents(t, counts, covered...)
	}
}

// requireEvents fails if the runs of a test lack one of the named events. The sample of -short is too small to have them all.
func requireEvents(t *testing.T, counts map[string]int, names ...string) {
	t.Helper()
	for _, name := range names {
		if !testing.Short() && !t.Failed() && counts[name] == 0 {
			t.Errorf("no run has any %q", name)
		}
	}
}

// covered lists what the fixed seeds must do at least once, so that no part of the simulation
// stops working unnoticed.
var covered = []string{
	"power cut", "kill", "stop", "full disk", "write without space", "refusal of a full disk", "I/O error", "slow disk", "slow processors",
	"power cut in write", "power cut in writesync", "power cut in syncdata", "power cut in syncdir", "power cut in rename",
	"power cut in remove", "power cut in open", "kill in write", "torn log", "replayed record", "broken connection", "held publisher",
	"acknowledged message", "audited message", "duplicate", "atomic batch", "fast batch", "message with a TTL", "get",
	"pull delivery", "push delivery", "redelivery", "confirmed acknowledgement", "pause", "clock jump", "linearized operation",
	"compare-and-set", "refused compare-and-set",
	"mirrored message", "sourced message", "snapshot", "restore", "publish", "rollup", "batch under limits", "refusal of a full stream",
	"purge", "message deletion", "stream creation", "stream update", "stream deletion", "consumer creation", "consumer update",
	"consumer deletion",
	"delivery by key", "dead letter", "second try", "delivery of a fleeting job",
}

// TestClusterSeeds runs a fixed set of seeds with three and with five servers.
func TestClusterSeeds(t *testing.T) {
	counts := runSeeds(t, "3,3,3,5", 1, seeds.Count[uint64](20, 100))
	requireEvents(t, counts, "partition", "one-way partition", "broken link", "slow network", "step-down", "wiped disk", "timeout",
		"equal replica state", "compared replica", "linearized operation", "mirrored message", "restore", "long outage", "failed read",
		"outdated disk", "restart of an outdated server", "loss after a loss", "damaged block", "damaged log", "damaged state", "flipped bit",
		"truncated file", "stale file", "joining server", "step-down of the meta leader", "work of a majority", "increment", "ordered delivery",
		"get after an own write", "fired schedule", "scaling", "move", "cancelled change", "evacuation of a peer", "removal of a server",
		"move to a cluster", "frame on a further connection for entries",
		"delivery by key", "dead letter", "second try", "strong get")
}

func TestClustersWithDirectWrites(t *testing.T) { focus(t, "short entry", Options{direct: true}) }

// focus runs some seeds with chosen faults, and with three and five servers unless o names a size. At least one run must
// have the event with the name counted. Each change of the code changes what a seed does, so further seeds follow until one has it.
func focus(t *testing.T, counted string, o Options) {
	first, size, count := seeds.Of(t, 1), o.Servers, 0
	o.Trace = traceFile(t)
	for o.Seed = first; o.Seed < first+cmp.Or(*runs, seeds.Count[uint64](1, 5)) || (count == 0 && *runs == 0 && o.Seed < first+60); o.Seed++ {
		o.Servers = cmp.Or(size, 3+2*int(o.Seed%2))
		r := Run(o)
		count += r.Counts[counted]
		if r.Failure != nil {
			t.Errorf("-seed=%d: %v", o.Seed, r.Failure)
		}
	}
	if count == 0 {
		t.Errorf("no run has any %q", counted)
	}
}

// runSeeds runs n seeds on all processors, also after a failure, and returns the sums of their counts.
func runSeeds(t *testing.T, sizes string, first, n uint64) map[string]int {
	var (
		mu      sync.Mutex // guards all variables below
		taken   uint64
		failed  []uint64
		virtual time.Duration
		counts  = map[string]int{}
	)
	begun := time.Now()
	take := func() (seed uint64, ok bool) {
		mu.Lock()
		defer mu.Unlock()
		if taken == n || (*duration > 0 && taken > 0 && time.Since(begun) > *duration) {
			return 0, false
		}
		if taken++; taken%1000 == 0 {
			t.Logf("seed %d after %v", first+taken-1, time.Since(begun).Round(time.Second))
		}
		return first + taken - 1, true
	}
	var workers sync.WaitGroup
	for range runtime.GOMAXPROCS(0) {
		workers.Go(func() {
			for seed, ok := take(); ok; seed, ok = take() {
				r := check(t, optionsOf(t, sizes, seed))
				mu.Lock()
				for name, count := range r.Counts {
					counts[name] += count
				}
				virtual += r.Elapsed
				if r.Failure != nil {
					failed = append(failed, seed)
				}
				mu.Unlock()
			}
		})
	}
	workers.Wait()
	slices.Sort(failed)
	t.Logf("seeds %d to %d: %v of virtual time, %d failed: %v", first, first+taken-1, virtual.Round(time.Second), len(failed), failed)
	return counts
}

func traceSeed(t *testing.T, seed uint64) {
	o := optionsOf(t, *sizes, seed)
	o.Trace = traceFile(t)
	r := check(t, o)
	t.Logf("digest %016x, settings %+v", r.Digest, r.Settings)
}

// traceFile creates the file of -tracefile. It returns nil without that flag.
func traceFile(t *testing.T) io.Writer {
	if *trace == "" {
		return nil
	}
	f, err := os.Create(*trace)
	if err != nil {
		t.Fatal(err)
	}
	w := bufio.NewWriter(f)
	t.Cleanup(func() {
		if err := errors.Join(w.Flush(), f.Close()); err != nil {
			t.Error(err)
		}
	})
	return w
}

// TestKeptSeeds runs the seeds that have found a fault.
func TestKeptSeeds(t *testing.T) {
	text, err := os.ReadFile("testdata/seeds.txt")
	if err != nil {
		t.Fatal(err)
	}
	for line := range strings.Lines(string(text)) {
		if strings.TrimSpace(line) == "" || strings.HasPrefix(line, "#") {
			continue
		}
		o := Options{kept: true, queues: strings.Contains(line, " queues"), mqtt: strings.Contains(line, " mqtt"),
			direct: strings.Contains(line, " direct"), edges: strings.Contains(line, " edges"), scarce: strings.Contains(line, " scarce")}
		o.backup = strings.Contains(line, " backup:")
		if _, err := fmt.Sscan(line, &o.Servers, &o.Seed); err != nil {
			t.Fatalf("testdata/seeds.txt: %v", err)
		}
		t.Run(fmt.Sprintf("servers=%d/seed=%d", o.Servers, o.Seed), func(t *testing.T) { check(t, o) })
	}
}

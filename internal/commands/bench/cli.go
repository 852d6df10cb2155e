package bench

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"flag"
	"fmt"
	"io"
	"net"
	"net/url"
	"os"
	"os/exec"
	"os/signal"
	"runtime"
	"strconv"
	"strings"
	"time"

	"peregrine/internal/base/machine"
	"peregrine/internal/base/machine/probe"
)

// Exit codes of Main.
const (
	exitOK          = 0
	exitFailed      = 1 // a scenario failed
	exitUsage       = 2 // wrong flags, or no scenario could run
	exitInterrupted = 130
)

// relayVerb makes Main run the relay. Only the generator itself uses it.
const relayVerb = "serve-relay"

// settings holds the options of the command line.
type settings struct {
	bench     Bench
	scenarios []*Scenario
	list      bool
	changes   bool
	base      string
	join      []string // reports to join, instead of measuring
	outputs   struct{ json, markdown, html, svg string }
	clientCPU []int
}

// Main runs the benchmark command and returns the exit code. args begin behind
// the name of the command. The program must call Main when its first argument
// is "bench", because the generator starts it in this way to measure ceilings.
func Main(args []string, stdout, stderr io.Writer) int {
	if len(args) > 0 && args[0] == relayVerb {
		return relayMain(args[1:], stderr)
	}
	if len(args) > 0 && args[0] == bareVerb {
		return bareMain(args[1:], stderr)
	}
	ctx, cancel := signal.NotifyContext(context.Background(), os.Interrupt, machine.Terminate)
	defer cancel()
	s, err := parse(ctx, args, stderr)
	switch {
	case errors.Is(err, flag.ErrHelp):
		return exitOK
	case err != nil && ctx.Err() != nil:
		return exitInterrupted
	case err != nil:
		fmt.Fprintln(stderr, "bench:", err)
		return exitUsage
	case s.list:
		writeList(stdout)
		return exitOK
	case s.join != nil:
		return s.rejoin(stdout, stderr)
	}
	return s.run(ctx, args, stdout, stderr)
}

const usage = `usage: bench [flags]

Benchmarks NATS servers on this machine. Without --url, it starts servers on
loopback, alternating between this binary (server A) and, if available, a
reference (server B: --reference, or nats-server in PATH).

With --url, it measures a running server of either kind. The basic JetStream
scenarios then create streams with random names, and remove them.

`

// texts are flags whose values need more than package flag to parse.
type texts struct {
	scenario, server, reference, serverArgs, referenceArgs string
	url, ca, serverCPUs, clientCPUs, join                  string
	pid                                                    int
	noCeiling, fsync                                       bool
}

func (s *settings) define(f *flag.FlagSet) *texts {
	x, o := &texts{}, &s.bench.Options
	f.BoolVar(&s.list, "list", false, "list the scenarios and exit")
	f.StringVar(&x.scenario, "scenario", "quick", "`names` separated by commas, or quick, traffic, real, mqtt, replicated, failover, http-auth, queues, everyday, edges, backup, scaling or full")
	f.IntVar(&s.bench.Pairs, "pairs", 5, "runs of each server, interleaved")
	f.DurationVar(&o.Duration, "duration", 700*time.Millisecond, "measurement time per run")
	f.DurationVar(&o.Warmup, "warmup", 200*time.Millisecond, "warm-up time before each measurement")
	f.DurationVar(&o.Patience, "patience", o.Patience, "timeout for a server that stops sending or reading")
	f.IntVar(&o.Window, "window", o.Window, "maximum `bytes` in flight across all subscribers")
	f.IntVar(&o.Readers, "readers", o.Readers, "reader threads of the generator")
	f.Uint64Var(&o.Seed, "seed", o.Seed, "seed for random subjects and for the order of servers")
	f.DurationVar(&s.bench.WaitQuiet, "wait-quiet", 0, "maximum time per pair to wait for an idle machine and to repeat runs disturbed by the VM host")
	f.StringVar(&s.bench.Dir, "dir", "", "`directory` for stream data (default: the temporary directory)")
	f.StringVar(&s.bench.SmallDisk, "small-disk", "", "`directory` on a 64 MiB file system, for the scenarios that need one (default: mount one, which needs root)")
	f.Float64Var(&o.Scale, "scale", o.Scale, "run the real, edges and backup scenarios at this `fraction` of their size, 0.001 to 1")
	f.BoolVar(&x.noCeiling, "no-ceiling", false, "skip the runs against a bare relay")
	f.BoolVar(&x.fsync, "fsync", false, "give both servers sync_interval: always in the js- and replicated- scenarios")
	f.StringVar(&x.server, "server", "", "`path` of server A (default: this binary)")
	f.StringVar(&x.reference, "reference", "", "`path` of server B (default: nats-server in PATH; none: no comparison)")
	f.StringVar(&s.bench.A.Name, "server-name", "", "`name` of the server in reports")
	f.StringVar(&s.bench.B.Name, "reference-name", "", "`name` of the server in reports")
	f.StringVar(&x.serverArgs, "server-args", "", "extra `arguments` for server A, separated by spaces")
	f.StringVar(&x.referenceArgs, "reference-args", "", "extra `arguments` for server B")
	f.StringVar(&x.url, "url", "", "measure the server at nats://[user:password@]host:port or tls://…, without a comparison")
	f.IntVar(&x.pid, "pid", 0, "process `id` of a local --url server, to measure its CPU and memory")
	f.StringVar(&x.ca, "tls-ca", "", "CA certificate `file` for tls://")
	f.StringVar(&x.serverCPUs, "server-cpus", "", "pin the servers to this `list`, such as 0,2-5")
	f.StringVar(&x.clientCPUs, "client-cpus", "", "pin the generator to this `list`")
	f.BoolVar(&s.changes, "changes", false, "also list where server A is better or worse than server B")
	f.StringVar(&s.base, "base-report", "", "also show how ratios have changed since this JSON `file`")
	f.StringVar(&x.join, "join", "", "merge these comma-separated JSON report `files` from partial runs, without measuring")
	f.StringVar(&s.outputs.json, "json", "", "write the report to this `file`")
	f.StringVar(&s.outputs.markdown, "markdown", "", "write tables to this `file`")
	f.StringVar(&s.outputs.html, "html", "", "write a page with charts to this `file`")
	f.StringVar(&s.outputs.svg, "svg", "", "write the chart of ratios to this `file`")
	return x
}

func parse(ctx context.Context, args []string, stderr io.Writer) (*settings, error) {
	s := &settings{bench: Bench{Options: DefaultOptions()}}
	f := flag.NewFlagSet("bench", flag.ContinueOnError)
	f.SetOutput(stderr)
	f.Usage = func() { fmt.Fprint(stderr, usage); f.PrintDefaults() }
	x := s.define(f)
	switch err := f.Parse(args); {
	case errors.Is(err, flag.ErrHelp):
		return nil, err
	case err != nil:
		return nil, errors.New("see bench --help")
	case s.list:
		return s, nil
	case f.NArg() > 0:
		return nil, fmt.Errorf("unexpected argument %q", f.Arg(0))
	}
	// Without its value, --url would start servers instead of measuring one.
	empty := ""
	f.Visit(func(each *flag.Flag) {
		if each.Value.String() == "" {
			empty = each.Name
		}
	})
	if empty != "" {
		return nil, fmt.Errorf("--%s is empty: is a variable not set?", empty)
	}
	if err := s.understand(x); err != nil {
		return nil, err
	}
	if x.join != "" {
		s.join = strings.Split(x.join, ",")
		return s, nil
	}
	if x.url == "" {
		return s, s.useBinaries(ctx)
	}
	if x.reference != "" || x.server != "" {
		return nil, errors.New("--url measures one running server; --server and --reference start some")
	}
	if x.fsync {
		return nil, errors.New("--fsync cannot change the configuration of a running server")
	}
	if x.scenario == "quick" {
		s.scenarios = quickAsGuest()
	}
	return s, s.useURL(x.url, x.ca, x.pid)
}

// understand makes all checks that need no server, and reports all mistakes at
// once.
func (s *settings) understand(x *texts) error {
	b := &s.bench
	b.Ceiling = !x.noCeiling
	b.A.Path, b.B.Path = x.server, x.reference
	b.A.Args, b.B.Args = strings.Fields(x.serverArgs), strings.Fields(x.referenceArgs)
	var errName, errServer, errClient error
	s.scenarios, errName = FindScenarios(x.scenario)
	var errSync error
	if x.fsync {
		s.scenarios, errSync = withFsync(s.scenarios)
	}
	b.A.CPUs, errServer = parseCPUs(x.serverCPUs)
	b.B.CPUs = b.A.CPUs
	s.clientCPU, errClient = parseCPUs(x.clientCPUs)
	return errors.Join(s.checkNumbers(), s.checkOutputs(), checkSmallDisk(b.SmallDisk), errName, errSync, errServer, errClient)
}

// checkOutputs returns an error if a report could not be written after the measurement,
// which may take hours.
func (s *settings) checkOutputs() error {
	for _, path := range []string{s.outputs.json, s.outputs.markdown, s.outputs.html, s.outputs.svg} {
		if path == "" {
			continue
		}
		_, missing := os.Stat(path)
		f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE, 0o644)
		if err != nil {
			return err
		}
		f.Close()
		if missing != nil {
			os.Remove(path)
		}
	}
	return nil
}

func (s *settings) checkNumbers() error {
	o := s.bench.Options
	switch {
	case s.bench.Pairs < 1 || s.bench.Pairs > 1000:
		return errors.New("--pairs: 1 to 1000")
	case o.Duration < 10*time.Millisecond || o.Duration > time.Hour:
		return errors.New("--duration: 10ms to 1h")
	case o.Warmup < 0 || o.Warmup > time.Hour:
		return errors.New("--warmup: 0 to 1h")
	case o.Patience < 100*time.Millisecond || o.Patience > time.Hour:
		return errors.New("--patience: 100ms to 1h")
	case s.bench.WaitQuiet < 0 || s.bench.WaitQuiet > time.Hour:
		return errors.New("--wait-quiet: 0 to 1h")
	case o.Window < 64<<10 || o.Window > 1<<30:
		return errors.New("--window: 65536 to 1073741824")
	case o.Readers < 1 || o.Readers > 256:
		return errors.New("--readers: 1 to 256")
	case !(o.Scale >= 0.001 && o.Scale <= 1):
		return errors.New("--scale: 0.001 to 1")
	}
	if s.base != "" {
		_, err := LoadReport(s.base)
		return err
	}
	return nil
}

// useBinaries finds the binaries of the servers.
func (s *settings) useBinaries(ctx context.Context) error {
	b := &s.bench
	if b.A.Path == "" {
		self, err := os.Executable()
		if err != nil {
			return err
		}
		b.A.Path = self
	}
	switch b.B.Path { // without a binary only seat A is measured
	case "":
		b.B.Path, _ = exec.LookPath("nats-server")
	case "none":
		b.B.Path = ""
	}
	if err := b.A.identify(ctx); err != nil {
		return err
	}
	if b.B.Path == "" {
		return nil
	}
	if err := b.B.identify(ctx); err != nil {
		return err
	}
	if b.A.Name == b.B.Name {
		b.A.Name, b.B.Name = b.A.Name+" A", b.B.Name+" B"
	}
	return nil
}

// useURL checks that the server can be reached before a measurement starts.
func (s *settings) useURL(address, ca string, pid int) error {
	if !strings.Contains(address, "://") {
		address = "nats://" + address
	}
	u, err := url.Parse(address)
	if err != nil {
		return fmt.Errorf("--url: %w", err)
	}
	if u.Scheme != "nats" && u.Scheme != "tls" || u.Hostname() == "" {
		return fmt.Errorf("--url: %q is not nats://host:port or tls://host:port", address)
	}
	port := u.Port()
	if port == "" {
		port = "4222"
	}
	t := &Target{Patience: s.bench.Options.Patience, Name: u.Host, Addr: net.JoinHostPort(u.Hostname(), port), PID: pid}
	t.login.user = u.User.Username()
	pass, hasPass := u.User.Password()
	if t.login.pass = pass; !hasPass {
		t.login.token, t.login.user = t.login.user, ""
	}
	if u.Scheme == "tls" {
		if t.TLS, err = clientTLS(u.Hostname(), ca); err != nil {
			return err
		}
	}
	if pid != 0 {
		if _, err := probe.ReadCPU(pid); err != nil {
			return fmt.Errorf("--pid: %w", err)
		}
	}
	c, err := dial(t)
	if err != nil {
		return err
	}
	s.bench.A.Version = c.info.Version
	t.jetStream = c.info.JetStream
	t.scope = newScope()
	c.close()
	s.bench.A.Name, s.bench.URL = t.Name, t
	return nil
}

func clientTLS(host, ca string) (*tls.Config, error) {
	conf := &tls.Config{ServerName: host}
	if ca == "" {
		return conf, nil
	}
	b, err := os.ReadFile(ca)
	if err != nil {
		return nil, err
	}
	conf.RootCAs = x509.NewCertPool()
	if !conf.RootCAs.AppendCertsFromPEM(b) {
		return nil, fmt.Errorf("--tls-ca: no certificate in %s", ca)
	}
	return conf, nil
}

// parseCPUs parses a list such as 0,2-5. An empty list means all CPUs.
func parseCPUs(list string) (cpus []int, err error) {
	if list == "" {
		return nil, nil
	}
	for part := range strings.SplitSeq(list, ",") {
		low, high, isRange := strings.Cut(part, "-")
		if !isRange {
			high = low
		}
		from, err1 := strconv.Atoi(low)
		to, err2 := strconv.Atoi(high)
		if err1 != nil || err2 != nil || from < 0 || to < from || to > 1023 {
			return nil, fmt.Errorf("CPU list %q: want something like 0,2-5", list)
		}
		for cpu := from; cpu <= to; cpu++ {
			cpus = append(cpus, cpu)
		}
	}
	return cpus, nil
}

func writeList(w io.Writer) {
	group := ""
	for _, s := range catalogue {
		if s.Group != group {
			group = s.Group
			fmt.Fprintf(w, "%s\n", group)
		}
		mark := " "
		if s.Quick {
			mark = "*"
		}
		fmt.Fprintf(w, " %s %-22s %s\n", mark, s.Name, prefixed(s.Title+": ", s.Doc))
	}
	fmt.Fprintf(w, "\n* in the quick set. This machine has %d cores.\n", runtime.NumCPU())
}

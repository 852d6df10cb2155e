package benchmarks

import (
	"bytes"
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"strings"
	"testing"
	"time"

	"peregrine/internal/commands/bench"
)

// binaries are built once for all tests.
var binaries struct{ peregrine, reference string }

func TestMain(m *testing.M) {
	if len(os.Args) > 1 && os.Args[1] == "bench" { // the generator starting itself
		os.Exit(bench.Main(os.Args[2:], os.Stdout, os.Stderr))
	}
	dir, err := os.MkdirTemp("", "benchmarks-")
	if err != nil {
		panic(err)
	}
	binaries.peregrine = filepath.Join(dir, "peregrine")
	binaries.reference = filepath.Join(dir, "nats-server")
	build("..", binaries.peregrine, "./cmd/peregrine")
	build("../conformance/testdata/reference", binaries.reference, "github.com/nats-io/nats-server/v2")
	code := m.Run()
	os.RemoveAll(dir)
	os.Exit(code)
}

func build(folder, path, pkg string) {
	cmd := exec.Command("go", "build", "-buildvcs=false", "-o", path, pkg)
	cmd.Dir = folder
	cmd.Env = append(os.Environ(), "CGO_ENABLED=0", "GOGC=400") // the compiler makes much garbage
	if out, err := cmd.CombinedOutput(); err != nil {
		panic("build " + pkg + ": " + err.Error() + "\n" + string(out))
	}
}

// sample returns all cases of a sweep, or with -short one in every n.
func sample[T any](t *testing.T, n int, all []T) (some []T) {
	t.Helper()
	if !testing.Short() {
		return all
	}
	for i := 0; i < len(all); i += n {
		some = append(some, all[i])
	}
	t.Logf("-short takes %d of %d cases; make whole runs all", len(some), len(all))
	return some
}

// B1: every scenario that this machine can run ends well on both servers, with
// every delivery accounted for. How fast is nobody's business here.
func TestEveryScenario(t *testing.T) {
	full, err := bench.FindScenarios("full")
	if err != nil {
		t.Fatal(err)
	}
	skipped := map[string]string{
		"idle5k": "idle1k again", "idle9k": "idle1k again", "slow": "takes seconds; the load tests have one",
		"fan1000-128": "fan100-128 again", "tls1to1-1k": "tls1to1-128 again",
		"pub128":   "pub16 again",
		"1to1-128": "1to1-16 again", "1to1-256k": "1to1-1m again",
		"rr1-64":        "rr16-64 again",
		"js-restart10m": "js-restart again", "js-sync10": "js-sync10-always again",
		"fan200-paced": "fan200-128 again", "trickle9k": "trickle again",
	}
	// These need a minute or more of a quiet machine. nats-server does not finish all of them on a slow one.
	for _, name := range []string{
		"stalled", "js-idle-streams", "js-idle-consumers", "js-idle-expiring", "js-idle-scheduled", "js-mirror", "js-backup", "js-backup-restore", "js-restart", "mqtt-idle", "mqtt-wills", "mqtt-retained-cluster",
	} {
		skipped[name] = "takes too long; make bench SCENARIO=full runs it"
	}
	// Each of these takes seconds, and combines parts that other scenarios cover.
	if os.Getenv("SOAK") == "" {
		for _, name := range []string{
			"neighbour-tls", "neighbour-ws", "js-async-always", "ws-idle5k", "mqtt-qos0",
			"route-subs1m", "js-ordered", "js-push", "js-consumers1000", "leafs-idle1k", "js-streams1000", "ws-idle1k-packed", "neighbour-js",
		} {
			skipped[name] = "SOAK=1 runs it"
		}
	}
	families := map[string]int{}
	for _, s := range full {
		if strings.HasPrefix(s.Name, "real-") { // TestRealWork runs them
			continue
		}
		if family := s.Name[:2]; skipped[s.Name] == "" && testing.Short() {
			if families[family]++; families[family]%8 != 1 {
				skipped[s.Name] = "-short takes every eighth scenario of a kind; make whole runs it"
			}
		}
		t.Run(s.Name, func(t *testing.T) {
			if why := skipped[s.Name]; why != "" {
				t.Skip(why)
			}
			for duration := 50 * time.Millisecond; !measures(t, s, duration); duration *= 8 {
				if duration > 10*time.Second {
					t.Fatalf("no figure %s on both sides", s.Main)
				}
			}
		})
	}
}

// B1 for the scenarios of real work, at a thousandth of their size: every check of an answer
// holds on both servers, and every report has the figures. With SOAK=1 they have a tenth of
// their size, and each also runs without the scenarios that share its server.
func TestRealWork(t *testing.T) {
	realWork, err := bench.FindScenarios("real")
	if err != nil {
		t.Fatal(err)
	}
	if os.Getenv("SOAK") == "" {
		runRealWork(t, "real", "0.001", len(realWork))
		runRealWork(t, "real-object-get,real-subjects-stall", "0.001", 2) // without their predecessors
		return
	}
	runRealWork(t, "real", "0.1", len(realWork))
	for _, s := range realWork {
		runRealWork(t, s.Name, "0.01", 1)
	}
}

func runRealWork(t *testing.T, list, scale string, scenarios int) {
	t.Helper()
	reports, data := t.TempDir(), t.TempDir()
	at := func(name string) string { return filepath.Join(reports, name) }
	var stdout, stderr bytes.Buffer
	code := bench.Main([]string{
		"--server", binaries.peregrine, "--reference", binaries.reference, "--scenario", list, "--scale", scale, "--pairs", "1",
		"--duration", "20ms", "--warmup", "10ms", "--dir", data, "--json", at("json"), "--markdown", at("markdown"), "--html", at("html"),
	}, &stdout, &stderr)
	if code != 0 {
		t.Fatalf("code %d\n%s\n%s", code, stdout.String(), stderr.String())
	}
	if left, err := os.ReadDir(data); err != nil || len(left) > 0 {
		t.Errorf("left behind: %v, %v", left, err)
	}
	if mounts, _ := os.ReadFile("/proc/mounts"); bytes.Contains(mounts, []byte(data)) {
		t.Errorf("a file system is still mounted below %s", data)
	}
	r, err := bench.LoadReport(at("json"))
	if err != nil || len(r.Scenarios) != scenarios {
		t.Fatalf("%v; want %d scenarios:\n%s", err, scenarios, stdout.String())
	}
	measured := 0
	for _, s := range r.Scenarios {
		t.Run(s.Name, func(t *testing.T) {
			if s.Skipped != "" {
				skipForMachine(t, s.Skipped)
			}
			measured++
			for _, figure := range []string{s.Main, "cpu_ms", "own_peak_mb", "rss_peak_mb", "disk_mb", "written_mb"} {
				if len(s.A[figure]) != 1 || len(s.B[figure]) != 1 {
					t.Fatalf("no figure %s on both sides: %v, %v", figure, s.A, s.B)
				}
			}
			for _, seat := range []map[string][]float64{s.A, s.B} {
				if live := seat["live_mb"]; len(live) > 0 && seat["disk_mb"][0] < live[0] && s.Main != "refused" {
					t.Errorf("%v MiB of disk space hold %v MiB of messages", seat["disk_mb"], live)
				}
			}
		})
	}
	texts := map[string][]byte{"terminal": stdout.Bytes()}
	for _, name := range []string{"markdown", "html"} {
		if texts[name], err = os.ReadFile(at(name)); err != nil {
			t.Fatal(err)
		}
	}
	for name, text := range texts {
		for _, row := range []string{"server CPU, ms", "peak resident memory, MiB", "disk space, MiB", "bytes written, MiB", "% of the size"} {
			if n := bytes.Count(text, []byte(row)); n < measured {
				t.Errorf("%s has %q %d times for %d scenarios", name, row, n, measured)
			}
		}
	}
}

// machineLimit matches the reasons for a skipped scenario that do not depend on the server's behaviour.
var machineLimit = regexp.MustCompile(`skipped: .*(open files|cores|CPU|needs a file system|only Peregrine has|unsupported|Linux).*`)

// skipForMachine skips the test if the machine cannot run a scenario. The benchmark also skips a server that does not start,
// which fails the test.
func skipForMachine(t *testing.T, report string) {
	t.Helper()
	reason := machineLimit.FindString(report)
	if reason == "" || strings.Contains(report, "does not start") {
		t.Fatal(report)
	}
	if strings.Contains(reason, "run as root") && os.Geteuid() != 0 {
		reason = "without root, no small file system can be mounted"
	}
	t.Skip(reason)
}

// measures runs s once on both servers, and reports whether there was time enough
// to measure anything: on a busy machine a short run can be over before.
func measures(t *testing.T, s *bench.Scenario, duration time.Duration) bool {
	t.Helper()
	report := filepath.Join(t.TempDir(), "report.json")
	var stdout, stderr bytes.Buffer
	code := bench.Main([]string{
		"--server", binaries.peregrine, "--reference", binaries.reference, "--scenario", s.Name, "--pairs", "1",
		"--duration", duration.String(), "--warmup", "20ms", "--no-ceiling", "--json", report,
	}, &stdout, &stderr)
	text := stdout.String()
	if strings.Contains(text, "skipped: ") {
		skipForMachine(t, text)
	}
	if code != 0 {
		t.Fatalf("code %d\n%s\n%s", code, text, stderr.String())
	}
	r, err := bench.LoadReport(report)
	if err != nil {
		t.Fatal(err)
	}
	got := r.Scenarios[0]
	return len(got.A[s.Main]) == 1 && len(got.B[s.Main]) == 1
}

// B1 for the loads of the set "scaling", with one core and as a bound.
func TestScalingLoads(t *testing.T) {
	if os.Getenv("SOAK") == "" {
		t.Skip("each load takes seconds; SOAK=1 runs them")
	}
	all, err := bench.FindScenarios("scaling")
	if err != nil {
		t.Fatal(err)
	}
	for _, s := range all {
		if s.Loops > 1 {
			continue
		}
		var out bytes.Buffer
		args := []string{"--server", binaries.peregrine, "--reference", binaries.reference, "--scenario", s.Name, "--pairs", "1"}
		if code := bench.Main(args, &out, &out); code != 0 {
			t.Errorf("%s: code %d\n%s", s.Name, code, &out)
		}
	}
}

// The scenarios for 1, 2, 4 and 8 cores are skipped in words where the machine
// has fewer.
func TestScalingIsSkippedInWords(t *testing.T) {
	b := &bench.Bench{A: bench.Command{Name: "a"}, Pairs: 1, Progress: func(string) {}, Options: bench.DefaultOptions()}
	eight, err := bench.FindScenarios("loops8")
	if err != nil {
		t.Fatal(err)
	}
	if runtime.NumCPU() >= 8 {
		t.Skip("this machine has the cores")
	}
	if c := b.Compare(context.Background(), eight[0]); !strings.Contains(c.Skipped, "8 loops want 8 cores, this machine has") {
		t.Fatalf("%+v", c)
	}
}

// The commands build and refuse nonsense.
func TestCommands(t *testing.T) {
	refuses := func(want string, args ...string) {
		t.Helper()
		out, err := exec.Command("go", append([]string{"run"}, args...)...).CombinedOutput()
		if err == nil || !strings.Contains(string(out), want) {
			t.Errorf("%v: %v, said %q, want %q", args, err, out, want)
		}
	}
	refuses("no scenario named", "./cmd/compare", "-a", binaries.peregrine, "-b", binaries.reference, "--scenario", "nope")
	refuses("-micro", "./cmd/compare", "-micro", "x")
	refuses("give -base COMMIT", "./cmd/compare", "-micro", "3")
	refuses("both name seat B", "./cmd/compare", "-a", binaries.peregrine, "-b", "x", "-base", "y")
}

// The committed baseline can be read by the program beside it.
func TestBaselineIsReadable(t *testing.T) {
	files, err := filepath.Glob("results/*.json")
	if err != nil || len(files) == 0 {
		t.Fatalf("no baseline: %v", err)
	}
	for _, f := range files {
		if _, err := bench.LoadReport(f); err != nil {
			t.Error(err)
		}
	}
}

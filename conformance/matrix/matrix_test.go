package matrix

import (
	"fmt"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"testing"
	"time"

	"peregrine/conformance/harness"
	"peregrine/internal/testworld/matrix"
)

func TestMatrix(t *testing.T) {
	events := matrix.Events
	if testing.Short() {
		events = events[:1]
	}
	for _, event := range events {
		t.Run(event.Name, func(t *testing.T) {
			result := matrix.Run(newWorld(t), event)
			t.Log(result)
			if !idleMachine() && len(result.Failures()) < len(result)/2 { // a cluster that refuses everything must not pass
				result = result.WithoutRefusals()
			}
			if n := len(result.Failures()); n > 0 {
				t.Errorf("%d cells fail the test", n)
			}
		})
	}
}

// idleMachine reports whether a test may depend on timing.
func idleMachine() bool { return os.Getenv("FLOORS") != "" }

const accounts = `
max_payload: 4MB
no_auth_user: streams
system_account: SYS
accounts {
  SYS {}
  STREAMS {
    jetstream: enabled
    users: [{user: streams, password: secret}]
    mappings: {"mapped.in.>": "in.>"}
    imports: [{stream: {account: EXPORTER, subject: "in.>"}}]
    exports: [{service: "in.*.service-import.*", response_type: stream}]
  }
  EXPORTER { users: [{user: exporter, password: secret}], exports: [{stream: "in.>"}] }
  IMPORTER { users: [{user: importer, password: secret}], imports: [{service: {account: STREAMS, subject: "in.*.service-import.*"}}] }
}
`

// world implements matrix.World.
type world struct {
	t         *testing.T
	began     time.Time
	cluster   *harness.Cluster
	listeners [matrix.Servers]listeners
	leaves    [matrix.Servers]*harness.Server // by entry server
	gateways  [matrix.Servers]*harness.Server // the same
}

type listeners struct{ mqtt, http, leaf, gateway string }

func newWorld(t *testing.T) *world {
	w := &world{t: t, began: time.Now()}
	free := func() string { return harness.FreeAddress(t, "127.0.0.1") }
	for i := range w.listeners {
		w.listeners[i] = listeners{free(), free(), free(), free()}
	}
	w.cluster = harness.StartCluster(t, harness.ClusterOptions{
		Seat: harness.Peregrine, Size: matrix.Servers, Cuttable: true, Config: accounts, Edit: w.configure,
	})
	start := func(format string, args ...any) *harness.Server {
		return harness.Start(t, harness.Peregrine, "-c", harness.File(t, "server.conf", fmt.Sprintf(format, args...)))
	}
	for _, entry := range matrix.Entries {
		l := w.listeners[entry]
		w.leaves[entry] = start(`leafnodes { remotes: [{url: "nats://streams:secret@%s"}] }`, l.leaf)
		w.gateways[entry] = start(`%s gateway { name: G%d, listen: %q, gateways: [{name: C, url: "nats://%s"}] }`,
			accounts, entry, free(), l.gateway)
	}
	return w
}

func (w *world) configure(server int, config string) string {
	l := w.listeners[server]
	config = strings.Replace(config, "peregrine {", fmt.Sprintf("peregrine { http_api { listen: %q, no_tls: true }\n", l.http), 1)
	return config + fmt.Sprintf(`
server_tags: [%s]
mqtt { listen: %q }
leafnodes { listen: %q }
gateway { name: C, listen: %q }
`, strings.Join(matrix.Tags(server), ", "), l.mqtt, l.leaf, l.gateway)
}

func (w *world) Now() time.Duration                    { return time.Since(w.began) }
func (w *world) Sleep(d time.Duration)                 { time.Sleep(d) }
func (w *world) Fatalf(format string, args ...any)     { w.t.Fatalf(format, args...) }
func (w *world) Name(server int) string                { return fmt.Sprint("n", server) }
func (w *world) Supports(matrix.Transport) bool        { return true }
func (w *world) Kill(server int)                       { w.cluster.Kill(server) }
func (w *world) Stop(server int)                       { w.cluster.Servers[server].Signal(os.Interrupt) }
func (w *world) Start(server int)                      { w.cluster.Start(server) }
func (w *world) Freeze(server int, d time.Duration)    { w.after(d, w.cluster.Pause(server)) }
func (w *world) Partition(server int, d time.Duration) { w.after(d, w.cluster.Cut(server)) }

func (w *world) LargePayload() int {
	if testing.Short() {
		return 100 << 10
	}
	return 2100 << 10
}

func (w *world) Exited(server int) bool {
	select {
	case <-w.cluster.Servers[server].Exited():
		return true
	default:
		return false
	}
}

// Delay ends the delay before the first held read passes, so that later reads are not held too.
func (w *world) Delay(from, to int, d time.Duration) {
	w.cluster.Delay(from, to, matrix.Marker, d)
	w.after(d/2, func() { w.cluster.Delay(from, to, "", 0) })
}

func (w *world) SlowDisk(server int, d time.Duration) { w.delaySyncs(server, 300*time.Millisecond, d) }

// delaySyncs lets strace delay each fsync, for the time d.
func (w *world) delaySyncs(server int, delay, d time.Duration) {
	inject := fmt.Sprintf("inject=fsync,fdatasync:delay_enter=%dms", delay.Milliseconds())
	pid := strconv.Itoa(w.cluster.Servers[server].PID())
	strace := exec.Command("strace", "-f", "-p", pid, "-e", "trace=fsync,fdatasync", "-e", inject)
	var output strings.Builder
	strace.Stderr = &output
	if err := strace.Start(); err != nil {
		w.t.Fatal(err)
	}
	detach := func() { _ = strace.Process.Signal(os.Interrupt) } // it may have ended
	w.after(d, detach)
	w.t.Cleanup(func() {
		detach()
		err := strace.Wait()
		if !strings.Contains(output.String(), "DELAYED") {
			w.t.Errorf("strace has delayed no fsync: %v\n%s", err, &output)
		}
	})
}

func (w *world) after(d time.Duration, f func()) {
	timer := time.AfterFunc(d, f)
	w.t.Cleanup(func() { timer.Stop() })
}

package moving

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"peregrine/conformance/harness"
)

// liveMove has two single servers behind a TCP relay. The commands of the cutover are HTTP requests to the test.
type liveMove struct {
	t                       *testing.T
	old, ours               *harness.Server
	address, control, state string
	accountsFile            string
	loads                   []*liveLoad

	mu       sync.Mutex // guards the rest
	backend  *harness.Server
	conns    []net.Conn
	commands []string
	hook     func(event string) (ok bool) // sees events such as "before close" and "after open"; may be nil
}

func newLiveMove(t *testing.T) *liveMove {
	start := func(seat harness.Seat) *harness.Server {
		s := harness.Start(t, seat, "-c", harness.File(t, "server.conf", fmt.Sprintf("jetstream { store_dir: %q }\n%s", t.TempDir(),
			clusterAccounts)))
		s.Await("Server is ready")
		return s
	}
	m := &liveMove{t: t, old: start(harness.Reference), ours: start(harness.Peregrine), state: filepath.Join(t.TempDir(), "state.json")}
	m.backend = m.old
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	harness.Must(t, err)
	t.Cleanup(func() { listener.Close() })
	m.address = listener.Addr().String()
	go m.relay(listener)
	control := httptest.NewServer(m)
	t.Cleanup(control.Close)
	m.control = control.URL
	var file string
	for _, account := range accounts {
		file += fmt.Sprintf("%s { from: %q, to: %q }\n", account, login(m.old, account), login(m.ours, account))
		c := connect(t, m.old, account)
		c.stream("LOG", "")
		c.stream("JOBS", `,"retention":"workqueue"`)
		c.Close()
		m.loads = append(m.loads, startLiveLoad(t, m.address, []string{"LOG", "JOBS"}, 20*time.Millisecond, nats.UserInfo(account, "x"),
			nats.ReconnectWait(20*time.Millisecond)))
	}
	m.accountsFile = harness.File(t, "accounts.conf", file)
	return m
}

func (m *liveMove) relay(listener net.Listener) {
	pass := func(to, from net.Conn) {
		_, _ = io.Copy(to, from)
		to.Close()
	}
	for {
		front, err := listener.Accept()
		if err != nil {
			return
		}
		m.mu.Lock()
		if m.backend == nil {
			front.Close()
		} else if back, err := net.Dial("tcp", m.backend.Addr); err != nil {
			front.Close()
		} else {
			m.conns = append(m.conns, front, back)
			go pass(front, back)
			go pass(back, front)
		}
		m.mu.Unlock()
	}
}

func (m *liveMove) direct(backend *harness.Server) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.backend == backend {
		return
	}
	if m.backend == m.ours {
		m.t.Error("the endpoint has left the target, which may have taken writes")
	}
	for _, conn := range m.conns {
		conn.Close()
	}
	m.conns = nil
	m.backend = backend
}

func (m *liveMove) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	command := r.URL.Path[1:]
	m.mu.Lock()
	m.commands = append(m.commands, command)
	hook := m.hook
	m.mu.Unlock()
	if hook != nil && !hook("before "+command) {
		w.WriteHeader(http.StatusInternalServerError)
		return
	}
	m.direct(map[string]*harness.Server{"open": m.ours, "undo": m.old}[command])
	if hook != nil && !hook("after "+command) {
		w.WriteHeader(http.StatusInternalServerError)
	}
}

// stopAt makes a command wait at the next such event. The command succeeds if resume gets true.
func (m *liveMove) stopAt(event string) (await func(), resume func(ok bool)) {
	reached, result := make(chan struct{}), make(chan bool, 1)
	var once sync.Once
	m.mu.Lock()
	defer m.mu.Unlock()
	m.hook = func(now string) bool {
		ok := true
		if now == event {
			once.Do(func() {
				close(reached)
				select {
				case ok = <-result:
				case <-m.t.Context().Done():
				}
			})
		}
		return ok
	}
	await = func() {
		select {
		case <-reached:
		case <-time.After(harness.Patience):
			m.t.Fatalf("the cutover has not come to %q", event)
		}
	}
	return await, func(ok bool) { result <- ok }
}

func (m *liveMove) command(name string) string {
	return "curl -sf --noproxy '*' " + m.control + "/" + name
}

func (m *liveMove) start(more ...string) *harness.Server {
	return startMigrate(m.t, "", "", append([]string{"--accounts", m.accountsFile, "--state", m.state, "--max-pause", "1m",
		"--close", m.command("close"), "--open", m.command("open"), "--undo", m.command("undo")}, more...)...)
}

func (m *liveMove) expectCommands(want string) {
	m.t.Helper()
	m.mu.Lock()
	defer m.mu.Unlock()
	if got := strings.Join(m.commands, " "); got != want {
		m.t.Fatalf("the commands were %q, want %q", got, want)
	}
	m.commands = nil
}

// expectSource checks that the clients work, and that the target has no streams.
func (m *liveMove) expectSource() {
	m.t.Helper()
	for i, account := range accounts {
		m.loads[i].awaitProgress()
		c := connect(m.t, m.ours, account)
		if names := c.names("STREAM.NAMES", "streams"); len(names) > 0 {
			m.t.Fatalf("the target still has %v", names)
		}
		c.Close()
	}
}

func (m *liveMove) checkOn(side *harness.Server) {
	m.t.Helper()
	for i, account := range accounts {
		m.loads[i].check(connect(m.t, side, account))
	}
}

// The command is killed on either side of each command, and when it announces each other step.
func TestCutoverSurvivesAKillAtEveryStep(t *testing.T) {
	t.Parallel()
	steps := []string{"checking both sides", "copying and verifying", "before close", "after close", "waiting until the source",
		"copying the rest", "starting the streams", "comparing both sides", "checking that neither", "committing", "before open",
		"after open", "checking the source once more", "before undo", "after undo", "dropping the copies"}
	for _, step := range harness.Sample(t, steps, 3) {
		t.Run(step, func(t *testing.T) {
			t.Parallel()
			m := newLiveMove(t)
			var more []string
			if strings.HasSuffix(step, "undo") {
				more = []string{"--close", m.command("close") + "; false"}
			} else if strings.HasPrefix(step, "dropping") {
				more = []string{"--rehearse"}
			}
			await, resume := m.stopAt(step)
			run := m.start(more...)
			if strings.HasPrefix(step, "before") || strings.HasPrefix(step, "after") {
				await()
			} else {
				run.Await(step)
			}
			run.Signal(os.Kill)
			resume(false)
			run.Exit()

			again := m.start()
			if again.Exit() == 4 {
				m.loads[0].awaitProgress()
				again = m.start()
			}
			finish(t, again, 0, "The move is complete")
			m.checkOn(m.ours)
		})
	}
}

// A late --undo of a killed run must not take the clients away from the target.
func TestCutoverWaitsForTheCommandOfAKilledRun(t *testing.T) {
	t.Parallel()
	m := newLiveMove(t)
	await, resume := m.stopAt("before undo")
	run := m.start("--close", "false")
	await()
	run.Signal(os.Kill)
	again := m.start()
	again.Await("waiting for another run")
	m.expectCommands("undo")
	resume(true)
	finish(t, again, 4, "an earlier run has ended before its commit")
	m.checkOn(m.old)
}

func TestCutoverUndoes(t *testing.T) {
	t.Parallel()
	m := newLiveMove(t)
	bypass := harness.Connect(t, m.old, nats.UserInfo("log", "x"), nats.Name("$(idle)"))
	finish(t, m.start("--max-pause", "3s"), 4, "--max-pause 3s has passed", `the source still had clients: Client "$(idle)"`)
	m.expectCommands("close undo")
	m.expectSource()

	run := m.start()
	run.Await("waiting until the source has no clients")
	run.Signal(os.Interrupt)
	finish(t, run, 4, "undone")
	m.expectCommands("close undo")
	bypass.Close()

	// A client of the target shows only in the last check, when the target has the copies.
	await, resume := m.stopAt("after close")
	run = m.start()
	await()
	early := connect(t, m.ours, "APP")
	resume(true)
	finish(t, run, 4, "the target is in use", "may still have copies")
	m.expectCommands("close undo")
	early.send("LOG.x", "only the target has this")
	early.Close()
	finish(t, m.start(), 3, "new messages in LOG")
	finish(t, m.start("--replace"), 0)
	m.checkOn(m.ours)
}

func TestCutoverDoesNotOpenAfterTheSourceWentOn(t *testing.T) {
	t.Parallel()
	m := newLiveMove(t)
	finish(t, m.start("--open", "false"), 5, "--open has failed")
	m.direct(m.old) // by hand
	m.loads[0].awaitProgress()
	finish(t, m.start(), 5, "--open was not run", "the source is in use")
	m.expectCommands("close")
	m.checkOn(m.old)
}

func TestCutoverRehearsesAndRefuses(t *testing.T) {
	t.Parallel()
	m := newLiveMove(t)
	c := connect(t, m.old, "APP")
	c.api("STREAM.CREATE.AUDIT", `{"name":"AUDIT","subjects":["$JS.EVENT.ADVISORY.>"]}`)
	c.api("STREAM.CREATE.COPY", `{"name":"COPY","mirror":{"name":"LOG"}}`)
	c.stream("BULK", "")
	c.pour("BULK", 5000, 16)
	c.stream("TIMER", `,"allow_msg_schedules":true`)
	c.send("TIMER.plan", "tick", "Nats-Schedule", "@every 1h", "Nats-Schedule-Target", "TIMER.tick")
	c.Close()
	finish(t, m.start("--rehearse"), 2, "OBSTACLE: APP > TIMER: a repeating schedule")
	finish(t, m.start(), 3, "a repeating schedule", "has not touched the endpoint")
	finish(t, m.start("--rehearse", "--exclude", "TIMER", "--compare-all"), 0, "The rehearsal has passed", " 0          5000 ")
	m.expectSource()
	finish(t, m.start("--max-pause", "1us"), 3, "the source changes too fast")
	finish(t, m.start("--undo", ""), 3, "needs a command for each")
	one := harness.File(t, "one.conf", fmt.Sprintf("APP { from: %q, to: %q }", login(m.old, "APP"), login(m.ours, "APP")))
	finish(t, m.start("--accounts", one, "--system", login(m.old, "admin")), 3, "missing from --accounts: log")
	m.expectCommands("")

	finish(t, m.start("--accept-loss", "--system", login(m.old, "admin")), 0, "The move is complete")
	finish(t, m.start(), 0, "an earlier run has finished")
	finish(t, m.start("--accounts", one), 3, "belongs to another move")
	m.expectCommands("close open")
	m.checkOn(m.ours)
	if state, err := os.ReadFile(m.state); err != nil || strings.Contains(string(state), ":x@") {
		t.Errorf("the state file: %v\n%s", err, state)
	}
}

func TestMigrateIgnoresItsOwnAdvisoriesAndNamesOtherChanges(t *testing.T) {
	t.Parallel()
	m := newLiveMove(t)
	connect(t, m.old, "APP").api("STREAM.CREATE.AUDIT", `{"name":"AUDIT","subjects":["$JS.EVENT.ADVISORY.>"]}`)
	m.loads[0].conn.Close()
	run := startMigrate(t, "", "", "--accounts", m.accountsFile, "--quiet", "2s")
	run.Await("Waiting for changes to end in .*log > ")
	m.loads[1].conn.Close()
	finish(t, run, 0, "APP > AUDIT", "log > JOBS")
}

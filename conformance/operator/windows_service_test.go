//go:build platforms

package operator

import (
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/nats-io/nats.go"

	"peregrine/conformance/harness"
)

// wine runs a program of Windows, and returns its output. tools/emulate has prepared Wine.
func wine(t *testing.T, command ...string) (string, error) {
	t.Helper()
	if os.Getenv("PLATFORM") != "windows" {
		t.Fatal("this test needs the environment of make windows")
	}
	out, err := exec.Command(os.Getenv("WINE"), command...).CombinedOutput()
	return string(out), err
}

// A windowsService is peregrine.exe under the service manager of Wine.
type windowsService struct {
	t                          *testing.T
	name, config, log, address string
}

func installService(t *testing.T, name, more string) *windowsService {
	dir := t.TempDir()
	s := &windowsService{t, name, filepath.Join(dir, "service.conf"), filepath.Join(dir, "service.log"), harness.FreeAddress(t, "127.0.0.1")}
	s.configure(more)
	onDriveZ := func(path string) string { return "Z:" + strings.ReplaceAll(path, "/", `\`) }
	s.must("sc", "create", name, "binPath=", onDriveZ(os.Getenv("PEREGRINE_EXE"))+" -c "+onDriveZ(s.config))
	t.Cleanup(func() {
		_, _ = wine(t, os.Getenv("PEREGRINE_EXE"), "--signal", "stop="+name) // fails if the test has stopped it
		s.must("sc", "delete", name)
	})
	return s
}

func (s *windowsService) configure(more string) {
	text := fmt.Sprintf("listen: %q\nlame_duck_grace_period: 1s\njetstream { store_dir: \"Z:%s\" }\n%s",
		s.address, filepath.Dir(s.config), strings.ReplaceAll(more, "LOG", "Z:"+s.log))
	if err := os.WriteFile(s.config, []byte(text), 0o600); err != nil {
		s.t.Fatal(err)
	}
}

func (s *windowsService) must(command ...string) {
	s.t.Helper()
	if out, err := wine(s.t, command...); err != nil {
		s.t.Fatalf("%v: %v\n%s", command, err, out)
	}
}

// signal waits until the service takes a command of --signal.
func (s *windowsService) signal(value string) {
	s.t.Helper()
	harness.Poll(s.t, "the service takes "+value, func() bool {
		_, err := wine(s.t, os.Getenv("PEREGRINE_EXE"), "--signal", value)
		return err == nil
	})
}

func (s *windowsService) await(line string) {
	s.t.Helper()
	harness.Poll(s.t, "the log has "+line, func() bool {
		text, _ := os.ReadFile(s.log) // it may not exist yet
		return strings.Contains(string(text), line)
	})
}

func (s *windowsService) start(options ...nats.Option) (nc *nats.Conn) {
	s.t.Helper()
	harness.Poll(s.t, "the service starts", func() bool {
		_, err := wine(s.t, "sc", "start", s.name) // the last process may still be ending
		return err == nil
	})
	harness.Poll(s.t, "the service accepts a client", func() bool {
		nc, _ = nats.Connect(s.address, append(options, nats.NoReconnect())...)
		return nc != nil
	})
	s.t.Cleanup(nc.Close)
	return nc
}

func TestWindowsService(t *testing.T) {
	s := installService(t, "nats-server", `log_file: "LOG"`)
	nc := s.start()
	for _, subject := range []string{"$JS.API.STREAM.CREATE.S", "S"} {
		if m, err := nc.Request(subject, []byte(`{"name":"S"}`), harness.Patience); err != nil || strings.Contains(string(m.Data), "error") {
			t.Fatalf("%s: %v, %v", subject, m, err)
		}
	}

	s.configure("log_file: \"LOG\"\nmax_payload: 2048")
	s.signal("reload")
	s.await("Reloaded: max_payload = 2048")

	s.must("cmd", "/c", "ren", "Z:"+strings.ReplaceAll(s.log, "/", `\`), "old.log") // fails if the open file may not be renamed
	s.signal("reopen=nats-server")
	s.await("File log re-opened")
	if old, err := os.ReadFile(filepath.Join(filepath.Dir(s.log), "old.log")); !strings.Contains(string(old), "Server is ready") {
		t.Errorf("the old log: %v\n%s", err, old)
	}

	s.signal("stop")
	if c, err := net.Dial("tcp", s.address); err == nil {
		c.Close()
		t.Error("the service listens after its stop")
	}
	s.await("Server Exiting")

	told := make(chan struct{})
	nc = s.start(nats.LameDuckModeHandler(func(*nats.Conn) { close(told) }))
	if m, err := nc.Request("$JS.API.STREAM.INFO.S", nil, harness.Patience); err != nil || !strings.Contains(string(m.Data), `"messages":1,`) {
		t.Errorf("the stream after the restart: %v, %v", m, err)
	}
	s.signal("ldm")
	<-told
	harness.Poll(t, "the service has stopped", func() bool {
		out, _ := wine(t, "sc", "query", s.name)
		return strings.Contains(out, "STOPPED")
	})
}

// Wine keeps no event log, so this shows only that a service can open it.
func TestWindowsServiceWithoutALogFile(t *testing.T) {
	s := installService(t, "other", "")
	s.start()
	s.must("reg", "query", `HKLM\SYSTEM\CurrentControlSet\Services\EventLog\Application\NATS-Server`)
	s.signal("quit=other")
}

// Wine prints events to its debugging channel.
func TestWindowsEventLog(t *testing.T) {
	t.Setenv("WINEDEBUG", "-all,+eventlog")
	s := harness.Launch(t, harness.Peregrine, "-a", "127.0.0.1", "-p", "-1", "--syslog")
	s.Await(`ReportEventW.*pid\[\d+\]\[NOTICE\]: Server is ready`)
}

func TestWindowsRefusals(t *testing.T) {
	f := func(want string, args ...string) {
		t.Helper()
		if out, err := wine(t, append([]string{os.Getenv("PEREGRINE_EXE")}, args...)...); err == nil || !strings.Contains(out, want) {
			t.Errorf("%v: %v\n%s", args, err, out)
		}
	}
	f("could not access service", "--signal", "stop=absent")
	f("no service name", "--signal", "stop=")
	f(`unknown signal "halt"`, "--signal", "halt")
	f("cert_store is not supported", "-c", harness.File(t, "store", `tls { cert_store: WindowsCurrentUser, cert_match: a }`))
	f("trusted platform module", "-c",
		harness.File(t, "tpm", `jetstream { store_dir: "STORE", tpm { keys_file: k, encryption_password: p } }`))
	dir := t.TempDir()
	harness.Start(t, harness.Peregrine, "-js", "-sd", dir)
	f("is locked by process", "-a", "127.0.0.1", "-p", "-1", "-js", "-sd", dir)
}

func TestWindowsRotatesItsLog(t *testing.T) {
	log := filepath.Join(t.TempDir(), "server.log")
	harness.Launch(t, harness.Peregrine, "-a", "127.0.0.1", "-p", "-1", "-l", log, "--log_size_limit", "300")
	harness.Poll(t, "a rotated log", func() bool {
		rotated, _ := filepath.Glob(log + ".*") // the pattern is valid
		return len(rotated) > 0
	})
}

func TestWindowsRunsTheBenchmark(t *testing.T) {
	s := harness.Start(t, harness.Peregrine)
	out, err := wine(t, os.Getenv("PEREGRINE_EXE"), "bench", "--url", s.URL(), "--scenario", "1to1-128,rr1-64", "--pairs", "1", "--duration",
		"200ms", "--no-ceiling")
	if err != nil || strings.Count(out, "msg/s") < 1 {
		t.Errorf("%v\n%s", err, out)
	}
}

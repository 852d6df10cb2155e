package peregrine_test

import (
	"bufio"
	"bytes"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"time"

	"peregrine"
)

// A program starts a server, talks to it without the network, and ends it.
func Example() {
	s, err := peregrine.Start(peregrine.Options{})
	if err != nil {
		fmt.Println(err)
		return
	}
	defer s.Shutdown()
	conn, err := s.InProcessConn() // nats.InProcessServer(s) does that for a client
	if err != nil {
		fmt.Println(err)
		return
	}
	defer conn.Close()
	lines := bufio.NewScanner(conn)
	lines.Scan() // INFO
	fmt.Fprint(conn, "CONNECT {\"verbose\":false}\r\nSUB greetings 1\r\nPUB greetings 5\r\nhello\r\n")
	for range 2 {
		lines.Scan()
		fmt.Println(lines.Text())
	}
	// Output:
	// MSG greetings 1 5
	// hello
}

func start(t *testing.T, o peregrine.Options) *peregrine.Server {
	t.Helper()
	s, err := peregrine.Start(o)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(s.Shutdown)
	return s
}

// talk sends CONNECT and PING and returns what comes back in front of PONG.
func talk(t *testing.T, conn net.Conn, connect string) string {
	t.Helper()
	defer conn.Close()
	_ = conn.SetDeadline(time.Now().Add(time.Minute))
	if _, err := io.WriteString(conn, "CONNECT "+connect+"\r\nPING\r\n"); err != nil {
		t.Fatal(err)
	}
	var said strings.Builder
	for r := bufio.NewReader(conn); ; {
		line, err := r.ReadString('\n')
		if err != nil || line == "PONG\r\n" {
			return said.String()
		}
		said.WriteString(line)
	}
}

func dial(t *testing.T, s *peregrine.Server) net.Conn {
	t.Helper()
	conn, err := net.Dial("tcp", strings.TrimPrefix(s.ClientURL(), "nats://"))
	if err != nil {
		t.Fatal(err)
	}
	return conn
}

const quiet = `{"verbose":false}`

func TestEmbedded(t *testing.T) {
	file := filepath.Join(t.TempDir(), "server.conf")
	if err := os.WriteFile(file, []byte("server_name: file\nhost: 127.0.0.1\nport: -1\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	store := t.TempDir()
	for _, c := range []struct {
		name    string
		options peregrine.Options
		info    string
	}{
		{"nothing set", peregrine.Options{}, `"host":"127.0.0.1"`},
		{"file", peregrine.Options{ConfigFile: file}, `"server_name":"file"`},
		{"text", peregrine.Options{Config: "server_name: text, port: 1", Port: -1}, `"server_name":"text"`},
		{"every address", peregrine.Options{Host: "0.0.0.0"}, `"host":"0.0.0.0"`},
		{"JetStream", peregrine.Options{StoreDir: store}, `"jetstream":true`},
	} {
		t.Run(c.name, func(t *testing.T) {
			s := start(t, c.options)
			if said := talk(t, dial(t, s), quiet); !strings.Contains(said, c.info) {
				t.Errorf("%s has no %s", said, c.info)
			}
		})
	}
	if list, err := os.ReadDir(store); err != nil || len(list) == 0 {
		t.Errorf("nothing is stored in StoreDir: %v", err)
	}
}

// TestInProcess: connections within the process need no TLS, but a login, and are clients
// of their own kind.
func TestInProcess(t *testing.T) {
	s := start(t, peregrine.Options{Config: `port: -1, authorization { users: [
		{ user: in, password: x, allowed_connection_types: [IN_PROCESS] }, { user: out, password: x, allowed_connection_types: [STANDARD] } ] }`, Host: "127.0.0.1"})
	for user, inside := range map[string]bool{"in": true, "out": false} {
		login := fmt.Sprintf(`{"verbose":false,"user":%q,"pass":"x"}`, user)
		conn, err := s.InProcessConn()
		if err != nil {
			t.Fatal(err)
		}
		if said := talk(t, conn, login); strings.Contains(said, "Authorization Violation") == inside {
			t.Errorf("%s within the process: %s", user, said)
		}
		if said := talk(t, dial(t, s), login); strings.Contains(said, "Authorization Violation") != inside {
			t.Errorf("%s over TCP: %s", user, said)
		}
	}
}

func TestRefused(t *testing.T) {
	taken := start(t, peregrine.Options{})
	port := taken.ClientURL()[strings.LastIndex(taken.ClientURL(), ":")+1:]
	for want, o := range map[string]peregrine.Options{
		"ConfigFile and Config are both set": {ConfigFile: "a", Config: "port: 1"},
		"no such file":                       {ConfigFile: filepath.Join(t.TempDir(), "none")},
		"Options.Config:2:":                  {Config: "port: -1\nfoo: 1"},
		"does not have yet":                  {Config: "jetstream { tpm { keys_file: k, encryption_password: p } }"},
		"config has no values or is empty":   {Config: "{"},
		"expected integer, got string":       {Config: "port:"},
		"address already in use":             {Config: "host: 127.0.0.1, port: " + port},
	} {
		s, err := peregrine.Start(o)
		if err == nil {
			s.Shutdown()
		}
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%+v: %v, want %q", o, err, want)
		}
		if err != nil && strings.HasSuffix(err.Error(), "\n") {
			t.Errorf("%q ends with a line end", err)
		}
	}
	taken.Shutdown()
	taken.Shutdown()
	if _, err := taken.InProcessConn(); err == nil {
		t.Error("a server that has ended takes a connection")
	}
}

func TestLog(t *testing.T) {
	var log bytes.Buffer
	s := start(t, peregrine.Options{Log: &log, Config: "port: -1, host: 127.0.0.1, http: 127.0.0.1:-1"})
	s.Shutdown()
	start(t, peregrine.Options{Log: &log, Host: "127.0.0.1", Port: -1, Config: "# nothing yet\n"}).Shutdown()
	for _, want := range []string{"Starting http monitor on 127.0.0.1:", "Server is ready", "Server Exiting..",
		"[WRN] Options.Config: config has no values or is empty"} {
		if !strings.Contains(log.String(), want) {
			t.Errorf("no %q in the log:\n%s", want, &log)
		}
	}
}

// descriptors returns 0 on Windows, which has no /dev/fd. Under Wine, that directory lists the handles of all Windows processes.
func descriptors(t *testing.T) int {
	if runtime.GOOS == "windows" {
		return 0
	}
	list, err := os.ReadDir("/dev/fd")
	if err != nil {
		t.Fatal(err)
	}
	return len(list)
}

// TestShutdownLeavesNothing: neither goroutines nor descriptors are left, also after a
// start that failed, and with clients that are connected.
func TestShutdownLeavesNothing(t *testing.T) {
	if runtime.GOOS == "windows" {
		t.Log("WEAKENED: only goroutines are counted on Windows")
	}
	start(t, peregrine.Options{StoreDir: t.TempDir()}).Shutdown() // what the process needs once
	goroutines, files := runtime.NumGoroutine(), descriptors(t)
	for range 5 {
		s := start(t, peregrine.Options{StoreDir: t.TempDir(), Config: "port: -1, http: 127.0.0.1:-1, websocket { port: -1, no_tls: true }"})
		in, err := s.InProcessConn()
		if err != nil {
			t.Fatal(err)
		}
		out := dial(t, s)
		if _, err := peregrine.Start(peregrine.Options{Config: "port: -1, http: 127.0.0.1:-1, websocket { host: 127.0.0.1, no_tls: true, port: " +
			s.ClientURL()[strings.LastIndex(s.ClientURL(), ":")+1:] + " }"}); err == nil {
			t.Fatal("a port can be listened on twice")
		}
		s.Shutdown()
		if n, err := io.Copy(io.Discard, in); n == 0 || err != nil {
			t.Errorf("a connection in the process ends with %v after %d bytes", err, n)
		}
		_, _ = in.Close(), out.Close()
	}
	deadline := time.Now().Add(time.Minute)
	for (runtime.NumGoroutine() > goroutines || descriptors(t) > files) && time.Now().Before(deadline) {
		runtime.Gosched() // goroutines that have finished their work may still be ending
	}
	if n := runtime.NumGoroutine(); n > goroutines {
		b := make([]byte, 1<<20)
		t.Errorf("%d goroutines more:\n%s", n-goroutines, b[:runtime.Stack(b, true)])
	}
	if n := descriptors(t); n > files {
		t.Errorf("%d descriptors more", n-files)
	}
}

func BenchmarkStartStop(b *testing.B) {
	for b.Loop() {
		s, err := peregrine.Start(peregrine.Options{})
		if err != nil {
			b.Fatal(err)
		}
		s.Shutdown()
	}
}

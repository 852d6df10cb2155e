package harness

import (
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"runtime"
	"slices"
	"strconv"
	"sync"
	"syscall"
	"testing"
	"time"
)

// Patience is the time after which a wait counts as a failure. It is long because
// the machines that run these tests may be busy or paused for a while; a
// successful test never waits that long.
const Patience = 2 * time.Minute

// Server is one server process. Addr is its client address. Monitor is its HTTP
// address, or empty.
type Server struct {
	Seat    Seat
	Addr    string
	Monitor string
	Log     *Log // standard error
	Output  *Log // standard output

	tb     testing.TB
	cmd    *exec.Cmd
	exited chan struct{} // closed after code is set
	code   int

	mu       sync.Mutex
	expected bool // the test has asked the server to end
}

// ConfigFile returns the path after the flag -c, or an empty string without
// that flag.
func (s *Server) ConfigFile() string {
	if i := slices.Index(s.cmd.Args, "-c"); i >= 0 && i+1 < len(s.cmd.Args) {
		return s.cmd.Args[i+1]
	}
	return ""
}

// Start runs the seat's server on a free loopback port with the given flags,
// and returns when the server listens. If a flag is repeated, the last one
// wins, so a test may pass its own -p. The server ends with the test.
func Start(tb testing.TB, seat Seat, flags ...string) *Server {
	tb.Helper()
	s, err := TryStart(tb, seat, flags...)
	if err != nil {
		tb.Fatal(err)
	}
	return s
}

// TryStart is Start for tests that handle a failure themselves.
func TryStart(tb testing.TB, seat Seat, flags ...string) (*Server, error) {
	tb.Helper()
	return tryProgram(tb, seat, Binary(tb, seat), flags)
}

// StartProgram is Start with another program in the seat of Peregrine.
func StartProgram(tb testing.TB, program string, flags ...string) *Server {
	tb.Helper()
	s, err := tryProgram(tb, Peregrine, program, flags)
	if err != nil {
		tb.Fatal(err)
	}
	return s
}

func tryProgram(tb testing.TB, seat Seat, program string, flags []string) (*Server, error) {
	tb.Helper()
	return Run(tb, seat, slices.Concat([]string{program, "-a", "127.0.0.1", "-p", "-1"}, engineFlags(seat, flags), flags)...).awaitReady()
}

// awaitReady waits until the server accepts clients, and reads its addresses from the log.
func (s *Server) awaitReady() (*Server, error) {
	seat := s.Seat
	match, ok := s.Log.Await(`Listening for client connections on (\S+:\d+)$`, Patience)
	if !ok {
		s.Kill()
		return nil, fmt.Errorf("%s does not listen: %s\n%s", seat, s.Log.Tail(20), s.Output.Tail(20))
	}
	s.Addr = match[1]
	if _, ok := s.Log.Await(`Server is ready$`, Patience); !ok {
		s.Kill()
		return nil, fmt.Errorf("%s is never ready: %s", seat, s.Log.Tail(20))
	}
	for _, line := range s.Log.Lines() {
		if m := monitorLine.FindStringSubmatch(line); m != nil {
			s.Monitor = m[1]
		}
	}
	return s, nil
}

// Launch runs the seat's binary with exactly these arguments. It does not wait
// until the server listens.
func Launch(tb testing.TB, seat Seat, args ...string) *Server {
	tb.Helper()
	return Run(tb, seat, append([]string{Binary(tb, seat)}, args...)...)
}

// Run is Launch with another command for the seat's server, for instance a copy
// of the binary or a script that starts it.
func Run(tb testing.TB, seat Seat, command ...string) *Server {
	tb.Helper()
	s := &Server{Seat: seat, Log: newLog(), Output: newLog(), tb: tb, exited: make(chan struct{})}
	s.cmd = exec.Command(command[0], command[1:]...)
	s.cmd.Env = append(os.Environ(), "NO_COLOR=1", "STATE_DIRECTORY="+tb.TempDir()) // no server shares its default store_dir
	endWithParent(s.cmd)
	stderr, err := s.cmd.StderrPipe()
	if err != nil {
		tb.Fatal(err)
	}
	stdout, err := s.cmd.StdoutPipe()
	if err != nil {
		tb.Fatal(err)
	}
	if err := startProcess(s.cmd); err != nil {
		tb.Fatalf("%s: start %s: %v", seat, command[0], err)
	}
	tb.Cleanup(s.cleanup)
	noteUse(tb, seat.String())

	var readers sync.WaitGroup
	readers.Go(func() { s.Log.consume(stderr) })
	readers.Go(func() { s.Output.consume(stdout) })
	go func() {
		readers.Wait() // Wait closes the pipes, so read them to the end first
		_ = s.cmd.Wait()
		s.code = s.cmd.ProcessState.ExitCode()
		close(s.exited)
	}()
	return s
}

// startProcess starts cmd on a thread that lives as long as this process,
// because the parent-death signal depends on the thread that started the
// command and not on the process.
func startProcess(cmd *exec.Cmd) error {
	forkerOnce.Do(func() {
		go func() {
			runtime.LockOSThread()
			for job := range forkJobs {
				job.done <- job.cmd.Start()
			}
		}()
	})
	job := forkJob{cmd: cmd, done: make(chan error, 1)}
	forkJobs <- job
	return <-job.done
}

type forkJob struct {
	cmd  *exec.Cmd
	done chan error
}

var (
	forkerOnce sync.Once
	forkJobs   = make(chan forkJob)
)

// PID is the process id.
func (s *Server) PID() int { return s.cmd.Process.Pid }

// URL returns the address in the form that clients expect.
func (s *Server) URL() string { return "nats://" + s.Addr }

// Port is the client port.
func (s *Server) Port() int {
	_, port, err := net.SplitHostPort(s.Addr)
	if err != nil {
		return 0
	}
	n, err := strconv.Atoi(port)
	if err != nil {
		return 0
	}
	return n
}

// Signal sends sig to the server. After any signal except SIGUSR1 and SIGHUP the
// server may end. If the server has already ended, that is not an error here; the
// test sees it in the exit code.
func (s *Server) Signal(sig os.Signal) {
	if s.Seat == Peregrine && underWine() {
		sig = s.consoleSignal(sig)
	}
	if sig != syscall.SIGUSR1 && sig != syscall.SIGHUP {
		s.expectEnd()
	}
	if err := s.cmd.Process.Signal(sig); err != nil && !errors.Is(err, os.ErrProcessDone) {
		s.tb.Errorf("%s: signal %v: %v", s.Seat, sig, err)
	}
}

// Exit waits for the process to end and returns its exit code, or −1 if a
// signal killed it. It fails the test after Patience.
func (s *Server) Exit() int {
	s.tb.Helper()
	s.expectEnd()
	select {
	case <-s.exited:
		return s.code
	case <-time.After(Patience):
		s.tb.Fatalf("%s did not exit\n%s", s.Seat, s.Log.Tail(20))
		return 0
	}
}

// Exited is closed when the process has ended.
func (s *Server) Exited() <-chan struct{} { return s.exited }

// Stop asks the server to shut down gracefully and returns its exit code.
func (s *Server) Stop() int {
	s.tb.Helper()
	s.Signal(os.Interrupt)
	return s.Exit()
}

// Kill kills the process and waits until it has ended.
func (s *Server) Kill() {
	s.expectEnd()
	_ = s.cmd.Process.Kill() // fails only if the process has already ended
	<-s.exited
}

func (s *Server) expectEnd() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.expected = true
}

func (s *Server) cleanup() {
	s.mu.Lock()
	expected := s.expected
	s.mu.Unlock()
	select {
	case <-s.exited:
		if !expected {
			s.tb.Errorf("%s died by itself, exit code %d\n%s", s.Seat, s.code, s.Log.Tail(60))
		}
	default:
		s.Kill()
	}
	if s.tb.Failed() {
		s.tb.Logf("%s log, newest lines:\n%s", s.Seat, s.Log.Tail(30))
	}
}

// AwaitCount waits until n lines of the log match pattern, and fails the test
// after Patience.
func (s *Server) AwaitCount(pattern string, n int) {
	s.tb.Helper()
	Poll(s.tb, fmt.Sprintf("%s: %d log lines that match %q", s.Seat, n, pattern), func() bool { return s.Log.Count(pattern) >= n })
}

// Await is Log.Await, but fails the test if there is no such line.
func (s *Server) Await(pattern string) []string {
	s.tb.Helper()
	match, ok := s.Log.Await(pattern, Patience)
	if !ok {
		s.tb.Fatalf("%s: no log line matches %q\n%s", s.Seat, pattern, s.Log.Tail(30))
	}
	return match
}

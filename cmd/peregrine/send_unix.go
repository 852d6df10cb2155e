//go:build unix

package main

import (
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"strconv"
	"strings"
	"syscall"
)

// signalWords are the commands of --signal.
var signalWords = map[string]syscall.Signal{
	"stop":   syscall.SIGKILL,
	"quit":   syscall.SIGINT,
	"term":   syscall.SIGTERM,
	"reopen": syscall.SIGUSR1,
	"reload": syscall.SIGHUP,
	"ldm":    syscall.SIGUSR2,
}

// sender sends signals to servers on this machine.
type sender struct {
	find func() ([]int, error) // returns the process ids of the running servers
	kill func(pid int, sig syscall.Signal) error
}

// sendSignal sends the signal that the value of --signal names.
func sendSignal(value string) error {
	if socket := os.Getenv(reloadSocketVariable); socket != "" && value == "reload" {
		return requestReload(socket)
	}
	return sender{find: findServers, kill: syscall.Kill}.send(value)
}

// send sends a signal. value is a command, or "command=target". The target is a
// process id, the path of a file with a process id, or the first digits of
// process ids followed by an asterisk. Without a target there must be exactly one
// server.
func (s sender) send(value string) error {
	parts := strings.Split(value, "=")
	if len(parts) > 2 {
		return fmt.Errorf("invalid signal parameters: %v", parts[2:])
	}
	target := ""
	if len(parts) == 2 {
		// An empty target is an error: it may result from an unset shell variable or
		// an empty file, and must not select the one running server.
		switch target = readTarget(parts[1]); {
		case parts[1] == "":
			return fmt.Errorf("invalid pid: no process id after %q", value)
		case target == "":
			return fmt.Errorf("invalid pid: %s is empty", parts[1])
		}
	}
	pids, err := s.targets(target)
	if err != nil {
		return err
	}
	sig, ok := signalWords[parts[0]]
	if !ok {
		return fmt.Errorf("unknown signal %q", parts[0])
	}
	var failures strings.Builder
	for _, pid := range pids {
		if err := s.kill(pid, sig); err != nil {
			fmt.Fprintf(&failures, "\nsignal %q %d: %s", parts[0], pid, err)
		}
	}
	if failures.Len() > 0 {
		return errors.New(failures.String())
	}
	return nil
}

// readTarget returns the contents of the file text, or text itself if there is
// no such file.
func readTarget(text string) string {
	if content, err := os.ReadFile(text); err == nil {
		return strings.TrimSpace(string(content))
	}
	return text
}

// targets returns the ids of the processes that target selects.
func (s sender) targets(target string) ([]int, error) {
	prefix, isPattern := strings.CutSuffix(target, "*")
	if prefix != "" {
		// Zero and negative ids would select process groups.
		pid, err := strconv.Atoi(prefix)
		if err != nil || pid <= 0 {
			return nil, fmt.Errorf("invalid pid: %s", prefix)
		}
		if !isPattern {
			return []int{pid}, nil
		}
	}
	pids, err := s.find()
	if err != nil {
		return nil, err
	}
	if len(pids) == 0 {
		return nil, fmt.Errorf("no %s processes running", programName)
	}
	if len(pids) > 1 && !isPattern {
		var list strings.Builder
		list.WriteString(fmt.Sprintf("multiple %s processes running:", programName))
		for _, pid := range pids {
			list.WriteString("\n" + strconv.Itoa(pid))
		}
		return nil, errors.New(list.String())
	}
	var matching []int
	for _, pid := range pids {
		if strings.HasPrefix(strconv.Itoa(pid), prefix) {
			matching = append(matching, pid)
		}
	}
	return matching, nil
}

// errNoLookup is nats-server's text for a machine on which running processes
// cannot be listed.
var errNoLookup = errors.New("unable to resolve pid, try providing one")

// requestReload reloads the server that listens on a socket, and returns the result.
func requestReload(socket string) error {
	conn, err := net.Dial("unix", socket)
	if err != nil {
		return err
	}
	defer conn.Close()
	result, err := io.ReadAll(conn)
	switch {
	case err != nil:
		return err
	case len(result) == 0:
		return errStopped
	case string(result) != reloadSucceeded:
		return fmt.Errorf("the reload has failed, and nothing has changed: %s", result)
	}
	return nil
}

//go:build unix

package main

import (
	"net"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"
)

// startDeaf starts a server whose goroutine for signals waits for ever: it reloads from a pipe that has no writer.
func startDeaf(t *testing.T, config string) *child {
	t.Helper()
	path := filepath.Join(t.TempDir(), "x.conf")
	writeText(t, path, config)
	c := startChild(t, "-c", path)
	c.waitLog(`Server is ready`)
	if err := os.Remove(path); err != nil {
		t.Fatal(err)
	}
	if err := syscall.Mkfifo(path, 0o600); err != nil {
		t.Fatal(err)
	}
	c.signal(syscall.SIGHUP)
	c.waitLog(`Trapped "hangup" signal`)
	return c
}

func TestStopEndsAtItsDeadline(t *testing.T) {
	t.Parallel()
	c := startDeaf(t, `peregrine { stop_timeout: "1ms" }`)
	c.signal(syscall.SIGTERM)
	if status, log := c.waitEnd(); status != 1 || !strings.Contains(log, "has not stopped in time") ||
		!strings.Contains(log, "(*process).reload") {
		t.Errorf("status %d\n%s", status, log)
	}
}

func TestSecondSignalEndsTheProcess(t *testing.T) {
	t.Parallel()
	for _, sig := range []syscall.Signal{syscall.SIGINT, syscall.SIGTERM} {
		c := startDeaf(t, `peregrine { stop_timeout: "1h" }`)
		again := time.NewTicker(sameSignal)
		go func() {
			defer again.Stop()
			for c.cmd.Process.Signal(sig) == nil {
				<-again.C
			}
		}()
		if status, log := c.waitEnd(); status != 1 || !strings.Contains(log, "Trapped a second") {
			t.Errorf("status %d\n%s", status, log)
		}
	}
}

func TestSystemdIsToldHowLongAStopMayTake(t *testing.T) {
	dir, err := os.MkdirTemp("", "") // t.TempDir can be too long for a socket
	if err != nil {
		t.Fatal(err)
	}
	defer os.RemoveAll(dir)
	socket := filepath.Join(dir, "notify")
	systemd, err := net.ListenPacket("unixgram", socket)
	if err != nil {
		t.Fatal(err)
	}
	defer systemd.Close()
	t.Setenv("NOTIFY_SOCKET", socket)
	c := startDeaf(t, `lame_duck_duration: "100s", peregrine { lame_duck_wait: "600s", stop_timeout: "300s" }`)
	c.signal(syscall.SIGUSR2)
	_ = systemd.SetReadDeadline(time.Now().Add(patience))
	for state := make([]byte, 256); ; {
		n, _, err := systemd.ReadFrom(state)
		if err != nil {
			t.Fatal(err)
		}
		if string(state[:n]) == "EXTEND_TIMEOUT_USEC=1005000000" {
			return
		}
	}
}

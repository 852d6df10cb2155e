package harness

import (
	"os"
	"strings"
	"syscall"
)

// underWine reports whether Peregrine is the program for Windows. tools/emulate sets the variable.
func underWine() bool { return os.Getenv("PLATFORM") == "windows" }

// UnderQEMU reports whether Peregrine is a program for ARM, whose processor tools/emulate emulates.
func UnderQEMU() bool { return strings.HasPrefix(os.Getenv("PLATFORM"), "arm") }

// consoleSignal returns the signal that has the effect of sig under Wine, which turns only SIGINT into an event of the
// console. Other requests reach only a service, so they skip the test.
func (s *Server) consoleSignal(sig os.Signal) os.Signal {
	switch sig {
	case syscall.SIGTERM:
		return os.Interrupt
	case syscall.SIGHUP, syscall.SIGUSR1, syscall.SIGUSR2:
		s.tb.Skipf("Windows has no signal %q; TestWindowsService sends the control of the same meaning", sig)
	}
	return sig
}

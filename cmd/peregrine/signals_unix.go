//go:build unix

package main

import (
	"io"
	"os"
	"os/signal"
	"syscall"
)

// signalMeanings are the signals that this program answers. SIGQUIT is left to
// the Go runtime, which prints the stacks of all goroutines.
var signalMeanings = map[os.Signal]action{
	syscall.SIGINT:  actionQuit,
	syscall.SIGTERM: actionTerm,
	syscall.SIGUSR1: actionReopen,
	syscall.SIGUSR2: actionLameDuck,
	syscall.SIGHUP:  actionReload,
}

// trapReload delivers the signal for a reload to c.
func trapReload(c chan<- os.Signal) { signal.Notify(c, syscall.SIGHUP) }

// trapSignals delivers all signals that this program answers to c.
func trapSignals(c chan<- os.Signal) {
	for sig := range signalMeanings {
		signal.Notify(c, sig)
	}
}

// releaseSignals undoes trapReload and trapSignals.
func releaseSignals(c chan<- os.Signal) { signal.Stop(c) }

// launch is serve. Only Windows starts a service in another way than a program.
func launch(s *settings, stderr io.Writer) int { return serve(s, stderr) }

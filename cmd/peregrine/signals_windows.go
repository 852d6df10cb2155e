package main

import (
	"os"
	"os/signal"
	"sync"

	"golang.org/x/sys/windows/svc"

	"peregrine/internal/base/machine"
)

// A control is a request of the service manager. The program answers it like a signal.
type control svc.Cmd

// The codes above 127 are nats-server's, so either program can control the other one.
const (
	controlStop     = control(svc.Stop)
	controlShutdown = control(svc.Shutdown)
	controlReload   = control(svc.ParamChange)
	controlReopen   = control(128)
	controlLameDuck = control(129)
)

var controlNames = map[control]string{
	controlStop: "stop", controlShutdown: "shutdown", controlReload: "reload", controlReopen: "reopen", controlLameDuck: "ldm",
}

func (control) Signal()          {}
func (c control) String() string { return controlNames[c] }

// signalMeanings are the signals that this program answers. Go reports Ctrl-C and Ctrl-Break as an interrupt, and a
// closed console, a logoff and a shutdown as Terminate.
var signalMeanings = map[os.Signal]action{
	os.Interrupt:      actionQuit,
	machine.Terminate: actionQuit,
	controlStop:       actionQuit,
	controlShutdown:   actionQuit,
	controlReload:     actionReload,
	controlReopen:     actionReopen,
	controlLameDuck:   actionLameDuck,
}

// trapping has the channels that get controls, as keys.
var trapping sync.Map

// trapReload does nothing, because a service accepts controls only when it is ready.
func trapReload(chan<- os.Signal) {}

// trapSignals delivers all signals that this program answers to c. A service ignores those of consoles, because it
// must outlive the logoff of a user.
func trapSignals(c chan<- os.Signal) {
	trapping.Store(c, nil)
	if !isService.Load() {
		signal.Notify(c, os.Interrupt, machine.Terminate)
	}
}

// releaseSignals undoes trapSignals.
func releaseSignals(c chan<- os.Signal) {
	trapping.Delete(c)
	signal.Stop(c)
}

// deliver passes a control on like package signal, which skips a full channel.
func (c control) deliver() {
	for to := range trapping.Range {
		select {
		case to.(chan<- os.Signal) <- c:
		default:
		}
	}
}

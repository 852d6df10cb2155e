package main

import (
	"errors"
	"io"
	"os"
	"strings"
	"sync/atomic"
	"time"
	"unsafe"

	"golang.org/x/sys/windows"
	"golang.org/x/sys/windows/svc"

	"peregrine/internal/base/machine/systemlog"
)

// isService is set when the service manager has called the program.
var isService atomic.Bool

// launch runs serve, as a service if the service manager has started this process. nats-server's variable for containers
// says that it has not.
func launch(s *settings, stderr io.Writer) int {
	if os.Getenv("NATS_DOCKERIZED") == "1" || !strings.EqualFold(parentName(), "services.exe") {
		return serve(s, stderr)
	}
	run := &service{settings: s, started: make(chan struct{})}
	switch err := svc.Run(programName, run); { // Windows ignores the name for a process with one service
	case errors.Is(err, windows.ERROR_FAILED_SERVICE_CONTROLLER_CONNECT):
		return serve(s, stderr)
	case err != nil:
		return refuse(io.MultiWriter(eventWriter{}, stderr), err)
	}
	return run.status
}

// parentName returns the file name of the parent process, or "". svc.IsWindowsService would also ask for the session of
// that process, which is not 0 under Wine.
func parentName() string {
	processes, err := windows.CreateToolhelp32Snapshot(windows.TH32CS_SNAPPROCESS, 0)
	if err != nil {
		return ""
	}
	defer windows.CloseHandle(processes)
	parent := uint32(os.Getppid())
	entry := windows.ProcessEntry32{Size: uint32(unsafe.Sizeof(windows.ProcessEntry32{}))}
	for err := windows.Process32First(processes, &entry); err == nil; err = windows.Process32Next(processes, &entry) {
		if entry.ProcessID == parent {
			return windows.UTF16ToString(entry.ExeFile[:])
		}
	}
	return ""
}

// service connects a server with the service manager.
type service struct {
	settings *settings
	started  chan struct{}
	status   int // result of serve
}

func (s *service) ready() { close(s.started) }

// While a service starts or stops, it reports progress in each progressPeriod. Otherwise the manager would give up a
// server that recovers large streams.
const progressPeriod = time.Second

// Execute implements svc.Handler.
func (s *service) Execute(_ []string, requests <-chan svc.ChangeRequest, report chan<- svc.Status) (ownCode bool, code uint32) {
	isService.Store(true)
	s.settings.service = s
	ended := make(chan int)
	go func() { ended <- serve(s.settings, eventWriter{}) }()
	pending := func(state svc.State) svc.Status {
		return svc.Status{State: state, WaitHint: uint32((10 * progressPeriod).Milliseconds())}
	}
	status, started, progress := pending(svc.StartPending), s.started, time.After(progressPeriod)
	for {
		report <- status
		select {
		case s.status = <-ended:
			return s.status != 0, uint32(s.status)
		case <-started:
			status = svc.Status{State: svc.Running, Accepts: svc.AcceptStop | svc.AcceptShutdown | svc.AcceptParamChange}
			started, progress = nil, nil
		case <-progress:
			status.CheckPoint++
			progress = time.After(progressPeriod)
		case r := <-requests:
			a, known := signalMeanings[control(r.Cmd)]
			if known {
				control(r.Cmd).deliver()
			}
			if a == actionQuit {
				status, progress = pending(svc.StopPending), time.After(progressPeriod)
			}
		}
	}
}

// eventWriter is the standard error of a service. It gets the reasons for which a server has no log yet.
type eventWriter struct{}

func (eventWriter) Write(text []byte) (int, error) {
	log, err := systemlog.Open("", "")
	if err != nil {
		return 0, err
	}
	defer log.Close()
	return len(text), log.Send(systemlog.Error, strings.TrimSpace(string(text)))
}

package main

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	"golang.org/x/sys/windows"
	"golang.org/x/sys/windows/svc"
	"golang.org/x/sys/windows/svc/mgr"
)

// signalWords are the commands of --signal, each with the right that it needs.
var signalWords = map[string]struct {
	control control
	right   uint32
}{
	"stop":   {controlStop, windows.SERVICE_STOP},
	"quit":   {controlStop, windows.SERVICE_STOP},
	"term":   {controlStop, windows.SERVICE_STOP},
	"reload": {controlReload, windows.SERVICE_PAUSE_CONTINUE},
	"reopen": {controlReopen, windows.SERVICE_USER_DEFINED_CONTROL},
	"ldm":    {controlLameDuck, windows.SERVICE_USER_DEFINED_CONTROL},
}

// stopPatience is the time for which --signal stop waits. It is longer than a server's default limit for its stop.
const stopPatience = time.Minute

// sendSignal sends a control to a service. value is a command, or "command=service".
func sendSignal(value string) error {
	parts := strings.Split(value, "=")
	if len(parts) > 2 {
		return fmt.Errorf("invalid signal parameters: %v", parts[2:])
	}
	command, name, named := strings.Cut(value, "=")
	if named && name == "" { // perhaps a variable that is not set
		return fmt.Errorf("no service name after %q", value)
	}
	word, ok := signalWords[command]
	if !ok {
		return fmt.Errorf("unknown signal %q", command)
	}
	s, err := openService(cmp.Or(name, programName), word.right)
	if err != nil {
		return fmt.Errorf("could not access service: %w", err)
	}
	defer s.Close()
	status, err := s.Control(svc.Cmd(word.control))
	if err != nil {
		return fmt.Errorf("could not send control=%d: %w", word.control, err)
	}
	for end := time.Now().Add(stopPatience); word.control == controlStop && status.State != svc.Stopped; {
		if time.Now().After(end) {
			return fmt.Errorf("timeout waiting for service to go to state=%d", svc.Stopped)
		}
		time.Sleep(50 * time.Millisecond)
		if status, err = s.Query(); err != nil {
			return fmt.Errorf("could not retrieve service status: %w", err)
		}
	}
	return nil
}

// openService asks only for the rights that it needs. mgr.Connect would need an administrator.
func openService(name string, right uint32) (*mgr.Service, error) {
	wide, err := windows.UTF16PtrFromString(name)
	if err != nil {
		return nil, err
	}
	manager, err := windows.OpenSCManager(nil, nil, windows.SC_MANAGER_CONNECT)
	if err != nil {
		return nil, err
	}
	defer windows.CloseServiceHandle(manager)
	handle, err := windows.OpenService(manager, wide, right|windows.SERVICE_QUERY_STATUS)
	return &mgr.Service{Name: name, Handle: handle}, err
}

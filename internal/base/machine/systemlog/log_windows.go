package systemlog

import (
	"fmt"
	"os"
	"strings"

	"golang.org/x/sys/windows/svc/eventlog"
)

// source is the name under which the Event Viewer shows the lines.
const source = "NATS-Server"

// textMax is below the 31,839 characters that ReportEvent accepts.
const textMax = 31_000

// A Log is a connection to an event log.
type Log struct{ events *eventlog.Log }

// Open connects to the event log of the machine named remote, or without one to that of this machine.
func Open(remote, _ string) (*Log, error) {
	// Only an administrator can register the source, and only once. Events of an unknown source are logged too.
	_ = eventlog.InstallAsEventCreate(source, eventlog.Info|eventlog.Warning|eventlog.Error)
	events, err := eventlog.OpenRemote(remote, source)
	if err != nil {
		return nil, fmt.Errorf("could not open event log: %w", err)
	}
	return &Log{events}, nil
}

// CheckRemote accepts every remote, because only the network knows the names of machines.
func CheckRemote(string) error { return nil }

var kinds = [...]struct {
	label  string
	id     uint32
	report func(*eventlog.Log, uint32, string) error
}{
	Notice:  {"NOTICE", 1, (*eventlog.Log).Info},
	Warning: {"WARN", 1, (*eventlog.Log).Info},
	Error:   {"ERROR", 2, (*eventlog.Log).Error},
	Fatal:   {"FATAL", 5, (*eventlog.Log).Error},
	Debug:   {"DEBUG", 3, (*eventlog.Log).Info},
	Trace:   {"TRACE", 4, (*eventlog.Log).Info},
}

// Send sends one line. It cuts a line that is too long for an event.
func (l *Log) Send(level Level, text string) error {
	kind := kinds[level]
	text = strings.ReplaceAll(text[:min(len(text), textMax)], "\x00", `\x00`)
	return kind.report(l.events, kind.id, fmt.Sprintf("pid[%d][%s]: %s", os.Getpid(), kind.label, text))
}

// Close ends the connection.
func (l *Log) Close() error { return l.events.Close() }

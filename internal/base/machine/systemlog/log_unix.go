//go:build unix

package systemlog

import (
	"fmt"
	"log/syslog"
	"net/url"
)

// A Log is a connection to syslog.
type Log struct{ writer *syslog.Writer }

// Open connects to the syslog at the URL remote, or without one to that of this machine. The facilities are
// nats-server's: daemon on this machine, and kernel on another one, because nats-server sets none there.
func Open(remote, tag string) (*Log, error) {
	network, address, err := splitRemote(remote)
	if err != nil {
		return nil, err
	}
	facility := syslog.LOG_DAEMON
	if remote != "" {
		facility = syslog.LOG_KERN
	}
	w, err := syslog.Dial(network, address, facility|syslog.LOG_NOTICE, tag)
	if err != nil {
		return nil, fmt.Errorf("error connecting to syslog: %q", err.Error())
	}
	return &Log{w}, nil
}

// CheckRemote returns the error of Open about the form of remote.
func CheckRemote(remote string) error {
	_, _, err := splitRemote(remote)
	return err
}

func splitRemote(remote string) (network, address string, err error) {
	if remote == "" {
		return "", "", nil
	}
	u, err := url.Parse(remote)
	if err != nil {
		return "", "", err
	}
	switch u.Scheme {
	case "udp", "tcp":
		return u.Scheme, u.Host, nil
	case "unix":
		return u.Scheme, u.Path, nil
	}
	return "", "", fmt.Errorf("error invalid network type: %q", u.Scheme)
}

// severities have the function that sends a line of each level.
var severities = [...]func(*syslog.Writer, string) error{
	Notice:  (*syslog.Writer).Notice,
	Warning: (*syslog.Writer).Warning,
	Error:   (*syslog.Writer).Err,
	Fatal:   (*syslog.Writer).Crit,
	Debug:   (*syslog.Writer).Debug,
	Trace:   (*syslog.Writer).Notice,
}

// Send sends one line.
func (l *Log) Send(level Level, text string) error { return severities[level](l.writer, text) }

// Close ends the connection.
func (l *Log) Close() error { return l.writer.Close() }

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
	var network, address string
	facility := syslog.LOG_DAEMON
	if remote != "" {
		u, err := url.Parse(remote)
		if err != nil {
			return nil, err
		}
		switch network, facility = u.Scheme, syslog.LOG_KERN; network {
		case "udp", "tcp":
			address = u.Host
		case "unix":
			address = u.Path
		default:
			return nil, fmt.Errorf("error invalid network type: %q", network)
		}
	}
	w, err := syslog.Dial(network, address, facility|syslog.LOG_NOTICE, tag)
	if err != nil {
		return nil, fmt.Errorf("error connecting to syslog: %q", err.Error())
	}
	return &Log{w}, nil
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

// Package systemlog sends lines to the log of the system: syslog, or the event log of Windows.
//
// # Sources
//
// Facilities, severities, the name of the event source and the ids of events are those of nats-server.
package systemlog

// A Level is the kind of a line.
type Level uint8

// These are the levels.
const (
	Notice Level = iota
	Warning
	Error
	Fatal
	Debug
	Trace
)

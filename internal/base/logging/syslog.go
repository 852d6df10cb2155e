package logging

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"

	"peregrine/internal/base/machine/systemlog"
)

// openSyslog connects to the log of the system that o selects.
func openSyslog(o Options) (destination, error) {
	tag := o.SyslogTag
	if tag == "" {
		tag = filepath.Base(os.Args[0])
	}
	w, err := systemlog.Open(o.RemoteSyslog, tag)
	if err != nil {
		return destination{}, err
	}
	y := newLayout(o, false)
	y.syslog = true
	return destination{sink: syslogSink{w}, layout: y, owned: true}, nil
}

var systemLevels = [...]systemlog.Level{
	levelNotice: systemlog.Notice,
	levelWarn:   systemlog.Warning,
	levelError:  systemlog.Error,
	levelFatal:  systemlog.Fatal,
	levelDebug:  systemlog.Debug,
	levelTrace:  systemlog.Trace,
}

// syslogSink sends each line by itself. The first byte of a line is its level.
type syslogSink struct{ writer *systemlog.Log }

// Write implements io.Writer for whole lines.
func (s syslogSink) Write(lines []byte) (int, error) {
	var failures []error
	for line := range bytes.Lines(lines) {
		text := bytes.TrimSuffix(line[1:], []byte("\n"))
		if err := s.writer.Send(systemLevels[line[0]], string(text)); err != nil && len(failures) == 0 {
			failures = append(failures, err)
		}
	}
	return len(lines), errors.Join(failures...)
}

// Close implements io.Closer.
func (s syslogSink) Close() error { return s.writer.Close() }

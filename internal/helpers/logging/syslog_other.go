//go:build windows || plan9

package logging

import "errors"

// openSyslog returns an error: this platform has no syslog.
func openSyslog(Options) (destination, error) {
	return destination{}, errors.New("error connecting to syslog: this system has none")
}

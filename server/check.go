package server

import (
	"peregrine/certs"
	"peregrine/internal/auth/resolver"
)

// Check returns the reason why a server with these options would not start, or
// nil. It opens no file, listens nowhere and asks no other machine, so it cannot
// find problems of those.
func Check(o Options) error {
	if err := o.complete(); err != nil {
		return err
	}
	if o.TLS.asksInVain() {
		return certs.ErrMTLSRequired
	}
	if _, err := plan(&o); err != nil {
		return err
	}
	return resolver.Check(o.Operator, o.Directory.System())
}

// CheckLoops returns the reason why the event loops of a server with these options could
// not run here, or nil.
func CheckLoops(o Options) error { return o.completeLoops() }

// payloadWarning is the payload size in bytes above which a large message delays
// the other messages of its connection noticeably.
const payloadWarning = 8 << 20

// Warnings returns log lines about options that are valid but probably harmful.
func (o *Options) Warnings() (lines []string) {
	if o.MaxPayload > payloadWarning {
		lines = append(lines, "Maximum payloads over 8.00 MB are generally discouraged and could lead to poor performance")
	}
	return append(lines, resolver.Warnings(o.Operator)...)
}

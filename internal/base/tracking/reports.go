package tracking

import (
	"bytes"
	"time"
)

// A Report is the first word of a payload with which a reader's server answers a consumer's message on its ack subject. Earlier releases
// and nats-server ignore a report that they do not know, like any unknown kind of acknowledgement.
type Report string

const (
	// Undelivered means that the message has found no subscriber.
	Undelivered Report = "-UNDELIVERED"
	// Denied means that permissions have withheld the message from its subscriber.
	Denied Report = "-DENIED"
	// Passed is followed by the stream sequences of messages that have reached a subscriber, or a server that does not report.
	Passed Report = "-PASSED"
	// Slow is followed by a subject whose reader has a backlog. The consumer sends nothing there for SlowFor, or until Ready.
	Slow Report = "-SLOW"
	// Ready is followed by the subject of an earlier Slow.
	Ready Report = "-READY"
)

// SlowFor is the time after which Slow expires, in case its sender has failed.
const SlowFor = 3 * time.Second

// ParseReport returns the report in a payload and the text behind it, or "" if the payload is no report.
func ParseReport(payload []byte) (r Report, rest []byte) {
	if len(payload) == 0 || payload[0] != '-' {
		return "", nil
	}
	word, rest, _ := bytes.Cut(payload, []byte{' '})
	for _, r := range [...]Report{Undelivered, Denied, Passed, Slow, Ready} {
		if string(word) == string(r) {
			return r, rest
		}
	}
	return "", nil
}

// IsReport reports whether a payload is a report.
func IsReport(payload []byte) bool {
	r, _ := ParseReport(payload)
	return r != ""
}

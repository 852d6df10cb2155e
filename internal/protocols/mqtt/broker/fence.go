package broker

import (
	"cmp"
	"slices"
	"strconv"

	"peregrine/codec"
	"peregrine/internal/protocols/mqtt/message"
)

// A frozen server or a cut link may hold a message for minutes, while its client publishes newer values elsewhere. A message
// with RETAIN has three copies, and none of them may follow a newer value (I13):
//
//	the retained message  Its write expects that the stream has no fence of the lease.
//	the entries           Their writes expect the same of their stream.
//	the live message      It carries the fencing token, which the server of a subscriber checks (message.FencingTokens).
//
// A write expects the absence of a message, and no sequence, because the streams of other domains store it, too.

// These precede the id of a lease in the subjects of its fences. No client can publish to a topic below $MQTT.
const (
	retainedFence = retainedPrefix + "$MQTT.fence."
	entryFence    = "fence."
)

// NeedsFencing reports whether a message of c gets a fencing token. Beside retained messages, those on the topic of the will
// describe a state. subject is the one before mappings. The goroutine of the connection may call NeedsFencing.
func (c *Conn) NeedsFencing(subject []byte, retain bool) bool {
	return retain || (c.Will != nil && c.Will.Subject == string(subject))
}

// fenceOlder fences the leases of a client id that have a lower token than l. This broker's own writes are in order without a fence.
func (ls *leases) fenceOlder(l *lease) {
	open := 0
	failure := error(nil)
	for _, former := range slices.Clone(ls.byKey[l.key]) {
		switch {
		case former.token >= l.token:
		case former.status == foreign:
			open++
			ls.writeFences(former, func(err error) {
				open--
				failure = cmp.Or(failure, err)
				if open == 0 {
					ls.proceed(l, held, failure)
				}
			})
		case former.conn != nil && !former.conn.accepted && !former.conn.closed: // it will publish after l
			former.status = revoked
		}
	}
	l.phase = held
	if open > 0 {
		l.phase = fencing
	}
}

// writeFences makes both streams refuse the writes of l, and then ends l. It calls done in a later step.
func (ls *leases) writeFences(l *lease, done func(error)) {
	open := 1
	failure := error(nil)
	stored := func(_ uint64, err error) {
		open--
		failure = cmp.Or(failure, err)
		if open > 0 {
			return
		}
		if failure == nil {
			ls.end(l, leaseLife)
		}
		done(failure)
	}
	// For earlier versions and for nats-server, a fence looks like a message that clears its topic.
	subject := []byte(retainedFence + l.id)
	marker := message.Retained{Subject: subject[len(retainedPrefix):], Origin: ls.settings.Origin}
	header := codec.AppendHeaderEnd(codec.AppendHeaderLine(reopened(marker.AppendHeader(nil)), "Nats-TTL", leaseLife.String()))
	ls.requests.write([]byte(ls.streams.messages.stored+entryFence+l.id), header, nil, stored)
	if ls.streams.retainedTTL { // otherwise the fence would stay forever
		open++
		ls.requests.ask(subject, header, nil, request{shared: true, stored: stored})
	}
}

// reopened returns a header block without its end, so that lines can follow.
func reopened(header []byte) []byte { return header[:len(header)-len("\r\n")] }

// appendCondition appends the header lines with which a stream refuses a write after the fence of l. prefix is that of the fence.
func (l *lease) appendCondition(lines []byte, prefix string) []byte {
	lines = codec.AppendHeaderLine(lines, "Nats-Expected-Last-Subject-Sequence", "0")
	return codec.AppendHeaderLine(lines, "Nats-Expected-Last-Subject-Sequence-Subject", prefix+l.id)
}

// tokenOf returns the token of l in the form of message.WithFencingToken, or "" if it has none. l may be nil.
func (ls *leases) tokenOf(l *lease) string {
	if l == nil || l.token == 0 {
		return ""
	}
	return keyOf(ls.streams.sessions.id + l.key)[:10] + " " + strconv.FormatUint(l.token, 10)
}

// Late reports whether a live message follows a newer value of its client. The host asks when a message of any QoS
// arrives for a filter or a target, and drops a late one. Any goroutine may call Late; now has the clock of Time.Nanos.
func (b *Broker) Late(subject, header []byte, now int64) bool {
	return b.retention.tokens.Late(subject, header, now)
}

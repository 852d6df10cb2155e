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
//	the retained message  Its write expects that the stream has no fence of the tenure.
//	the entries           Their writes expect the same of their stream.
//	the live message      It carries the rank of the tenure, and the server of a subscriber compares ranks (message.Ranks).
//
// A write expects the absence of a message, and no sequence, because the streams of other domains store it, too.

// These precede the id of a tenure in the subjects of its fences. No client can publish to a topic below $MQTT.
const (
	retainedFence = retainedPrefix + "$MQTT.fence."
	entryFence    = "fence."
)

// Ranks reports whether a message of l gets a rank, and is fenced. Beside retained messages, those on the topic of the will
// describe a state. subject is the one before mappings. The goroutine of the connection may call Ranks.
func (l *Link) Ranks(subject []byte, retain bool) bool {
	return retain || l.Will != nil && l.Will.Subject == string(subject)
}

// fenceOlder fences the tenures of a client id that have a lower rank than t. This broker's own writes are in order without a fence.
func (ls *tenures) fenceOlder(t *tenure) {
	open, failure := 0, error(nil)
	for _, former := range slices.Clone(ls.byKey[t.key]) {
		switch {
		case former.rank >= t.rank:
		case former.foreign:
			open++
			ls.writeFences(former, func(err error) {
				open, failure = open-1, cmp.Or(failure, err)
				if open == 0 {
					ls.proceed(t, held, failure)
				}
			})
		case former.link != nil && !former.link.accepted && !former.link.closed: // it will publish after t
			former.fenced = true
		}
	}
	t.phase = held
	if open > 0 {
		t.phase = ousting
	}
}

// writeFences makes both streams refuse the writes of t, and then ends t. It calls done in a later step.
func (ls *tenures) writeFences(t *tenure, done func(error)) {
	open, failure := 1, error(nil)
	stored := func(_ uint64, err error) {
		open, failure = open-1, cmp.Or(failure, err)
		if open > 0 {
			return
		}
		if failure == nil {
			ls.end(t, tenureLife)
		}
		done(failure)
	}
	// For earlier versions and for nats-server, a fence looks like a message that clears its topic.
	subject := []byte(retainedFence + t.id)
	marker := message.Retained{Message: message.Message{Subject: subject[len(retainedPrefix):]}, Origin: ls.settings.Origin}
	header := codec.AppendHeaderEnd(codec.AppendHeaderLine(reopened(marker.AppendHeader(nil)), "Nats-TTL", tenureLife.String()))
	ls.requests.write([]byte(ls.streams.messages.stored+entryFence+t.id), header, nil, stored)
	if ls.streams.retainedTTL { // otherwise the fence would stay forever
		open++
		ls.requests.ask(subject, header, nil, request{shared: true, stored: stored})
	}
}

// reopened returns a header block without its end, so that lines can follow.
func reopened(header []byte) []byte { return header[:len(header)-len("\r\n")] }

// guarded reports whether the writes of t have to respect its fences. t may be nil.
func (t *tenure) guarded() bool { return t != nil && t.stored }

// lost reports whether a later tenure has begun. t may be nil.
func (t *tenure) lost() bool { return t != nil && t.fenced }

// doubt notes that an attempt to write for l may arrive after the answer to another attempt.
func (l *Link) doubt() {
	if l.tenure != nil {
		l.tenure.doubted = true
	}
}

// appendGuard appends the header lines with which a stream refuses a write after the fence of t. prefix is that of the fence.
func (t *tenure) appendGuard(lines []byte, prefix string) []byte {
	lines = codec.AppendHeaderLine(lines, "Nats-Expected-Last-Subject-Sequence", "0")
	return codec.AppendHeaderLine(lines, "Nats-Expected-Last-Subject-Sequence-Subject", prefix+t.id)
}

// tokenOf returns the rank of t in the form of message.WithRank, or "" if it has none. t may be nil.
func (ls *tenures) tokenOf(t *tenure) string {
	if t == nil || t.rank == 0 {
		return ""
	}
	return keyOf(ls.streams.sessions.id + t.key)[:10] + " " + strconv.FormatUint(t.rank, 10)
}

// Late reports whether a live message follows a newer value of its client. The host asks when a message of any QoS
// arrives for a filter or a target, and drops a late one. Any goroutine may call Late; now has the clock of Time.Nanos.
func (b *Broker) Late(subject, header []byte, now int64) bool {
	return b.retention.ranks.Late(subject, header, now)
}

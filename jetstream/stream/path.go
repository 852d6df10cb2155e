package stream

import (
	"bytes"
	"slices"
	"strconv"

	"github.com/cespare/xxhash/v2"

	"peregrine/codec"
	"peregrine/jetstream/api"
	"peregrine/jetstream/internal/state/serverheaders"
	"peregrine/jetstream/store"
)

// Push consumers and sources can lead a message back to a stream, through any accounts and servers. No server sees all of that
// configuration, so the message carries its path in a header:
//
//	Peregrine-Path: <stored> <first stream> <its sequence> <its time> <mark> <mark> …
//
// Each later stream adds a mark for itself and the subject, and drops a message that has this mark already. <stored> is the time at which
// the last of them has stored the message. The header of a message with another time has been copied by a client, and does not count.
//
// Only a stream with push consumers can pass a message on in this way, so other streams store no path.

const (
	pathMarksAt  = 4  // index of the first mark among the fields
	pathMarksMax = 16 // ends a cycle in which the subject changes with each round
)

// Origin names a message in the stream that has sent it.
type Origin struct {
	Stream string
	Seq    uint64
	Time   int64
}

var errOwnOutput = api.ErrStreamStoreFailed.With("the message has been in this stream before: its consumers or sources form a cycle")

// delivered reports whether m may be the delivery of a consumer. Clients cannot use such a reply subject.
func (m *Message) delivered() bool {
	return len(m.Reply) > 0 && !m.FromClient && bytes.HasPrefix(m.Reply, []byte(api.AckPrefix))
}

// followDelivery returns a consumer's message as the stream takes it. ok is false if the message is the stream's own output.
func (d *Decider) followDelivery(m Message, now int64) (_ Message, ok bool) {
	ack, isAck := api.ParseAck(m.Reply)
	if !isAck {
		return m, true
	}
	from := Origin{Stream: string(ack.Stream), Seq: ack.StreamSeq, Time: ack.Time}
	if _, own := d.subjectOf(from); own || d.feedsItself(&ack) {
		return m, false
	}
	ok = d.followPath(&m, from, true, now)
	return m, ok
}

// feedsItself reports whether a delivery names a consumer of the stream that delivers to one of the stream's subjects. Earlier releases
// have accepted such updates. The stream may have removed the message already.
func (d *Decider) feedsItself(ack *api.Ack) bool {
	if string(ack.Stream) != d.config.Name || d.options.Consumer == nil {
		return false
	}
	c := d.options.Consumer(ack.Consumer)
	return c != nil && c.CheckDeliverSubject(d.config) != nil
}

// FollowCopy prepares the copy of a source for Publish. It returns false if the copy is the stream's own output. indirect means that the
// origin has copied the message too. A direct copy gets no path, because most are stored only once more.
func (d *Decider) FollowCopy(m *Message, from Origin, indirect bool, now int64) bool {
	return checkCycle(m, d.config.Name) == nil && d.followPath(m, from, indirect, now)
}

// followPath checks the path of m, and adds the stream to it. It gives a message without a path one if begin is set.
func (d *Decider) followPath(m *Message, from Origin, begin bool, now int64) (ok bool) {
	path := pathOf(m.Header, from.Time)
	extends := d.options.Pushes != nil && d.options.Pushes()
	if path == nil && !(begin && extends) {
		return true
	}
	subject := d.transformed(m.Subject)
	mark := strconv.AppendUint(nil, xxhash.Sum64String(d.options.Identity)^xxhash.Sum64(subject), 36)
	if path != nil && d.isOnPath(path, subject, mark) {
		return false
	}
	if !extends {
		return true
	}
	if path == nil {
		path = [][]byte{nil, []byte(from.Stream), strconv.AppendUint(nil, from.Seq, 10), strconv.AppendInt(nil, from.Time, 10)}
	}
	path[0] = strconv.AppendInt(nil, d.timestamp(now), 10)
	m.Header = codec.AppendHeaderLast(nil, m.Header, serverheaders.Path, bytes.Join(append(path, mark), []byte{' '}))
	m.hasPath = true
	return true
}

// pathOf returns the fields of the path in a header, or nil unless it belongs to a message that was stored at that time.
func pathOf(header []byte, stored int64) [][]byte {
	value := codec.HeaderGet(header, serverheaders.Path)
	if value == nil {
		return nil
	}
	path := bytes.Fields(value)
	if len(path) < pathMarksAt || string(path[0]) != strconv.FormatInt(stored, 10) {
		return nil
	}
	return path
}

// isOnPath reports whether the stream has stored the message with a path before, under the same subject.
func (d *Decider) isOnPath(path [][]byte, subject, mark []byte) bool {
	marks := path[pathMarksAt:]
	if len(marks) >= pathMarksMax || slices.ContainsFunc(marks, func(other []byte) bool { return bytes.Equal(other, mark) }) {
		return true
	}
	first := Origin{Stream: string(path[1])}
	first.Seq, _ = strconv.ParseUint(string(path[2]), 10, 64)
	first.Time, _ = strconv.ParseInt(string(path[3]), 10, 64)
	stored, own := d.subjectOf(first)
	return own && bytes.Equal(stored, subject)
}

// subjectOf returns the subject of a message, if it is one of this stream. Another account or domain may have a stream of the same name.
func (d *Decider) subjectOf(o Origin) (subject []byte, own bool) {
	var m store.Message
	if o.Stream != d.config.Name || d.messages.Load(store.Seq(o.Seq), &m) != nil {
		return nil, false
	}
	return m.Subject, m.Time == o.Time
}

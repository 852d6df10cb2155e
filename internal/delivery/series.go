package delivery

import (
	"peregrine/codec"
	"peregrine/loop"
	"peregrine/sublist"
)

// A series is a run of consecutive publishes without a reply, to any subjects whose receivers are in the match cache. They
// are examined together, so that the CPU prefetches the memory for several subjects at once. Adjacent messages with the
// same receivers are delivered together, and limits and counters are handled once for all of them.
//
// The number of messages examined adapts to how many could be delivered:
//
//	all of them    twice as many next time, seriesMax at most
//	some           as many next time, seriesMin at least
//	none           seriesRest messages take the usual way before the next attempt
const (
	seriesMax  = sublist.FetchMax
	seriesMin  = 4
	seriesRest = 32
)

// series is the state of the series being delivered. The dispatcher owns it.
type series struct {
	from   *Client
	parser *codec.Parser
	bytes  []byte // borrowed
	seen   [seriesMax]seriesItem

	// shared holds the adjacent messages being delivered, encoded for receivers whose lines have middle after the subject.
	// It is made when the first of several receivers needs it.
	shared   *loop.Shared
	out      []byte // in shared
	middle   string
	template loop.Template // the same for other receivers, see template.go
}

// seriesItem is one message of a series.
type seriesItem struct {
	codec.Ahead
	at int // where the frame begins
	to *Receivers
}

// PublishSeries delivers messages at the start of b, up to the first one that needs the slow path, and returns the length
// of their frames. Publish has just allowed that. p is the client's parser, between two frames.
func (c *Client) PublishSeries(p *codec.Parser, b []byte) (consumed int) {
	if len(b) == 0 {
		return 0
	}
	if c.lookahead < 0 {
		c.lookahead++
		return 0
	}
	if c.perms.rules != nil && c.perms.rules.LimitsPublish() {
		return 0
	}
	d := c.Dispatcher
	if d.hub.returning.Load() > 0 || d.hub.silentLinks.Load() > 0 { // a message may answer another cluster, or have to avoid a link
		return 0
	}
	s := &d.series
	s.from = c
	s.parser = p
	s.bytes = b
	most := max(int(c.lookahead), seriesMin)
	known := s.look(most)
	done := 0
	for done < known {
		limit := d.runLimit(s.seen[done].to)
		if s.seen[done].at > limit {
			break
		}
		next := done + 1
		for next < known && s.seen[next].to == s.seen[done].to && s.seen[next].at <= limit {
			next++
		}
		if !d.deliverNeighbours(s.seen[done:next]) {
			break
		}
		done = next
	}
	if done > 0 {
		last := &s.seen[done-1]
		consumed = last.at + last.End
	}
	switch done {
	case 0:
		c.lookahead = -seriesRest
	case most:
		c.lookahead = int8(min(2*most, seriesMax))
	default:
		c.lookahead = int8(done)
	}
	s.from = nil
	s.parser = nil
	s.bytes = nil
	return consumed
}

// look finds the next messages, window at most, and who receives them. It returns how
// many there are.
func (s *series) look(most int) int {
	n := s.parse(most)
	cache := s.from.Dispatcher.cache
	interest := s.from.Account.Interest
	cache.Fetch(interest, n, s.subject)
	mappings := s.from.Account.Mappings.Load()
	for i := range s.seen[:n] {
		a, subject := &s.seen[i], s.subject(i)
		if mappings.Concerns(subject) { // the cache may know it from before a reload, or as a destination
			return i
		}
		if s.from.Pedantic && !sublist.IsValidLiteral(subject) {
			return i
		}
		if a.to = cache.Known(interest, subject); a.to == nil {
			return i
		}
	}
	return n
}

// parse finds the frames of the next messages, window at most, and returns their number.
func (s *series) parse(most int) (n int) {
	var a codec.Ahead
	for at, alike := 0, 0; n < most && at < runMax; at, n = at+a.End, n+1 {
		if alike > 0 {
			alike--
		} else {
			end := a.End
			if a = s.parser.Ahead(s.bytes[at:]); a.End == 0 || a.End-a.Subject > lendMin { // long tails are not copied
				break
			}
			if a.End == end {
				alike = a.Alike(s.bytes[at:], most-n-1)
			}
		}
		if first := s.bytes[at+codec.AheadSubject]; first == '_' || first == '$' { // perhaps reserved
			break
		}
		m := &s.seen[n]
		m.Subject = a.Subject
		m.Size = a.Size
		m.End = a.End
		m.at = at
	}
	return n
}

// subject returns the subject of message i.
func (s *series) subject(i int) []byte {
	a := &s.seen[i]
	return s.bytes[a.at+codec.AheadSubject : a.at+a.Subject]
}

// deliverNeighbours delivers messages that have the same receivers. It returns false, with no effect, if any receiver is not a client.
func (d *Dispatcher) deliverNeighbours(seen []seriesItem) bool {
	to := seen[0].to
	if len(to.Groups) > 0 || !onlyClients(to) {
		return false
	}
	size := 0
	for i := range seen {
		size += seen[i].Size
	}
	d.tally.inMsgs += int64(len(seen))
	d.tally.inBytes += int64(size)
	for i, sub := range to.Plain {
		d.fetch(to.Plain, i)
		d.deliverSeries(seen, size, sub, len(to.Plain))
	}
	if s := &d.series; s.shared != nil {
		s.shared.Release()
		s.shared = nil
	}
	d.series.template.Release()
	return true
}

// deliverSeries queues messages with size bytes of payload for one subscription.
func (d *Dispatcher) deliverSeries(seen []seriesItem, size int, sub *Subscription, fan int) {
	s := &d.series
	to := sub.Client
	if to == s.from && !to.Echo {
		return
	}
	if g := sub.guard.Load(); g != nil && g.scope == allSubjects { // a series contains no copies
		d.deliverSeen(seen, sub)
		return
	}
	last := &seen[len(seen)-1]
	// Each line has the middle in place of one blank.
	length := last.at + last.End - seen[0].at + len(seen)*(len(sub.middle)-1)
	q, ok := d.Loop.QueueRun(to.Conn, length)
	if !ok {
		d.deliverSeen(seen, sub)
		return
	}
	admitted, ended := sub.admitRun(int64(len(seen)))
	if ended {
		d.expire(sub)
	}
	if admitted < int64(len(seen)) {
		seen = seen[:admitted]
		size = 0
		length = 0
		fan = 1
		for i := range seen {
			size += seen[i].Size
			length += seen[i].End + len(sub.middle) - 1
		}
	}
	switch {
	case copyOnce(fan, length, q) && d.shareSeries(q, seen, length, sub.middle):
	case s.queueTemplate(d.Loop, q, seen, length, sub, fan):
	default:
		d.copySeries(q, seen, length, sub.middle)
	}
	q.Msgs += admitted
	q.Payload += int64(size)
	d.tally.outMsgs += admitted
	d.tally.outBytes += int64(size)
}

// deliverSeen delivers messages one by one: the receiver has permissions, or is near a
// limit.
func (d *Dispatcher) deliverSeen(seen []seriesItem, sub *Subscription) {
	s := &d.series
	m := &d.msg
	d.fan = 1
	for i := range seen {
		a := &seen[i]
		if n, err := s.parser.Next(s.bytes[a.at:a.at+a.End], &d.Frame); n != a.End || err != nil {
			panic("delivery: a frame changed its length")
		}
		*m = Message{Frame: &d.Frame, From: &s.from.Origin}
		d.deliver(m, sub)
	}
}

// copySeries copies messages, length bytes in all, to the queue.
func (d *Dispatcher) copySeries(q *loop.Queue, seen []seriesItem, length int, middle string) {
	for len(seen) > 0 {
		room := seen[0].End + len(middle) // for one message at least
		if q.Room() < room {
			room = max(room, min(length, runMax))
		}
		out, n := d.series.encode(d.Loop.Reserve(q, room), seen, middle)
		d.Loop.Commit(q, out)
		length -= len(out)
		seen = seen[n:]
	}
}

// shareSeries queues messages by reference and reports whether it could: clients number
// their subscriptions from 1, so the receivers of a fan-out mostly have the same lines.
func (d *Dispatcher) shareSeries(q *loop.Queue, seen []seriesItem, length int, middle string) bool {
	s := &d.series
	switch {
	case s.shared == nil:
		if length <= pageShare {
			s.shared, s.out = d.Loop.Share(length)
			s.shared.Retain()
		} else {
			s.shared = loop.NewShared(length)
			s.out = s.shared.Bytes()
		}
		s.middle = middle
		s.encode(s.out[:0], seen, middle)
	case s.middle != middle:
		return false
	}
	d.Loop.AppendShared(q, s.shared, s.out)
	return true
}

// encode appends the lines of messages to out as far as it has room. It returns how many
// it has appended.
func (s *series) encode(out []byte, seen []seriesItem, middle string) ([]byte, int) {
	var padded [8]byte
	short := copy(padded[:], middle) == len(middle)
	for i := range seen {
		a := &seen[i]
		at, n := len(out), a.End-1+len(middle)
		if cap(out)-at < n {
			return out, i
		}
		out = out[:at+n]
		if short && a.Subject <= 32 && a.End-a.Subject <= 33 && cap(out)-at >= shortRoom && len(s.bytes)-a.at >= shortRoom {
			encodeShort((*[shortRoom]byte)(out[at:cap(out)]), (*[shortRoom]byte)(s.bytes[a.at:]), a.Subject, &padded, len(middle))
			continue
		}
		to, from := out[at:], s.bytes[a.at:a.at+a.End]
		copy(to, from[:a.Subject])
		copy(to, "MSG")
		copy(to[a.Subject:], middle)
		copy(to[a.Subject+len(middle):], from[a.Subject+1:])
	}
	return out, len(seen)
}

// shortRoom is the number of bytes that encodeShort may read and write.
const shortRoom = 32 + 8 + 32

// encodeShort encodes a message whose subject ends at most 32 bytes into its frame, and whose tail has at most 32 bytes.
// Fixed-size copies cost less than calls. Each overwrites the excess bytes of the previous one.
func encodeShort(to, from *[shortRoom]byte, subject int, middle *[8]byte, middleLen int) {
	type half = [16]byte
	*(*half)(to[:]), *(*half)(to[16:]) = half(from[:]), half(from[16:])
	*(*[4]byte)(to[:]) = [4]byte{'M', 'S', 'G', ' '}
	*(*[8]byte)(to[subject:]) = *middle
	tail, rest := to[subject+middleLen:][:32], from[subject+1:][:32]
	*(*half)(tail) = half(rest)
	*(*half)(tail[16:]) = half(rest[16:])
}

package delivery

import (
	"encoding/binary"
	"math"

	"peregrine/account"
	"peregrine/codec"
	"peregrine/loop"
	"peregrine/sublist"
)

// A series is a run of consecutive publishes, to any subjects whose receivers are clients. They are examined together, so that
// the CPU prefetches the memory for several subjects at once. Adjacent messages with the same receivers are delivered
// together, and limits and counters are handled once for all of them.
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
	// These tell whether any message of the series has a reply subject, or headers.
	replies, headers bool
	picks            [seriesMembersMax]uint8 // see deliverToGroup; zero between calls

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

// itemSet has one bit for each message in a slice of seriesItem.
type itemSet uint64

// firstItems returns the set of the first n messages.
func firstItems(n int) itemSet { return 1<<n - 1 }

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
		d.deliverNeighbours(s.seen[done:next])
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

// look parses up to most messages and finds their receivers. It returns the number of leading messages that fit into the series.
func (s *series) look(most int) int {
	n := s.parse(most)
	c, d := s.from, s.from.Dispatcher
	interest := c.Account.Interest
	d.cache.Fetch(interest, n, s.subject)
	mappings := c.Account.Mappings.Load()
	limited := c.perms.rules != nil && c.perms.rules.LimitsPublish()
	var previous *Receivers
	for i := range s.seen[:n] {
		subject := s.subject(i)
		if mappings.Concerns(subject) { // the cache may know it from before a reload, or as a destination
			return i
		}
		if c.Pedantic && !sublist.IsValidLiteral(subject) {
			return i
		}
		to := d.cache.Known(interest, subject)
		if limited && !s.permits(subject, to != nil) {
			return i
		}
		if to == nil {
			to = d.cache.MatchInto(interest, subject, &d.scratch)
		}
		if to != previous && !s.reaches(to) {
			return i
		}
		s.seen[i].to, previous = to, to
		if to == &d.scratch { // the next match would overwrite it
			return i + 1
		}
	}
	return n
}

// reaches reports whether the series can be delivered to r. Requests to very many subscribers are delivered in parts instead.
func (s *series) reaches(r *Receivers) bool {
	inParts := len(r.Plain) > partsMin && (s.replies || len(r.Groups) > 0)
	return !inParts && onlyClients(r) && groupsTakeSeries(r.Groups)
}

// permits reports whether the rules of the publisher allow a subject. If the match cache has just found the subject, known is set.
// The cache then notes the rules that have allowed it last, which saves a second lookup.
func (s *series) permits(subject []byte, known bool) bool {
	d, rules := s.from.Dispatcher, s.from.perms.rules
	if !known {
		return d.verdicts.mayPublish(rules, subject)
	}
	note := d.cache.Note()
	if uint64(*note) == rules.ID {
		return true
	}
	allowed := d.verdicts.mayPublish(rules, subject)
	if allowed && rules.ID <= math.MaxUint32 {
		*note = uint32(rules.ID)
	}
	return allowed
}

// parse finds the frames of the next messages, most at most, and returns their number.
func (s *series) parse(most int) (n int) {
	s.replies, s.headers = false, false
	for at, end := 0, 0; n < most && at < runMax; {
		first, b := &s.seen[n], s.bytes[at:]
		if !s.parser.Ahead(b, &first.Ahead) || first.End-first.Subject > lendMin { // long tails are not copied
			break
		}
		if (first.Reply > first.Subject || first.Header > 0) && !s.admitExtras(&first.Ahead, b) {
			break
		}
		count := 1
		if first.End == end {
			count += first.Alike(b, most-n-1)
		}
		a := first.Ahead
		start := a.Start()
		end = a.End
		for ; count > 0 && at < runMax; count-- {
			s.seen[n].Ahead = a
			s.seen[n].at = at
			if c := s.bytes[at+start]; c == '$' || (c == '_' && (reservedSubject(s.subject(n)) || account.IsCopy(s.subject(n)))) {
				return n
			}
			at += end
			n++
		}
	}
	return n
}

// admitExtras reports whether the reply subject and the headers of the frame at the start of b fit a series, and notes them.
func (s *series) admitExtras(a *codec.Ahead, b []byte) bool {
	if a.Reply > a.Subject {
		if ReservedReply(b[a.Subject+1 : a.Reply]) {
			return false
		}
		s.replies = true
	}
	if a.Header > 0 {
		if AsksForTrace(s.from.Account, b[a.Line():][:a.Header]) {
			return false
		}
		s.headers = true
	}
	return true
}

// subject returns the subject of message i.
func (s *series) subject(i int) []byte {
	a := &s.seen[i]
	return s.bytes[a.at+a.Start() : a.at+a.Subject]
}

// message parses a message for code that takes one at a time. The result is valid until the next call.
func (s *series) message(a *seriesItem) *Message {
	d := s.from.Dispatcher
	if n, err := s.parser.Next(s.bytes[a.at:a.at+a.End], &d.Frame); n != a.End || err != nil {
		panic("delivery: a frame changed its length")
	}
	d.msg = Message{Frame: &d.Frame, From: &s.from.Origin}
	d.fan = 1
	return &d.msg
}

// payloadBytes returns the sum of the sizes of messages.
func payloadBytes(seen []seriesItem) (size int) {
	for i := range seen {
		size += seen[i].Size
	}
	return size
}

// deliverNeighbours delivers messages that have the same receivers.
func (d *Dispatcher) deliverNeighbours(seen []seriesItem) {
	s := &d.series
	to, size := seen[0].to, payloadBytes(seen)
	d.tally.inMsgs += int64(len(seen))
	d.tally.inBytes += int64(size)
	var taken itemSet
	for i, sub := range to.Plain {
		d.fetch(to.Plain, i)
		taken |= d.deliverSeries(seen, size, sub, len(to.Plain))
	}
	if s.shared != nil {
		s.shared.Release()
		s.shared = nil
	}
	s.template.Release()
	for i := range to.Groups {
		taken |= d.deliverToGroup(seen, &to.Groups[i])
	}
	if !s.replies || !s.from.NoResponders || taken == firstItems(len(seen)) {
		return
	}
	for i := range seen {
		if a := &seen[i]; taken&(1<<i) == 0 && a.Reply > a.Subject {
			s.from.noResponders(s.message(a).Frame)
		}
	}
}

// deliverSeries queues adjacent messages with size bytes of payload for one subscription. It returns those that the subscription took.
func (d *Dispatcher) deliverSeries(seen []seriesItem, size int, sub *Subscription, fan int) (taken itemSet) {
	s := &d.series
	to := sub.Client
	if to == s.from && !to.Echo {
		return 0
	}
	g := sub.guard.Load() // a series contains no copies, so the smaller scopes check nothing
	if (g != nil && (g.scope == allSubjects || (s.replies && g.answers != nil))) || (s.headers && !to.Headers.Load()) {
		return d.deliverSeen(seen, sub)
	}
	last := &seen[len(seen)-1]
	// Each line has the middle in place of one blank.
	length := last.at + last.End - seen[0].at + len(seen)*(len(sub.middle)-1)
	q, ok := d.Loop.QueueRun(to.Conn, length)
	if !ok {
		return d.deliverSeen(seen, sub)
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
	case fan > 1 && s.queueTemplate(d.Loop, q, seen, length, sub, fan):
	default:
		d.copySeries(q, seen, length, sub.middle)
	}
	q.Msgs += admitted
	q.Payload += int64(size)
	d.tally.outMsgs += admitted
	d.tally.outBytes += int64(size)
	return firstItems(len(seen))
}

// deliverSeen is deliverSeries one by one: the receiver has permissions, needs another form, or is near a limit.
func (d *Dispatcher) deliverSeen(seen []seriesItem, sub *Subscription) (taken itemSet) {
	for i := range seen {
		if d.deliver(d.series.message(&seen[i]), sub) {
			taken |= 1 << i
		}
	}
	return taken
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
		to, from := out[at:cap(out)], s.bytes[a.at:]
		verb := uint32(wordMsg)
		if a.Header > 0 {
			verb = wordHMsg
		}
		switch {
		case !short || a.Subject > headMax || len(to) < fixedRoom || len(from) < fixedRoom:
			copy(to, from[:a.Subject])
			copy(to[a.Subject:], middle)
			copy(to[a.Subject+len(middle):], from[a.Subject+1:a.End])
		case a.Subject <= 32 && a.End-a.Subject <= 33:
			t, f := (*[fixedRoom]byte)(to), (*[fixedRoom]byte)(from)
			copy32(t[:], f[:])
			*(*[8]byte)(t[a.Subject:]) = padded
			copy32(t[a.Subject+len(middle):], f[a.Subject+1:])
		default:
			copy32(to, from)
			copy32(to[32:], from[32:])
			copy32(to[64:], from[64:])
			*(*[8]byte)(to[a.Subject:]) = padded
			copy(to[a.Subject+len(middle):], from[a.Subject+1:a.End])
		}
		binary.LittleEndian.PutUint32(to, verb)
	}
	return out, len(seen)
}

// Fixed-size copies cost less than calls, and need no branch on a length. Each overwrites the excess bytes of the previous one.
const (
	headMax   = 96          // bytes of verb and subject that are copied that way
	fixedRoom = headMax + 8 // bytes that such copies may read and write

	// These replace the first four bytes of a PUB and an HPUB.
	wordMsg  = 'M' | 'S'<<8 | 'G'<<16 | ' '<<24
	wordHMsg = 'H' | 'M'<<8 | 'S'<<16 | 'G'<<24
)

// copy32 copies in halves, because the compiler calls a function for a longer array that may overlap.
func copy32(to, from []byte) {
	t, f := (*[32]byte)(to), (*[32]byte)(from)
	*(*[16]byte)(t[:16]) = [16]byte(f[:16])
	*(*[16]byte)(t[16:]) = [16]byte(f[16:])
}

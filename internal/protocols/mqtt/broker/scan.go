package broker

import (
	"cmp"
	"maps"
	"slices"

	"peregrine/codec/mqtt"
	"peregrine/internal/protocols/mqtt/message"
	"peregrine/internal/protocols/mqtt/topic"
	"peregrine/jetstream/api"
	"peregrine/sublist"
)

// A new subscription gets each retained message live or from the stream, and never an older value after a newer one (I12).
//
//	record ─▶ flush ─▶ confirm, SUBACK ─▶ flush ─▶ reads
//
// After the first flush, all servers deliver to the subscription, and the connection notes the topics that arrive live.
// Their stored values are left out. The second flush ends the writes of all earlier messages, so the reads find them.
// Messages without RETAIN are noted from the SUBSCRIBE on, see live.go.
// The record of a session has the position of each scan with QoS 1 or 2, and the next connection continues there.
//
// Another server may store the entry of a newer value just before that of a stored one. Only this connection knows that, so the
// position then stays until the entry is removed.

// scanner sends new subscriptions their retained messages. It owns session.scans.
type scanner struct {
	*env
	broker    *Broker
	flushes   *flushes
	requests  *requests
	scheduler *scheduler
	sender    *sender
	streams   *streams

	heardAt int64 // time of the last retained message that any read has got
}

// scans are the retained messages that a connection waits for.
type scans struct {
	all     []scan
	busy    bool   // a read or its entries are under way
	upTo    uint64 // the entries of the last read have at most this sequence
	retryAt int64  // after JetStream has refused an entry
}

// scan sends the retained messages for one subject of a filter.
type scan struct {
	filter  *filter
	subject string
	barrier *barrier
	next    uint64 // the sequence at which the next read of a wildcard begins
	left    uint64 // messages that may still be sent, plus 1; 0: unknown. It ends a scan of topics that are written all the time.
	ended   bool
}

// barrier holds the scans of one SUBSCRIBE or CONNECT back.
type barrier struct {
	conn    *Conn
	filters []*filter
	suback  *Job // the messages follow its answer; nil: none
	open    bool
}

const (
	// scanMessages bounds the messages of one read. A read may name 1,024 subjects.
	scanMessages = 512
	// scanRequestBytes bounds the subjects of one read.
	scanRequestBytes = 64 << 10
	// scansMax bounds the scans of a session, if its client repeats SUBSCRIBE without reading.
	scansMax = 4 * FiltersMax
)

func subjectsOf(f *filter) []string {
	parsed, _ := topic.ParseFilter(f.Filter)
	return parsed.Subjects()
}

// probe calls then with the filters that may have retained messages. A scan costs a stored session a second record, and most
// devices subscribe to topics without one. Only a server without links can tell that before the first record.
func (sc *scanner) probe(s *session, wanted []*filter, then func([]*filter)) {
	if len(wanted) != 1 || wanted[0].QoS == 0 || !s.stored || s.scans != nil || sc.settings.Linked || sc.requests.fetches >= 4*fetchesMax {
		then(wanted)
		return
	}
	subjects := subjectsOf(wanted[0])
	open := len(subjects)
	empty := true
	for _, subject := range subjects {
		request := api.MsgGetRequest{Seq: 1, NextFor: retainedPrefix + subject, Batch: 1}
		sc.requests.fetch(retainedStream, request, func(uint64, *message.Message) { empty = false }, func(_ uint64, err error) {
			if open, empty = open-1, empty && err == nil; open == 0 && empty {
				then(nil)
			} else if open == 0 {
				then(wanted)
			}
		})
	}
}

// add returns the barrier of the new scans, or nil if there are none.
func (sc *scanner) add(s *session, filters []*filter, suback *Job) *barrier {
	if len(filters) == 0 {
		return nil
	}
	if s.scans == nil {
		s.scans = new(scans)
	}
	bar := &barrier{conn: s.conn, filters: filters, suback: suback}
	for _, f := range filters {
		from := uint64(1)
		if suback == nil {
			from = f.Scan
		}
		for _, subject := range subjectsOf(f) {
			if len(s.scans.all) < scansMax {
				s.scans.all = append(s.scans.all, scan{filter: f, subject: subject, barrier: bar, next: from})
				f.scans++
			}
		}
	}
	return bar
}

// stillDue reports whether a new connection may get stored values for a filter, and then follows its live topics.
func (sc *scanner) stillDue(s *session, sub *Subscription) bool {
	followed := s.live != nil && s.live.filters[sub.Filter] != nil
	if !followed && sub.Scan != 0 {
		s.topics().Follow(sub.Filter)
	}
	return followed || sub.Scan != 0
}

// resume continues the scans of earlier connections.
func (sc *scanner) resume(s *session) {
	var due []*filter
	for _, f := range s.filters {
		f.scans = 0
		f.mark = 0
		f.overtaken = false
		if f.Scan != 0 && f.State != suspended {
			due = append(due, f)
		}
	}
	slices.SortFunc(due, func(f, g *filter) int { return cmp.Compare(f.Filter, g.Filter) })
	if bar := sc.add(s, due, nil); bar != nil {
		sc.flushes.whenKnown(func() { sc.confirm(s, bar) })
	} else if s.conn.watching {
		sc.scheduler.wakeIn(s, settleDelay) // for endWatch
	}
}

// confirm follows the first flush. bar may be nil.
func (sc *scanner) confirm(s *session, bar *barrier) {
	if bar == nil || s.conn != bar.conn {
		return
	}
	mark := s.conn.Peer.WatchRetained()
	for _, f := range bar.filters {
		f.mark = mark
	}
	s.conn.watching = true
	bar.filters = nil
	sc.flushes.await(func() {
		bar.open = true
		sc.scheduler.touch(s)
	})
}

// superseded reports whether e is a stored value, and the connection has got a newer one. Only a live message has the header of RETAIN.
func superseded(c *Conn, by *filter, e *entry, m *message.Message) bool {
	return c.watching && e.retain && !message.Retain(m.Header) &&
		(by.hasSent(m.Subject) || c.Peer.Superseded(by.Filter, m.Subject, by.mark))
}

// endWatch ends the notes of the connection when all stored values have left its queue.
func (sc *scanner) endWatch(s *session) {
	switch f := s.inflight; {
	case !s.conn.watching || s.scans != nil:
	case f.behind || len(f.memory) > 0 || f.purged < min(s.conn.overtakenUpTo, f.top):
		sc.scheduler.wakeIn(s, settleDelay)
	default:
		s.conn.watching = false
		s.conn.Peer.EndWatch()
		sc.releaseTopics(s)
		sc.endOvertaken(s)
	}
}

// endOvertaken removes the positions of the scans that have ended, but had entries behind newer ones.
func (sc *scanner) endOvertaken(s *session) {
	if s.conn.overtakenUpTo == 0 {
		return
	}
	var changed []string
	for text, f := range s.filters {
		if f.overtaken {
			f.overtaken, f.Scan, changed = false, 0, append(changed, text)
		}
	}
	s.conn.overtakenUpTo = 0
	sc.broker.saveFilters(s, changed, nil)
}

// proceed reads the next retained messages when the client has taken the previous ones.
func (sc *scanner) proceed(s *session) {
	c := s.scans
	if c == nil || c.busy {
		return
	}
	for len(c.all) > 0 && (c.all[0].ended || c.all[0].filter.session == nil) {
		c.all = c.all[1:]
	}
	messages, bytes := sc.readLimits()
	switch f := s.inflight; {
	case len(c.all) == 0:
		s.scans = nil
		sc.scheduler.wakeIn(s, settleDelay)
	case c.retryAt > sc.now.Nanos:
		sc.scheduler.wakeAt(s, c.retryAt)
	case !c.all[0].ready() || sc.sender.congested(s):
	case len(f.memory) >= messages || (len(f.memory) > 0 && f.waitingBytes >= int64(bytes)) || (f.behind && f.read < c.upTo):
	case sc.sender.mayFetch(s):
		sc.read(s, c)
	}
}

// readLimits returns the bounds of one read. The entries of two reads fit into a limited queue.
func (sc *scanner) readLimits() (messages, bytes int) {
	half := func(limit int64, most int) int {
		if limit == 0 {
			return most
		}
		return int(min(max(limit/2, 1), int64(most)))
	}
	return half(sc.settings.QueueMessages, scanMessages), half(sc.settings.QueueBytes, sc.fetchBytes())
}

func (c *scan) ready() bool {
	return c.barrier.open && (c.barrier.suback == nil || c.barrier.suback.answered)
}

// scanRead is one read of retained messages, with the entries that it has caused.
type scanRead struct {
	session *session
	scans   *scans
	indexes map[string]int // of the scans without a wildcard, by subject; nil: the read is for the first scan, which has one
	waits   int
	found   uint64
	next    uint64
	pending uint64
	failed  uint64 // the lowest sequence whose entry was not stored; 0: none
	again   []int  // scans whose entry was not stored
	ended   []int
}

// request returns the direct get for the first scan and those that can share it.
func (r *scanRead) request(limit, bytes int) api.MsgGetRequest {
	all := r.scans.all
	if sublist.HasWildcard(all[0].subject) {
		return api.MsgGetRequest{Seq: all[0].next, NextFor: retainedPrefix + all[0].subject, Batch: limit}
	}
	var subjects []string
	r.indexes = make(map[string]int, min(len(all), limit))
	for i := 0; i < len(all) && len(subjects) < limit; i++ {
		c := &all[i]
		if c.ended || c.filter.session == nil {
			continue
		}
		_, twice := r.indexes[c.subject]
		if bytes -= len(retainedPrefix+`"",`) + len(c.subject); i > 0 && (twice || bytes < 0 || !c.ready() || sublist.HasWildcard(c.subject)) {
			break
		}
		r.indexes[c.subject] = i
		subjects = append(subjects, retainedPrefix+c.subject)
	}
	if len(subjects) == 1 {
		return api.MsgGetRequest{Seq: 1, NextFor: subjects[0], Batch: 1}
	}
	return api.MsgGetRequest{MultiLast: subjects}
}

func (sc *scanner) read(s *session, c *scans) {
	r := &scanRead{session: s, scans: c, waits: 1}
	room := scanRequestBytes
	if most := sc.settings.StoredMax; most > 0 {
		room = min(room, most/8) // a byte may need an escape
	}
	messages, bytes := sc.readLimits()
	request := r.request(messages, room)
	// Many reads at once are smaller, so that writes and new subscribers do not wait long behind them.
	request.MaxBytes = min(bytes, sc.fetchBytes()/(1+sc.requests.fetches/4))
	c.busy = true
	s.writes++
	sc.requests.fetch(retainedStream, request, func(seq uint64, m *message.Message) {
		sc.heardAt = sc.now.Nanos
		if s.scans == c && s.online() {
			sc.sendRetained(r, seq, m)
		} else if r.failed == 0 {
			r.failed = seq
		}
	}, func(pending uint64, err error) {
		r.pending = pending
		if err != nil || r.failed != 0 {
			r.pending++
		}
		switch {
		case err == nil || s.scans != c:
		case err == errTimeout && sc.heardAt != 0 && sc.now.Nanos-sc.heardAt < int64(sc.settings.Timeout):
			// The stream answers other reads, so this one is repeated.
			r.failed = cmp.Or(r.failed, max(r.next, request.Seq, 1))
			c.retryAt = sc.now.Nanos + int64(retryDelay)
		default:
			sc.complain("read retained messages", err)
			s.conn.close(mqtt.UnspecifiedError, "JetStream has not sent the retained messages")
		}
		sc.scanned(r)
	})
}

func (sc *scanner) sendRetained(r *scanRead, seq uint64, m *message.Message) {
	subject, ok := cutPrefix(m.Subject, retainedPrefix)
	i, known := r.indexes[string(subject)]
	r.found, r.next = r.found+1, seq+1
	if !ok || (!known && r.indexes != nil) {
		return
	}
	if known {
		r.ended = append(r.ended, i)
	}
	s := r.session
	c := &r.scans.all[i]
	value, ok := message.ParseRetained(subject, m.Header, m.Payload)
	f := c.filter
	conn := s.conn
	e := entry{filter: f.Filter, subscriptionID: f.ID, qos: min(value.QoS, f.QoS), retain: true}
	switch {
	case !ok || f.session == nil || topic.Hides(c.subject, subject):
	case e.qos == 2 && conn.RejectQoS2 && !conn.DowngradeQoS2:
	case e.qos == 0:
		sc.sender.deliver(s, f, &e, &value.Message, 0, false)
	case !superseded(s.conn, f, &e, &value.Message):
		r.waits++
		e.job = &Job{Message: value.Clone(), done: func(err error) {
			if err != nil && err != errTooLarge {
				r.failed = uint64(earlier(int64(r.failed), int64(seq)))
				r.again = append(r.again, i)
			}
			r.scans.upTo = sc.streams.messages.durable
			if sc.settings.Linked && (s.conn != conn || superseded(conn, f, &e, &e.job.Message)) {
				f.overtaken = true
				conn.overtakenUpTo = r.scans.upTo
			}
			sc.scanned(r)
		}}
		sc.broker.begin(e.job)
		sc.broker.enqueue(s, &e, new(atomicBatch))
		sc.broker.finish(e.job, nil)
	}
}

// scanned ends one thing that r waits for. After the last one, the scans advance, also if the connection has ended.
func (sc *scanner) scanned(r *scanRead) {
	if r.waits--; r.waits > 0 {
		return
	}
	s := r.session
	c := r.scans
	c.busy = false
	if len(r.again) > 0 {
		c.retryAt = sc.now.Nanos + int64(retryDelay)
	}
	var changed []string
	switch first := &c.all[0]; {
	case r.indexes != nil && r.pending == 0:
		r.ended = slices.Sorted(maps.Values(r.indexes))
	case r.indexes != nil:
	case first.advance(r):
		r.ended = []int{0}
	case first.filter.Scan != 0 && !first.filter.overtaken && !slices.ContainsFunc(c.all[1:], first.repeatedBy):
		first.filter.Scan = first.next
		changed = []string{first.filter.Filter}
	}
	for _, i := range r.ended {
		f := c.all[i].filter
		if !slices.Contains(r.again, i) && !c.all[i].ended {
			c.all[i].ended = true
			f.scans--
			if f.scans == 0 && f.Scan != 0 && !f.overtaken {
				f.Scan, changed = 0, append(changed, f.Filter)
			}
		}
	}
	s.writes--
	if len(changed) > 0 && s.stored && !s.foreign {
		sc.broker.saveFilters(s, changed, nil)
	}
	sc.scheduler.touch(s)
	sc.broker.advance(s)
}

func (c *scan) repeatedBy(other scan) bool {
	return other.filter == c.filter && other.subject == c.subject
}

// advance moves the scan of a wildcard behind the messages of r. It reports whether the scan has ended.
func (c *scan) advance(r *scanRead) bool {
	if r.failed != 0 {
		c.next = r.failed
		return false
	}
	c.next = max(c.next, r.next)
	if c.left == 0 {
		c.left = r.pending + 1
	} else {
		c.left -= min(c.left-1, r.found)
	}
	return r.pending == 0 || c.left == 1
}

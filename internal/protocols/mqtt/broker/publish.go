package broker

import (
	"slices"
	"strconv"

	"peregrine/codec"
	"peregrine/codec/mqtt"
	"peregrine/internal/protocols/mqtt/message"
	"peregrine/internal/protocols/mqtt/topic"
	"peregrine/sublist"
)

// A message goes to its sessions in chunks of chunkEntries entries, or a quarter of Settings.Share. A chunk fits into an atomic batch.
const chunkEntries = 900

// fanOut passes one message at a time to the sessions that want it.
type fanOut struct {
	*env
	broker    *Broker
	filters   *filterIndex
	sender    *sender
	streams   *streams
	transfers *transfers

	job    *Job // nil: none
	chosen []*filter
	next   int
	// publisher is the session of the publisher if the packet id has to be stored with the entries (I3).
	publisher *session
	matched   sublist.Result[target]
}

// Publish passes a message of QoS 1 or 2 to the sessions that want it. The caller must call Proceed until it
// returns true, before it calls any method but Receive and Unreached.
func (b *Broker) Publish(j *Job) {
	b.begin(j)
	b.fan.job = j
	if j.Share != nil && b.streams.recovering {
		b.streams.whenRecovered(func() { b.fan.match(j, nil) })
		return
	}
	if c := j.Conn; c != nil && c.Will != nil && c.lease != nil && message.HasFencingToken(j.Message.Header) {
		j.lease = c.lease
	}
	if j.local() && b.directory.outdated() {
		b.directory.whenCurrent(func(err error) { b.fan.match(j, err) })
		return
	}
	b.fan.match(j, nil)
}

// match finds the filters for a message. err says why the directory may lack some.
func (fan *fanOut) match(j *Job, err error) {
	if j.rejected() { // the session must not keep the packet id
		return
	}
	// The client sends the message again. A message of QoS 2 would arrive twice if its packet id were not stored in the session.
	if j.Answer != 0 && (err != nil || j.Conn.failed || (j.Answer == mqtt.PubRec && j.Conn.session == nil)) {
		j.err = errGone
		if err != nil {
			fan.complain("read the sessions", err)
		}
		return
	}
	if j.lease.fenced() || (j.Answer != 0 && j.Conn.lease.fenced()) {
		j.err = errFenced
		return
	}
	if j.Share != nil && !fan.streams.ready {
		j.err = fan.streams.unrecovered
	}
	if j.local() {
		if t := fan.filters.targets[Pick{Subject: string(j.Message.Subject)}]; t != nil && !t.indexed() {
			fan.addMembers(t, j)
		}
		fan.filters.index.Match(j.Message.Subject, &fan.matched)
		for _, t := range fan.matched.Plain {
			fan.addMembers(t, j)
		}
	}
	if j.Chooses {
		fan.addUnrouted(j)
	}
	if c := j.Conn; c != nil {
		fan.copyForNATSServers(j)
		if s := c.session; s != nil && j.Answer == mqtt.PubRec {
			s.inflight.received.Add(j.ID)
			if s.stored {
				fan.publisher = s
			}
		}
	}
	for _, pick := range j.Picks {
		if t := fan.filters.targets[pick]; t != nil && pick.Group != "" {
			fan.addOneMember([]*target{t}, j)
		} else if t != nil {
			fan.addMembers(t, j)
		} else if pick.Group != "" {
			fan.transfers.passJob(j, pick.Group, j.QoS)
		}
	}
}

// copyForNATSServers publishes the copy from which a nats-server with MQTT serves its subscriptions of QoS 1 and 2.
func (fan *fanOut) copyForNATSServers(j *Job) {
	if fan.settings.Linked && fan.natsServerListens(j.Message.Subject) {
		fan.publish(fan.subject, nil, j.Message.Header, j.Message.Payload, 0)
	}
}

func (fan *fanOut) addMembers(t *target, j *Job) {
	if topic.Hides(t.Subject, j.Message.Subject) {
		return
	}
	kept := fan.keptElsewhere(j)
	for _, f := range t.members {
		switch s := f.session; {
		case s.foreign && (s.clean || !j.local()):
		case kept && s.kept():
		case f.NoLocal && j.Conn != nil && s.id == j.Conn.ClientID:
		default:
			fan.chosen = append(fan.chosen, f)
		}
	}
}

// keptElsewhere reports whether the publisher's server has served the kept sessions.
func (fan *fanOut) keptElsewhere(j *Job) bool {
	if j.local() {
		return false
	}
	alias := fan.settings.Alias
	return message.KeptIn(&j.Message, fan.streams.messages.id) || (alias != "" && message.KeptIn(&j.Message, alias))
}

// Proceed continues the message of the last Publish by one chunk. It reports whether the broker takes the next event.
func (b *Broker) Proceed() bool {
	if b.fan.job != nil && !b.Waits() {
		b.fan.sendChunk()
	}
	return b.fan.job == nil && !b.Waits()
}

// Waits reports whether the broker needs answers of JetStream before it can proceed.
func (b *Broker) Waits() bool { return b.requests.full() || b.directory.awaited }

// full reports whether so many bytes are written without an answer that the broker takes no messages.
func (rq *requests) full() bool { return rq.writing >= rq.share()/2 }

func (fan *fanOut) sendChunk() {
	j := fan.job
	chunkBytes := max(fan.share()/4, batchBytes)
	end := min(len(fan.chosen), fan.next+chunkEntries, fan.next+1+chunkBytes/(j.Message.Size()+1))
	last := end == len(fan.chosen)
	var batch atomicBatch
	publisher := fan.publisher
	if publisher != nil && publisher != j.Conn.session { // the session has moved, and the client sends the message again
		fan.end(errGone)
		return
	}
	// Entries that cannot share a batch with the packet id have message ids (I3).
	identified := j.Key != "" && (j.Share != nil || fan.next > 0 || !last)
	if !last {
		publisher = nil
	} else if publisher != nil && !identified {
		batch.id = fan.newMessageID()
	}
	for _, f := range fan.chosen[fan.next:end] {
		if f.session != nil && f.QoS > 0 {
			e := entryFor(j, f)
			e.identified = identified && e.qos == 2 && f.session.kept()
			fan.broker.enqueue(f.session, &e, &batch)
		}
	}
	fan.next = end
	if !last {
		return
	}
	if publisher != nil {
		fan.broker.writeReceived(publisher, j, &batch)
	}
	fan.end(nil)
}

func (fan *fanOut) end(err error) {
	j := fan.job
	clear(fan.chosen)
	fan.job = nil
	fan.chosen = fan.chosen[:0]
	fan.next = 0
	fan.publisher = nil
	fan.broker.finish(j, err)
}

// atomicBatch numbers the writes of one atomic batch. Without an id, each write stands alone.
type atomicBatch struct {
	id      string
	count   int
	bytes   int
	entries []written
}

// written is an entry on its way to the stream.
type written struct {
	session *session
	entry
}

// appendLines appends the header lines of the next write.
func (a *atomicBatch) appendLines(header []byte) []byte {
	a.count++
	header = codec.AppendHeaderLine(header, "Nats-Batch-Id", a.id)
	return codec.AppendHeaderLine(header, "Nats-Batch-Sequence", strconv.Itoa(a.count))
}

// A session that is not stored keeps its queue in memory, up to so many bytes, and to Settings.Share for the account.
// The session is stored when it would exceed one.
const sessionMemoryMax = 4 << 20

// enqueue adds e to the queue of s.
func (b *Broker) enqueue(s *session, e *entry, batch *atomicBatch) {
	j := e.job
	if !s.stored {
		f := s.inflight
		if f.memoryBytes < sessionMemoryMax && b.memory.bytes < b.share() {
			b.memory.hold(f, j)
			e.duringScan = s.live != nil
			f.memory = append(f.memory, *e)
			f.waitingBytes += int64(j.Message.Size())
			b.limits.limitMemory(s)
			b.scheduler.touch(s)
			return
		}
		s.stored, s.clean = true, true
		b.save(s, nil)
		b.listen(s)
	}
	b.payload = e.appendTo(b.payload[:0], &j.Message)
	if !b.fits(len(b.payload)) {
		b.complain("store a message", errTooLarge)
		j.refuseTooLarge()
		(&written{s, *e}).entryFailed(errTooLarge)
		return
	}
	b.subject = append(append(append(b.subject[:0], b.streams.messages.stored...), s.key...), queueToken...)
	if b.settings.Linked {
		j.waits++
		m := message.Message{Subject: b.subject, Header: b.appendEntryLines(nil, s, e), Payload: b.payload}
		if j.lease.hasRecord() {
			m.Header = j.lease.appendCondition(m.Header, b.streams.messages.stored+entryFence)
		}
		b.writer.add(write{Message: m, written: written{s, *e}, joined: batch.id != ""})
		return
	}
	header := b.entryHeader(s, e, batch)
	if batch.id != "" {
		batch.bytes += len(b.payload)
		batch.entries = append(batch.entries, written{s, *e})
		b.publish(b.subject, nil, header, b.payload, 0)
		return
	}
	j.waits++
	b.requests.ask(b.subject, header, b.payload, request{written: written{s, *e}})
}

// appendEntryLines appends the header lines of an entry for s.
func (b *Broker) appendEntryLines(header []byte, s *session, e *entry) []byte {
	if e.job.moved { // the copy of a message that a session gives up
		header = codec.AppendHeaderLine(header, "Nmqtt-Moved", "1")
	}
	return e.appendID(b.appendEntryTTL(header, e), s)
}

// entryHeader returns the header block of a write, or nil.
func (b *Broker) entryHeader(s *session, e *entry, batch *atomicBatch) []byte {
	header := codec.AppendHeaderStart(b.header[:0])
	empty := len(header)
	header = b.appendEntryLines(header, s, e)
	if batch.id != "" {
		header = batch.appendLines(header)
	}
	b.header = header
	if len(header) == empty {
		return nil
	}
	b.header = codec.AppendHeaderEnd(header)
	return b.header
}

// entryStored takes the answer to the write of an entry.
func (b *Broker) entryStored(w *written, seq uint64, err error) {
	if err != nil {
		b.complain("store a message", err)
		w.entryFailed(err)
	} else if w.identified && seq <= b.streams.messages.durable { // perhaps a duplicate
		b.sender.readAgain(w.session)
	} else {
		b.sender.handOver(w, seq)
	}
	b.finish(w.job, err)
}

// Release handles a PUBREL. The PUBCOMP of j leaves when the id is free on disk.
func (b *Broker) Release(j *Job) {
	b.begin(j)
	if s := j.Conn.session; s != nil && s.inflight.received.Remove(j.ID) && s.stored {
		s.inflight.keys.Release(j.ID)
		b.writeReceived(s, j, new(atomicBatch))
	}
	b.finish(j, nil)
}

// writeReceived stores the ids of the QoS 2 messages without a PUBREL. The write commits batch. j waits for it, unless it is nil.
func (b *Broker) writeReceived(s *session, j *Job, batch *atomicBatch) {
	f := s.inflight
	entries := batch.entries
	if j != nil {
		j.waits++
	}
	s.writes++
	f.receivedDirty = false
	b.payload = f.received.appendTo(b.payload[:0])
	if b.settings.Linked {
		b.writer.writeProgress(s, receivedToken, b.payload, j, func(_ uint64, err error) {
			if err != nil { // the stream may have the batch all the same
				b.lose(s, f, err)
			}
			b.receivedWritten(s, f, j, err)
		})
		return
	}
	header := codec.AppendHeaderLine(codec.AppendHeaderStart(b.header[:0]), "Nats-Rollup", "sub")
	header = f.keys.appendLine(header)
	if batch.count > 0 {
		header = codec.AppendHeaderLine(batch.appendLines(header), "Nats-Batch-Commit", "1")
	}
	b.header = codec.AppendHeaderEnd(header)
	b.requests.ask([]byte(b.streams.subjectOf(s, receivedToken)), b.header, b.payload,
		request{size: batch.bytes, stored: func(seq uint64, err error) {
			b.streams.noteDurable(seq)
			for i := 0; err == nil && i < len(entries); i++ { // the messages of a batch have consecutive sequences
				b.sender.handOver(&entries[i], seq-uint64(len(entries)-i))
			}
			b.receivedWritten(s, f, j, err)
		}})
}

func (b *Broker) receivedWritten(s *session, f *inflight, j *Job, err error) {
	s.writes--
	if err != nil {
		b.complain("store a message of QoS 2", err)
		f.receivedDirty = true
		b.scheduler.wakeIn(s, retryDelay)
	}
	if j != nil {
		// The client sends a failed message again, and later writes must not make that look like a duplicate.
		if j.Answer == mqtt.PubRec && (err != nil || j.err != nil) && f.received.Remove(j.ID) && s.inflight == f && !f.lost {
			b.writeReceived(s, nil, new(atomicBatch))
		}
		b.finish(j, err)
	}
	b.advance(s)
}

// storeForKept stores the entries of kept sessions for a message that the broker publishes itself. All other sessions get it
// like a message of another server.
func (b *Broker) storeForKept(j *Job) {
	var matched sublist.Result[target]
	b.filters.index.Match(j.Message.Subject, &matched)
	targets := slices.Clone(matched.Plain)
	if t := b.filters.targets[Pick{Subject: string(j.Message.Subject)}]; t != nil && !t.indexed() {
		targets = append(targets, t)
	}
	for _, t := range targets {
		for _, f := range t.members {
			if f.session.kept() && !topic.Hides(t.Subject, j.Message.Subject) {
				e := entryFor(j, f)
				b.enqueue(f.session, &e, new(atomicBatch))
			}
		}
	}
}

func entryFor(j *Job, f *filter) entry {
	return entry{job: j, filter: f.Filter, subscriptionID: f.ID, qos: min(j.QoS, f.QoS),
		retain: f.RetainAsPublished && message.Retain(j.Message.Header)}
}

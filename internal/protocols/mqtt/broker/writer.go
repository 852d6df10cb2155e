package broker

import (
	"cmp"
	"errors"
	"strconv"

	"peregrine/codec"
	"peregrine/codec/mqtt"
	"peregrine/internal/protocols/mqtt/message"
	"peregrine/jetstream/api"
)

// writer stores entries and progress for a server with links. If single writes were under way, an election could lose one and
// keep the next. So the writer has one atomic batch under way, and repeats it until the stream answers. The message
// id of the batch prevents a second copy (I7). Writes that arrive meanwhile form the next batch.
type writer struct {
	queue []write
	sent  int    // queue[:sent] are the batch that is under way
	limit int    // writes of the next batch; 0: batchWrites. It shrinks until a refused write stands alone.
	ids   uint64 // see newMessageID
}

// write is one message for the stream of messages. It has either a written entry, or the last three fields.
type write struct {
	message.Message      // owned; Header has only lines
	joined          bool // the next write has to be in the same batch
	written         written

	flight *flight // whose claim has to be the last one (I8)
	cause  *Job    // has changed the received ids; nil: none
	stored func(seq uint64, err error)
}

// Limits of a batch. The writes of one part of a message may exceed the bytes.
const (
	batchWrites = 1000
	batchBytes  = 1 << 20
)

var errFenced = errors.New("another connection has claimed the session")

func (w *write) cost() int { return w.Size() + requestCost }

// newMessageID returns an id for a message or a batch that no other one has.
func (b *Broker) newMessageID() string {
	b.writer.ids++
	return b.boot + strconv.FormatUint(b.writer.ids, 36)
}

// queueWrite adds a write. Its message is borrowed.
func (b *Broker) queueWrite(w write) {
	w.Message = w.Clone()
	b.writing += w.cost()
	b.writer.queue = append(b.writer.queue, w)
}

// writeProgress replaces the received ids or the window of a session. payload is borrowed. cause may be nil.
func (b *Broker) writeProgress(s *session, token string, payload []byte, cause *Job, stored func(seq uint64, err error)) {
	lines := codec.AppendHeaderLine(nil, "Nats-Rollup", "sub")
	lines = codec.AppendHeaderLine(lines, "Nats-Expected-Last-Subject-Sequence", strconv.FormatUint(s.flight.claim, 10))
	lines = codec.AppendHeaderLine(lines, "Nats-Expected-Last-Subject-Sequence-Subject", b.subjectOf(s, claimToken))
	m := message.Message{Subject: []byte(b.subjectOf(s, token)), Header: lines, Payload: payload}
	b.queueWrite(write{Message: m, flight: s.flight, cause: cause, stored: stored})
}

// unitEnd returns the end of the joined writes that begin at from, and whether they must not be sent: their flight or tenure
// is lost, or an earlier message of their publisher has failed (I7).
func (w *writer) unitEnd(from int) (end int, lost bool) {
	for end = from; w.queue[end].joined; end++ {
	}
	f, j := w.queue[end].flight, cmp.Or(w.queue[from].written.job, w.queue[end].cause)
	return end + 1, f != nil && f.lost || j != nil && (j.QoS > 0 && j.Answer != 0 && j.Link.failed || j.tenure.lost())
}

// early reports whether w has the packet id of a QoS 2 message whose retained message may still fail. With the id in the
// stream, the next server would acknowledge the client's second attempt without storing anything.
func (w *write) early() bool { return w.cause != nil && w.cause.retaining }

// sendWrites starts the next batch, unless one is under way.
func (b *Broker) sendWrites() {
	w := &b.writer
	for w.sent == 0 && len(w.queue) > 0 {
		if end, lost := w.unitEnd(0); lost {
			b.finishWrites(end, 0, errFenced)
			continue
		}
		w.sent = w.nextBatch()
		if w.sent == 0 {
			return
		}
		b.sendBatch(b.newMessageID())
	}
}

// nextBatch returns the number of writes for the next batch. The first ones are not lost.
func (w *writer) nextBatch() (n int) {
	if w.limit == 0 {
		w.limit = batchWrites
	}
	for size := 0; n < len(w.queue) && size < batchBytes; {
		end, lost := w.unitEnd(n)
		if lost || w.queue[end-1].early() || n > 0 && end > w.limit {
			break
		}
		for ; n < end; n++ {
			size += w.queue[n].Size()
		}
	}
	return n
}

// sendBatch sends the writes that are under way as one request.
func (b *Broker) sendBatch(id string) {
	w := &b.writer
	again := &repetition{send: func(reply []byte, request uint64) { b.publishBatch(id, reply, request) }}
	b.start(request{again: again, stored: func(seq uint64, err error) {
		_, refused := errors.AsType[*api.Error](err)
		n := w.sent
		switch first, _ := w.unitEnd(0); {
		case err == nil || errors.Is(err, api.ErrAtomicPublishContainsDuplicateMessage):
			w.limit, err = min(2*w.limit, batchWrites), nil
		case refused && again.count > 0: // another attempt may still be stored
			b.sendBatch(id)
			return
		case !refused: // later writes must not overtake these
			n = len(w.queue)
		case first < n:
			w.limit, n = n/2, 0
		case errors.Is(err, api.ErrStreamWrongLastSequence):
			err = errFenced
		}
		w.sent = 0
		b.finishWrites(n, seq, err)
	}})
}

// replaced returns the indexes of the writes of progress that a later one of the same batch replaces.
func replaced(batch []write) (indexes map[int]bool) {
	var last map[string]int
	for i := range batch {
		if batch[i].flight == nil {
			continue
		}
		if last == nil {
			last, indexes = make(map[string]int), make(map[int]bool)
		}
		if before, ok := last[string(batch[i].Subject)]; ok {
			indexes[before] = true
		}
		last[string(batch[i].Subject)] = i
	}
	return indexes
}

func (b *Broker) publishBatch(id string, reply []byte, request uint64) {
	writes := b.writer.queue[:b.writer.sent]
	batch, skipped := atomicBatch{id: id}, replaced(writes)
	for i := range writes {
		if skipped[i] {
			continue
		}
		w := &writes[i]
		header := batch.appendLines(append(codec.AppendHeaderStart(b.header[:0]), w.Header...))
		if batch.count == 1 {
			header = codec.AppendHeaderLine(header, "Nats-Msg-Id", id)
		}
		if i < len(writes)-1 {
			b.header = codec.AppendHeaderEnd(header)
			b.publish(w.Subject, nil, b.header, w.Payload, 0)
			continue
		}
		b.header = codec.AppendHeaderEnd(codec.AppendHeaderLine(header, "Nats-Batch-Commit", "1"))
		b.publish(w.Subject, reply, b.header, w.Payload, request)
	}
}

// finishWrites ends the first n writes. seq is the last sequence of their batch; it is 0 if an earlier attempt has stored the batch.
func (b *Broker) finishWrites(n int, seq uint64, err error) {
	w := &b.writer
	done := w.queue[:n]
	if w.queue = w.queue[n:]; len(w.queue) == 0 {
		w.queue = nil
	}
	if b.noteDurable(seq); err != nil {
		b.complain("store a message or the progress of a session", err)
	}
	for i := range done {
		one := &done[i]
		if b.writing -= one.cost(); one.stored != nil {
			one.stored(seq, err)
			continue
		}
		if s := one.written.session; seq == 0 || s.stopPushes == nil { // the push may be missing
			b.readAgain(s)
		}
		if s := one.written.session; err == nil && s.stopPushes == nil {
			b.grown(s, len(one.Payload))
		}
		b.finish(one.written.job, err)
	}
	clear(done)
}

// readAgain makes a connected session look for entries whose pushes it has not got.
func (b *Broker) readAgain(s *session) {
	if s.online() && s.stored {
		s.flight.behind, s.flight.reading = true, nil
		b.touch(s)
	}
}

// claim makes the stream refuse the progress that earlier connections of the session still write (I8).
func (b *Broker) claim(s *session, done func(seq uint64, err error)) {
	header := codec.AppendHeaderLine(codec.AppendHeaderStart(nil), "Nats-Rollup", "sub")
	header = codec.AppendHeaderLine(header, "Nats-Msg-Id", b.newMessageID())
	s.writes++
	b.write([]byte(b.subjectOf(s, claimToken)), codec.AppendHeaderEnd(header), []byte{formatVersion}, func(seq uint64, err error) {
		b.noteDurable(seq)
		s.writes--
		done(seq, err)
		b.advance(s)
	})
}

// lose gives up a flight that may differ from the stream. The next connection claims the session and reads its progress.
func (b *Broker) lose(s *session, f *flight, err error) {
	if f.lost = true; s.flight != f || s.link == nil || s.link.closed {
		return
	}
	if err == errFenced {
		b.displace(s.link)
	} else {
		b.close(s.link, mqtt.UnspecifiedError, notStored)
	}
}

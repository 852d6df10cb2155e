package broker

import (
	"cmp"
	"errors"
	"slices"
	"strconv"

	"peregrine/codec"
	"peregrine/internal/protocols/mqtt/message"
	"peregrine/jetstream/api"
)

// writer stores entries and progress for a server with links. If single writes were under way, an election could lose one and
// keep the next. So the writer has one atomic batch under way, and repeats it until the stream answers. The message
// id of the batch prevents a second copy (I7). Writes that arrive meanwhile form the next batch.
type writer struct {
	*env
	broker    *Broker
	limits    *queueLimits
	requests  *requests
	sender    *sender
	streams   *streams
	transfers *transfers

	queue []write
	sent  int // queue[:sent] are the batch that is under way
	limit int // writes of the next batch; 0: batchWrites. It shrinks until a refused write stands alone.
}

// write is one message for the stream of messages. It has either a written entry, or the last three fields.
type write struct {
	message.Message            // owned; Header has only lines
	joined          bool       // the next write has to be in the same batch
	alone           bool       // the stream may have the message id of the entry, and would refuse a whole batch
	resend          *sentBatch // begins with this write; nil: none
	written         written

	inflight *inflight // whose claim has to be the last one (I8)
	cause    *Job      // has changed the received ids; nil: none
	stored   func(seq uint64, err error)
}

// sentBatch is a batch that the stream may have. It can be sent again only as a whole.
type sentBatch struct {
	id     string
	writes int
}

// Limits of a batch. The writes of one chunk of a message may exceed the bytes.
const (
	batchWrites = 1000
	batchBytes  = 1 << 20
)

var errFenced = errors.New("another connection has claimed the session")

func (w *write) cost() int { return w.Size() + requestCost }

// add adds a write. Its message is borrowed.
func (wr *writer) add(w write) {
	w.Message = w.Clone()
	wr.requests.writing += w.cost()
	wr.queue = append(wr.queue, w)
}

// writeProgress replaces the received ids or the window of a session. payload is borrowed. cause may be nil.
func (wr *writer) writeProgress(s *session, token string, payload []byte, cause *Job, stored func(seq uint64, err error)) {
	lines := codec.AppendHeaderLine(nil, "Nats-Rollup", "sub")
	lines = codec.AppendHeaderLine(lines, "Nats-Expected-Last-Subject-Sequence", strconv.FormatUint(s.inflight.claim, 10))
	lines = codec.AppendHeaderLine(lines, "Nats-Expected-Last-Subject-Sequence-Subject", wr.streams.subjectOf(s, claimToken))
	if token == receivedToken {
		lines = s.inflight.keys.appendLine(lines)
	}
	m := message.Message{Subject: []byte(wr.streams.subjectOf(s, token)), Header: lines, Payload: payload}
	wr.add(write{Message: m, inflight: s.inflight, cause: cause, stored: stored})
}

// unitEnd returns the end of the joined writes that begin at from, and whether they must not be sent: their progress or lease
// is lost, or an earlier message of their publisher has failed (I7).
func (wr *writer) unitEnd(from int) (end int, lost bool) {
	for end = from; wr.queue[end].joined; end++ {
	}
	f := wr.queue[end].inflight
	j := cmp.Or(wr.queue[from].written.job, wr.queue[end].cause)
	return end + 1, (f != nil && f.lost) || (j != nil && ((j.QoS > 0 && j.Answer != 0 && j.Conn.failed) || j.lease.fenced()))
}

// early reports whether w has the packet id of a QoS 2 message whose retained message may still fail. With the id in the
// stream, the next server would acknowledge the client's second attempt without storing anything.
func (w *write) early() bool { return w.cause != nil && w.cause.retaining }

// sendNext starts the next batch, unless one is under way.
func (wr *writer) sendNext() {
	for wr.sent == 0 && len(wr.queue) > 0 {
		if batch := wr.queue[0].resend; batch != nil {
			wr.queue[0].resend = nil
			wr.sent = batch.writes
			wr.sendBatch(batch.id)
			return
		}
		if end, lost := wr.unitEnd(0); lost {
			wr.finish(end, 0, errFenced)
			continue
		}
		wr.sent = wr.nextBatch()
		if wr.sent == 0 {
			return
		}
		wr.sendBatch(wr.newMessageID())
	}
}

// nextBatch returns the number of writes for the next batch. The first ones are not lost.
func (wr *writer) nextBatch() (n int) {
	wr.limit = cmp.Or(wr.limit, batchWrites)
	for size := 0; n < len(wr.queue) && size < batchBytes; {
		end, lost := wr.unitEnd(n)
		if lost || wr.queue[end-1].early() || (n > 0 && end > wr.limit) {
			break
		}
		if wr.queue[n].alone {
			return max(n, 1)
		}
		for ; n < end; n++ {
			size += wr.queue[n].Size()
		}
	}
	return n
}

// sendBatch sends the writes that are under way as one request, with the message id id.
//
// The batch id is always new. The stream may still hold the first parts of an earlier batch with the same message id but
// other writes, and must not complete it with parts of this one.
func (wr *writer) sendBatch(id string) {
	batchID := wr.newMessageID()
	again := &repetition{send: func(reply []byte, request uint64) { wr.publishBatch(batchID, id, reply, request) }}
	wr.requests.start(request{again: again, stored: func(seq uint64, err error) {
		_, refused := errors.AsType[*api.Error](err)
		n := wr.sent
		switch first, _ := wr.unitEnd(0); {
		case errors.Is(err, api.ErrAtomicPublishContainsDuplicateMessage) && n > 1 && slices.ContainsFunc(wr.queue[:n], write.identified):
			wr.separateIdentified(id)
			return
		case err == nil || errors.Is(err, api.ErrAtomicPublishContainsDuplicateMessage):
			wr.limit = min(2*wr.limit, batchWrites)
			err = nil
		case refused && again.count > 0: // another attempt may still be stored
			wr.sendBatch(id)
			return
		case !refused: // later writes must not overtake these
			n = len(wr.queue)
		case first < n:
			wr.limit, n = n/2, 0
		case errors.Is(err, api.ErrStreamWrongLastSequence):
			err = errFenced
		}
		wr.sent = 0
		wr.finish(n, seq, err)
	}})
}

func (w write) identified() bool { return w.written.identified }

// separateIdentified handles a batch with a duplicate, which may be the batch itself or one of its entries. The entries with
// message ids go first, one at a time. All other writes follow as one batch with the same message id.
func (wr *writer) separateIdentified(id string) {
	var identified, others []write
	for _, w := range wr.queue[:wr.sent] {
		w.alone = w.identified()
		if w.alone {
			identified = append(identified, w)
		} else {
			others = append(others, w)
		}
	}
	if len(others) > 0 {
		others[0].resend = &sentBatch{id, len(others)}
	}
	copy(wr.queue, append(identified, others...))
	wr.sent = 0
}

// replaced returns the indexes of the writes of progress that a later one of the same batch replaces.
func replaced(batch []write) (indexes map[int]bool) {
	var last map[string]int
	for i := range batch {
		if batch[i].inflight == nil {
			continue
		}
		if last == nil {
			last = make(map[string]int)
			indexes = make(map[int]bool)
		}
		if before, ok := last[string(batch[i].Subject)]; ok {
			indexes[before] = true
		}
		last[string(batch[i].Subject)] = i
	}
	return indexes
}

func (wr *writer) publishBatch(batchID, messageID string, reply []byte, request uint64) {
	writes := wr.queue[:wr.sent]
	batch := atomicBatch{id: batchID}
	skipped := replaced(writes)
	named := false
	for i := range writes {
		if skipped[i] {
			continue
		}
		w := &writes[i]
		header := batch.appendLines(append(codec.AppendHeaderStart(wr.header[:0]), w.Header...))
		if !named && !w.written.identified {
			named = true
			header = codec.AppendHeaderLine(header, "Nats-Msg-Id", messageID)
		}
		if i < len(writes)-1 {
			wr.header = codec.AppendHeaderEnd(header)
			wr.attempt(w.Subject, nil, wr.header, w.Payload, 0)
			continue
		}
		wr.header = codec.AppendHeaderEnd(codec.AppendHeaderLine(header, "Nats-Batch-Commit", "1"))
		wr.attempt(w.Subject, reply, wr.header, w.Payload, request)
	}
}

// finish ends the first n writes. seq is the last sequence of their batch; it is 0 if an earlier attempt has stored the batch.
func (wr *writer) finish(n int, seq uint64, err error) {
	done := wr.queue[:n]
	if wr.queue = wr.queue[n:]; len(wr.queue) == 0 {
		wr.queue = nil
	}
	wr.streams.noteDurable(seq)
	if err != nil {
		wr.complain("store a message or the progress of a session", err)
	}
	for i := range done {
		one := &done[i]
		wr.requests.writing -= one.cost()
		if one.stored != nil {
			one.stored(seq, err)
			continue
		}
		if s := one.written.session; seq == 0 || s.stopPushes == nil { // the push may be missing
			wr.sender.readAgain(s)
		}
		if s := one.written.session; err == nil && s.stopPushes == nil {
			wr.limits.grown(s, len(one.Payload))
		}
		if err != nil {
			one.written.entryFailed(err)
		} else {
			wr.transfers.passLate(&one.written)
		}
		wr.broker.finish(one.written.job, err)
	}
	clear(done)
}

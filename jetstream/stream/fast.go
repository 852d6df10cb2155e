package stream

import (
	"bytes"
	"math"
	"strconv"

	"peregrine/jetstream/api"
	"peregrine/jetstream/internal/base/nanos"
)

// Fast ingest lets a publisher send messages without waiting for each ack. The
// reply subject describes the batch, and the stream acknowledges only some messages:
//
//	<inbox…>.<batch id>.<flow>.<gap>.<sequence>.<operation>.$FI
//
// flow is the number of messages that the publisher sends at most without an ack.
// gap says whether the batch continues after missing messages (ok) or ends (fail).
const fastSuffix = ".$FI"

// isFast reports whether a message belongs to fast ingest.
func isFast(reply []byte) bool {
	n := len(reply) - len(fastSuffix)
	return n > 0 && string(reply[n:]) == fastSuffix
}

// fastOp is the operation of a message in its batch.
type fastOp uint8

const (
	fastStart fastOp = iota
	fastAppend
	fastCommit
	fastEnd // commits the batch; the message itself is not stored
	fastPing
)

// fastReply is a parsed reply subject.
type fastReply struct {
	id    []byte // borrowed
	seq   uint64
	flow  uint16
	gapOK bool
	op    fastOp
}

// flowDefault is the flow of a publisher that asks for none. flowMost is the flow of the
// only batch of a stream.
const (
	flowDefault = 10
	flowMost    = 500
)

// parseFastReply parses a reply subject that ends with fastSuffix.
func parseFastReply(reply []byte) (r fastReply, ok bool) {
	rest := reply[:len(reply)-len(fastSuffix)]
	var fields [5][]byte // operation, sequence, gap, flow, id
	for i := range fields {
		dot := bytes.LastIndexByte(rest, '.')
		if dot < 0 {
			return r, false
		}
		fields[i], rest = rest[dot+1:], rest[:dot]
	}
	op, err := strconv.ParseUint(string(fields[0]), 10, 64)
	if err != nil || op > uint64(fastPing) {
		return r, false
	}
	r.op = fastOp(op)
	r.id = fields[4]
	r.seq, err = strconv.ParseUint(string(fields[1]), 10, 64)
	if err != nil || r.seq == 0 || r.seq == math.MaxUint64 {
		return r, false
	}
	switch {
	case r.op == fastStart && r.seq != 1, (r.op == fastAppend || r.op == fastEnd) && r.seq == 1:
		return r, false
	case string(fields[2]) == "ok":
		r.gapOK = true
	case string(fields[2]) != "fail":
		return r, false
	}
	r.flow = flowDefault
	if flow, err := strconv.ParseInt(string(fields[3]), 10, 64); err == nil && flow > 0 {
		r.flow = uint16(min(flow, math.MaxUint16))
	}
	return r, true
}

// A fastBatch is open until its publisher commits, leaves a gap that ends it, or
// stays silent for too long. Its messages are stored as they arrive.
type fastBatch struct {
	id       string
	gapOK    bool
	most     uint16 // largest flow that the publisher supports
	flow     uint16 // number of messages between two acks
	told     uint64 // sequence, within the batch, in the last ack
	last     uint64 // sequence of the last message within the batch
	seq      uint64 // stream sequence of the last stored message
	deadline int64
	unsaved  bool   // in Batches.unsaved
	active   bool   // this leader has had a message of the batch
	reply    []byte // of the last message; only for a replicated stream
}

// publishFast handles a message of fast ingest. It returns the last ack of a batch;
// all other acks are in out.
func (s *Stream) publishFast(m *Message, now int64, out *Effects) (api.PubAck, AckForm) {
	if err := s.decider.checkBatch(m, s.config.AllowBatched, api.ErrBatchPublishDisabled); err != nil {
		return refuse(err), FullAck
	}
	r, ok := parseFastReply(m.Reply)
	if !ok {
		return refuse(api.ErrBatchPublishInvalidPattern.Err()), FullAck
	}
	if len(r.id) > batchIDMost {
		return refuse(api.ErrBatchPublishInvalidBatchID.Err()), FullAck
	}
	b, err := s.batches.fastBatch(&r)
	if err != nil {
		return refuse(err), FullAck
	}
	s.batches.renew(b, m.Reply, now)
	msg := *m
	if s.decider.header.Has(api.HeaderRequiredAPILevel) {
		if api.LevelTooHigh(s.decider.header.Value(m.Header, api.HeaderRequiredAPILevel)) {
			s.batches.dropFast(b)
			return refuse(api.ErrRequiredApiLevel.Err()), FullAck
		}
		msg.Header = s.decider.withoutLevel(m)
		s.decider.read(msg.Header)
	}
	if r.op == fastPing {
		return s.batches.ping(b, &r, m.Reply, out)
	}
	if r.seq != b.last+1 {
		out.gap(m.Reply, b.last+1, r.seq)
		if !b.gapOK || r.seq <= b.last {
			return s.batches.endFast(b)
		}
		b.last = r.seq - 1
	}
	if r.op == fastEnd {
		return s.batches.endFast(b)
	}
	b.last++
	if r.seq == 1 && r.op != fastCommit {
		out.flow(m.Reply, 0, b.flow)
	}
	return s.storeFast(b, &r, &msg, now, out)
}

// storeFast stores the message, or returns the reason why not. It skips
// duplicates.
func (s *Stream) storeFast(b *fastBatch, r *fastReply, m *Message, now int64, out *Effects) (api.PubAck, AckForm) {
	ack := s.decider.decide(m, now, nil)
	if ack.Error == nil && !ack.Duplicate {
		s.carryOut(m, &ack, out)
	}
	commit := r.op == fastCommit
	first := !b.gapOK && b.last == 1
	switch {
	case inDoubt(&ack):
		s.batches.dropFast(b)
		return ack, NoAck
	case ack.Duplicate:
		s.batches.pace(b, m.Reply, out)
		if commit && first {
			s.batches.dropFast(b)
			ack.Batch = b.id
			ack.Count = r.seq
			return ack, FullAck
		}
	case ack.Error == nil:
		b.seq = ack.Seq
		if !commit {
			s.batches.pace(b, m.Reply, out)
		}
	case first:
		s.batches.dropFast(b)
		return ack, FullAck
	default:
		out.failure(m.Reply, r.seq, ack.Error)
		if b.gapOK && !commit {
			return api.PubAck{}, NoAck
		}
		b.last--
		commit = true
	}
	if commit {
		return s.batches.endFast(b)
	}
	return api.PubAck{}, NoAck
}

// fastBatch returns the batch of a message. The first message creates it.
func (bs *Batches) fastBatch(r *fastReply) (*fastBatch, *api.Error) {
	if b := bs.fast[string(r.id)]; b != nil {
		return b, nil
	}
	limits := &bs.options.Batches
	switch {
	case r.seq != 1 || r.op == fastPing:
		return nil, api.ErrBatchPublishUnknownBatchID.Err()
	case len(bs.fast) >= limits.perStream(fastPerStream) || !limits.FastSlots.take(1):
		return nil, api.ErrBatchPublishTooManyInflight.Err()
	}
	b := &fastBatch{id: string(r.id), gapOK: r.gapOK, most: r.flow, flow: min(flowMost, r.flow)}
	if bs.fast == nil {
		bs.fast = make(map[string]*fastBatch)
	}
	bs.fast[b.id] = b
	if len(bs.fast) > 1 {
		b.flow = 1 // it grows when other batches use less
	}
	return b, nil
}

// renew records that a message of a batch has arrived.
func (bs *Batches) renew(b *fastBatch, reply []byte, now int64) {
	b.deadline = nanos.Add(now, bs.options.Batches.Timeout)
	bs.expect(b.deadline)
	b.active = true
	bs.noteFast(b)
	if bs.options.IDs != nil {
		b.reply = append(b.reply[:0], reply...)
	}
}

func (bs *Batches) dropFast(b *fastBatch) {
	delete(bs.fast, b.id)
	bs.noteFast(b)
	bs.options.Batches.FastSlots.give(1)
}

// endFast acknowledges the stored messages and removes the batch.
func (bs *Batches) endFast(b *fastBatch) (api.PubAck, AckForm) {
	bs.dropFast(b)
	return api.PubAck{Seq: b.seq, Batch: b.id, Count: b.last}, FullAck
}

// ping replies to a publisher that asks for the progress of its batch. r.seq is the last
// message that it has sent.
func (bs *Batches) ping(b *fastBatch, r *fastReply, reply []byte, out *Effects) (api.PubAck, AckForm) {
	if r.seq > b.last {
		out.gap(reply, b.last+1, r.seq+1)
		if !b.gapOK {
			return bs.endFast(b)
		}
		b.last = r.seq
		if bs.pace(b, reply, out) {
			return api.PubAck{}, NoAck
		}
	}
	out.flow(reply, b.told, b.flow)
	return api.PubAck{}, NoAck
}

// pace sends an ack if the publisher may need one to continue, and reports whether it
// has done so. It moves the flow towards an equal share for all batches of the stream.
func (bs *Batches) pace(b *fastBatch, reply []byte, out *Effects) bool {
	flow := uint64(b.flow)
	if b.last < b.told+flow {
		return false
	}
	b.told += (b.last - b.told) / flow * flow
	share := min(uint16(max(flowMost/len(bs.fast), 1)), b.most)
	if b.flow < share {
		b.flow = min(2*b.flow, share)
	} else {
		b.flow = max(b.flow/2, share)
	}
	out.flow(reply, b.told, b.flow)
	return true
}

// flow tells a publisher that all messages up to seq in its batch are handled, and how
// many it may send until the next ack.
func (e *Effects) flow(reply []byte, seq uint64, msgs uint16) {
	e.frame(reply, `{"type":"ack","seq":`, seq, `,"msgs":`, uint64(msgs), nil)
}

// gap tells a publisher that the messages from expected up to seq are missing.
func (e *Effects) gap(reply []byte, expected, seq uint64) {
	e.frame(reply, `{"type":"gap","last_seq":`, expected, `,"seq":`, seq, nil)
}

// failure tells a publisher that a message was refused.
func (e *Effects) failure(reply []byte, seq uint64, err *api.Error) {
	e.frame(reply, `{"type":"err","seq":`, seq, `,"error":`, 0, err)
}

func (e *Effects) frame(reply []byte, one string, first uint64, two string, second uint64, err *api.Error) {
	from := len(e.memory)
	e.memory = append(e.memory, reply...)
	subject := e.cut(from)
	from = len(e.memory)
	e.memory = append(strconv.AppendUint(append(e.memory, one...), first, 10), two...)
	if err != nil {
		e.memory = err.AppendJSON(e.memory)
	} else {
		e.memory = strconv.AppendUint(e.memory, second, 10)
	}
	e.memory = append(e.memory, '}')
	e.Publishes = append(e.Publishes, Outgoing{Subject: subject, Payload: e.cut(from)})
}

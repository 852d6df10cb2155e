package stream

import (
	"maps"
	"math"
	"slices"
	"strconv"
	"time"

	"peregrine/internal/base/memory"
	"peregrine/jetstream/api"
	"peregrine/jetstream/internal/base/fastpath"
	"peregrine/jetstream/internal/base/nanos"
	"peregrine/jetstream/store"
)

// BatchLimits are the limits on batches of all streams of a server. Zero fields have
// defaults.
type BatchLimits struct {
	MaxMsgs     int           // in an atomic batch; default 1,000
	Timeout     time.Duration // time without a message after which a batch is abandoned; default 10 s
	PerStream   int           // open batches; default 50 atomic and 1,000 fast ones
	AtomicSlots *Slots        // nil: no limit
	FastSlots   *Slots
	// Memory limits the bytes of messages that wait for their commit; nil is no limit.
	Memory *Slots
	// ReplicatedMemory is a further limit for streams with replicas. At the commit, each replica holds a batch several times.
	ReplicatedMemory *Slots
	// Account, if set, counts the bytes of the stream's account.
	Account *memory.Account
}

func (l BatchLimits) withDefaults() BatchLimits {
	if l.MaxMsgs <= 0 {
		l.MaxMsgs = 1000
	}
	if l.Timeout <= 0 {
		l.Timeout = 10 * time.Second
	}
	return l
}

// perStream returns the number of batches of one kind that a stream may have
// open.
func (l *BatchLimits) perStream(own int) int {
	if l.PerStream > 0 {
		return l.PerStream
	}
	return own
}

// Slots is a limit that all streams of a server share.
type Slots struct {
	Most   int64
	used   memory.Counter
	budget *memory.Budget
}

// Within makes the slots bytes of a budget, before their first use. A hard limit may then grant less than Most.
func (s *Slots) Within(b *memory.Budget) {
	s.budget = b
	s.used.Attach(b.Pool(memory.Batches))
}

func (s *Slots) take(n int64) bool { return s.takeFor(nil, n) }

// takeFor lets an account with few bytes exceed the limit by a quarter, so that the batches of another one cannot starve it. a may be nil.
func (s *Slots) takeFor(a *memory.Account, n int64) bool {
	if s == nil {
		return true
	}
	most := s.Most
	if s.budget.Hard() {
		most = min(most, s.budget.Pool(memory.Batches).Limit())
	}
	if a != nil && a.Used(memory.Batches)+n <= most/4 {
		most += most / 4
	}
	if s.used.Add(n) <= most {
		return true
	}
	s.used.Add(-n)
	return false
}

func (s *Slots) give(n int64) {
	if s != nil {
		s.used.Add(-n)
	}
}

const (
	batchIDMost     = 64 // bytes
	atomicPerStream = 50
	fastPerStream   = 1000
	// replicatedBatchBytes bounds the open atomic batches of a stream with replicas. They may all commit at once, and
	// then travel as one change, which each replica holds in memory and perhaps in a checkpoint.
	replicatedBatchBytes = 256 << 20
)

// Batches holds the open batches of a stream. It stores no message: the stream does, at a commit or as a fast batch arrives.
//
// Invariant: BatchLimits bounds its memory, and a batch that ends gives back all that it has taken. assertParts checks that.
type Batches struct {
	*environment
	atomic  []*atomicBatch
	bytes   int // of the messages in atomic
	fast    map[string]*fastBatch
	unsaved []*fastBatch // these have changed or ended since Save
	due     int64        // lower bound of all deadlines; 0: no batches
}

// expect records the deadline of a new batch.
func (bs *Batches) expect(deadline int64) {
	if bs.due == 0 || deadline < bs.due {
		bs.due = deadline
	}
}

// An atomicBatch collects messages until the last one commits all of them. Until then
// they are not visible.
type atomicBatch struct {
	id       string
	last     uint64 // sequence of the last message within the batch
	buffer   *batchBuffer
	headers  api.HeaderSet // of all messages
	deadline int64

	replicated int64 // its part of BatchLimits.ReplicatedMemory
}

// batchBuffer holds the messages of a batch.
type batchBuffer struct {
	bytes    []byte // subject, header and payload of each message
	messages []batchMessage
}

// batchMessage describes a message in a batchBuffer.
type batchMessage struct {
	subject, header, payload uint32 // lengths
	headers                  api.HeaderSet
	plain                    bool // the header has only lines of the batch and of the application
}

// batchMessageBytes is the size of a batchMessage, for limits.
const batchMessageBytes = 20

// next returns message i, whose bytes begin at from, and the end of these bytes.
func (r *batchBuffer) next(i, from int) (m Message, end int) {
	p := &r.messages[i]
	header := from + int(p.subject)
	payload := header + int(p.header)
	end = payload + int(p.payload)
	return Message{Subject: r.bytes[from:header:header], Header: r.bytes[header:payload:payload], Payload: r.bytes[payload:end:end]}, end
}

// batchHeaders are the headers that belong to a batch. They set no conditions for a message.
var batchHeaders = api.SetOf(api.HeaderBatchID, api.HeaderBatchSeq, api.HeaderBatchCommit)

// plainBatch reports whether messages of an atomic batch with these headers take the path fastpath.PlainBatch.
func (d *Decider) plainBatch(headers api.HeaderSet) bool {
	return !headers.Any(^batchHeaders) && !d.forbidden.Has(fastpath.PlainBatch)
}

// publishAtomic handles a message of an atomic batch.
func (s *Stream) publishAtomic(m *Message, now int64, out *Effects) (api.PubAck, AckForm) {
	if err := s.decider.checkBatch(m, s.config.AllowAtomic, api.ErrAtomicPublishDisabled); err != nil {
		return refuse(err), FullAck
	}
	b, err := s.batches.stage(m, &s.decider.header, s.decider.withoutLevel(m), now, out)
	if err != nil {
		return refuse(err), FullAck
	}
	if !s.decider.header.Has(api.HeaderBatchCommit) {
		return api.PubAck{}, EmptyAck
	}
	size := uint64(len(b.buffer.messages))
	ack := s.commit(b, size < b.last, now, out)
	s.batches.drop(b, "", out, nil)
	if ack.Error == nil {
		ack.Batch = b.id
		ack.Count = size
	}
	return ack, FullAck
}

// withoutLevel returns the parsed header of a message of a batch without its required API level. It is valid until the next call.
func (d *Decider) withoutLevel(m *Message) []byte {
	if !d.header.Has(api.HeaderRequiredAPILevel) {
		return m.Header
	}
	d.buffer.batch = d.storedHeader(d.buffer.batch, m, api.SetOf(api.HeaderRequiredAPILevel))
	return d.buffer.batch
}

// stage adds m, whose header h has parsed, to its atomic batch, unless m only ends that batch. stored is the header to keep.
func (bs *Batches) stage(m *Message, h *api.Headers, stored []byte, now int64, out *Effects) (*atomicBatch, *api.Error) {
	id := h.Value(m.Header, api.HeaderBatchID)
	if len(id) > batchIDMost {
		return nil, api.ErrAtomicPublishInvalidBatchID.Err()
	}
	seq, _ := h.Uint(m.Header, api.HeaderBatchSeq)
	if !h.Has(api.HeaderBatchSeq) || seq == math.MaxUint64 {
		return nil, api.ErrAtomicPublishMissingSeq.Err()
	}
	value := h.Value(m.Header, api.HeaderBatchCommit)
	commit := h.Has(api.HeaderBatchCommit)
	end := string(value) == "eob"
	size := seq // without a message that only ends the batch
	if end {
		size--
	}
	b, err := bs.atomicBatch(id, seq, size, out)
	if err != nil {
		return nil, err
	}
	b.deadline = nanos.Add(now, bs.options.Batches.Timeout)
	bs.expect(b.deadline)
	b.last++
	switch {
	case commit && !end && string(value) != "1":
		err = bs.drop(b, "", out, api.ErrAtomicPublishInvalidBatchCommit.Err())
	case h.Has(api.HeaderRequiredAPILevel) && api.LevelTooHigh(h.Value(m.Header, api.HeaderRequiredAPILevel)):
		err = bs.drop(b, "unsupported", out, api.ErrRequiredApiLevel.Err())
	case b.last != seq || (seq == 1 && end):
		err = bs.drop(b, "incomplete", out, api.ErrAtomicPublishIncompleteBatch.Err())
	case size > uint64(bs.options.Batches.MaxMsgs):
		err = bs.drop(b, "large", out, bs.tooLarge())
	case !end && !bs.add(b, m, h, stored), bs.options.IDs != nil && bs.bytes > replicatedBatchBytes:
		err = bs.drop(b, "large", out, api.ErrAtomicPublishTooManyInflight.Err())
	}
	return b, err
}

// checkBatch makes the checks that are the same for both kinds of batches.
func (d *Decider) checkBatch(m *Message, allowed bool, disabled api.Code) *api.Error {
	if err := d.checkLimits(m, len(m.Header)+len(m.Payload)); err != nil {
		return err
	}
	if !allowed {
		return disabled.Err()
	}
	return nil
}

func (bs *Batches) tooLarge() *api.Error {
	return api.ErrAtomicPublishTooLargeBatch.With(strconv.Itoa(bs.options.Batches.MaxMsgs))
}

// atomicBatch returns the batch of a message. The first message creates it.
func (bs *Batches) atomicBatch(id []byte, seq, size uint64, out *Effects) (*atomicBatch, *api.Error) {
	limits := &bs.options.Batches
	if b := bs.find(id); b != nil {
		return b, nil
	}
	switch {
	case seq != 1 && size > uint64(limits.MaxMsgs):
		return nil, bs.tooLarge()
	case seq != 1:
		return nil, api.ErrAtomicPublishIncompleteBatch.Err()
	case len(bs.atomic) >= limits.perStream(atomicPerStream) || !limits.AtomicSlots.take(1):
		return nil, api.ErrAtomicPublishTooManyInflight.Err()
	}
	b := &atomicBatch{id: string(id), buffer: out.batchBuffer()}
	bs.atomic = append(bs.atomic, b)
	return b, nil
}

// add stores a message until the commit. It returns false if the server's
// memory for batches is used up.
func (bs *Batches) add(b *atomicBatch, m *Message, h *api.Headers, header []byte) bool {
	r := b.buffer
	size := len(m.Subject) + len(header) + len(m.Payload) + batchMessageBytes
	if !bs.options.Batches.Memory.takeFor(bs.options.Batches.Account, int64(size)) {
		return false
	}
	if bs.config.Replicas > 1 {
		if !bs.options.Batches.ReplicatedMemory.takeFor(bs.options.Batches.Account, int64(size)) {
			bs.options.Batches.Memory.give(int64(size))
			return false
		}
		b.replicated += int64(size)
	}
	bs.countBuffered(size)
	r.bytes = append(append(append(r.bytes, m.Subject...), header...), m.Payload...)
	r.messages = append(r.messages, batchMessage{
		uint32(len(m.Subject)), uint32(len(header)), uint32(len(m.Payload)), h.Set, !h.Status && !h.Set.Any(^batchHeaders),
	})
	b.headers |= h.Set
	return true
}

func (bs *Batches) countBuffered(bytes int) {
	bs.bytes += bytes
	if a := bs.options.Batches.Account; a != nil {
		a.Add(memory.Batches, int64(bytes))
	}
}

// drop removes a batch and returns err. If reason is set, an advisory
// reports it.
func (bs *Batches) drop(b *atomicBatch, reason string, out *Effects, err *api.Error) *api.Error {
	i := slices.Index(bs.atomic, b)
	bs.atomic = slices.Delete(bs.atomic, i, i+1)
	bs.options.Batches.AtomicSlots.give(1)
	size := len(b.buffer.bytes) + len(b.buffer.messages)*batchMessageBytes
	bs.options.Batches.Memory.give(int64(size))
	bs.options.Batches.ReplicatedMemory.give(b.replicated)
	bs.countBuffered(-size)
	out.reuse(b.buffer)
	b.buffer = nil
	if reason != "" {
		out.Abandoned = append(out.Abandoned, Abandoned{b.id, reason})
	}
	return err
}

// dropAtomic removes all atomic batches.
func (bs *Batches) dropAtomic(out *Effects) {
	for len(bs.atomic) > 0 {
		bs.drop(bs.atomic[0], "", out, nil)
	}
}

// Close frees the slots of the open batches, which end without an ack, and leaves the store to
// others. The stream must not be used afterwards.
func (s *Stream) Close() {
	s.batches.dropAtomic(new(Effects))
	s.options.Batches.FastSlots.give(int64(len(s.batches.fast)))
	s.batches = Batches{environment: &s.environment}
	s.messages.OnRemoved(nil)
}

// commit stores all messages of a batch or none. It first decides each message, taking the
// messages before it into account, and then applies all operations. Messages that the batch
// replaces are removed only after its last message is stored. So if a crash leaves a part of
// the batch in the log, no old message is lost, and the store removes that part.
func (s *Stream) commit(b *atomicBatch, end bool, now int64, out *Effects) (ack api.PubAck) {
	if b.headers.Any(api.SetOf(api.HeaderMsgID)) {
		if ack, decided := s.decider.checkBatchIDs(b.buffer, now); decided {
			return ack
		}
	}
	s.markAll(now, out) // a delete marker must not use up a sequence between the messages
	ops := &out.decided
	defer ops.reset()
	purges, last, err := s.decider.decideBatch(b, end, now, ops)
	if err != nil {
		return refuse(err)
	}
	plan := store.Plan{Batch: len(ops.list), Purges: appendFilters(nil, purges), Message: func(i int) store.Message {
		op := &ops.list[i]
		return store.Message{Subject: op.Subject, Header: op.Header, Payload: op.Payload}
	}}
	if err := s.messages.Prepared(plan, func() { ack = s.applyBatch(ops.list, purges, last, out) }); err != nil {
		return refuse(api.ErrStreamStoreFailed.WithError(err))
	}
	return ack
}

// decideBatch adds the operation for each message of b to ops. It returns the purges that follow them, and the last sequence. end
// means that a further message has ended the batch.
func (d *Decider) decideBatch(b *atomicBatch, end bool, now int64, ops *decided) (purges []Op, last store.Seq, _ *api.Error) {
	batch := &buffered{detailed: !d.plainBatch(b.headers)}
	_, last = d.messages.Bounds()
	for i, from := 0, 0; i < len(b.buffer.messages); i++ {
		var m Message
		m, from = b.buffer.next(i, from)
		if buffered := &b.buffer.messages[i]; buffered.plain {
			d.header.Set, d.header.Status = buffered.headers, false // nobody looks at the values
		} else {
			d.read(m.Header)
		}
		if d.header.Has(api.HeaderExpectedLastMsgID) {
			return nil, 0, api.ErrAtomicPublishUnsupportedHeaderBatch.With(api.HeaderExpectedLastMsgID.String())
		}
		if ack := d.decide(&m, now, batch); ack.Error != nil {
			return nil, 0, ack.Error
		}
		if end && i == len(b.buffer.messages)-1 && d.op.Kind == OpStore {
			d.setHeader(api.HeaderBatchCommit, "1")
		}
		last++
		op := ops.add(&d.op, &m)
		purges = appendReplaced(purges, op, last)
		op.Rollup = api.RollupNone
		op.Scheduler = nil
		batch.add(&d.op, &d.header)
	}
	if batch.tight {
		d.read(nil) // the headers of the last message say nothing about the batch, see ReplacesMQTTState
		if len(ops.list) > 1 {
			d.op = Op{} // the same for MovesMQTTEntry
		}
		if err, _ := d.roomAfter(ops.list, purges, store.Amount{Msgs: uint64(batch.msgs), Bytes: batch.bytes}); err != nil {
			return nil, 0, err
		}
	}
	return purges, last, nil
}

// applyBatch stores the messages of a batch, which end at the sequence last, and then removes the messages that they replace.
func (s *Stream) applyBatch(ops, purges []Op, last store.Seq, out *Effects) (ack api.PubAck) {
	if err := s.messages.Together(len(ops)); err != nil {
		return refuse(api.ErrStreamStoreFailed.WithError(err))
	}
	for _, list := range [][]Op{ops, purges} {
		for i := range list {
			seq, _, err := s.change(&list[i], out)
			ack.Seq = max(ack.Seq, uint64(seq))
			if err != nil {
				return api.PubAck{Error: api.ErrStreamStoreFailed.WithError(err), Seq: ack.Seq} // the sequence shows that the batch may survive
			}
		}
	}
	return api.PubAck{Seq: uint64(last)}
}

// decided holds the operations of a batch that is being committed.
type decided struct {
	list   []Op
	memory []byte // the bytes of operations that were changed after their messages had come
}

// add adds op, the decision about m, and returns the copy. Its bytes are those of m, if they
// are the same, because op may refer to buffers that the next decision reuses.
func (d *decided) add(op *Op, m *Message) *Op {
	kept := *op
	if !same(op.Subject, m.Subject) || !same(op.Header, m.Header) || !same(op.Payload, m.Payload) {
		d.memory = kept.copyTo(d.memory)
	}
	d.list = append(d.list, kept)
	return &d.list[len(d.list)-1]
}

// same reports whether a and b are the same memory.
func same(a, b []byte) bool { return len(a) == len(b) && (len(a) == 0 || &a[0] == &b[0]) }

// opsMost is the number of operations for which decided keeps memory.
const opsMost = 1000

func (d *decided) reset() {
	clear(d.list)
	d.list = d.list[:0]
	d.memory = d.memory[:0]
	if cap(d.list) > 2*opsMost {
		d.list = nil
	}
	if cap(d.memory) > bufferBytesMost {
		d.memory = nil
	}
}

// appendReplaced appends purge operations for the messages that op replaces by a rollup
// or by ending a schedule.
func appendReplaced(dst []Op, op *Op, seq store.Seq) []Op {
	switch op.Rollup {
	case api.RollupSubject:
		dst = append(dst, Op{Kind: OpPurge, Time: op.Time, Subject: op.Subject, Seq: seq})
	case api.RollupAll:
		dst = append(dst, Op{Kind: OpPurge, Time: op.Time, Seq: seq})
	}
	if len(op.Scheduler) > 0 {
		dst = append(dst, Op{Kind: OpPurge, Time: op.Time, Subject: op.Scheduler})
	}
	return dst
}

// buffered holds the changes that earlier messages of a batch will make. Later
// messages are checked against them.
type buffered struct {
	detailed bool // a message or the stream's configuration needs ids or subjects
	tight    bool // the batch fits only if it makes room, see roomAfter
	msgs     int
	bytes    uint64 // reported sizes
	size     uint64 // of the message that was decided last
	total    *total // new total of the counter that was decided last
	ids      map[string]bool
	subjects map[string]*bufferedSubject
}

type bufferedSubject struct {
	msgs     int
	schedule bool   // the last message is a schedule
	counter  *total // total after the last message
}

func (b *buffered) hasID(id []byte) bool { return b.ids[string(id)] }

// wrote reports whether the batch has a message with this subject.
func (b *buffered) wrote(subject []byte) bool { return b.subjects[string(subject)] != nil }

// add records the message that was decided last.
func (b *buffered) add(op *Op, h *api.Headers) {
	b.msgs++
	b.bytes += b.size
	if !b.detailed {
		return
	}
	if b.subjects == nil {
		b.ids = make(map[string]bool)
		b.subjects = make(map[string]*bufferedSubject)
	}
	if len(op.ID) > 0 {
		b.ids[string(op.ID)] = true
	}
	v := b.subjects[string(op.Subject)]
	if v == nil {
		v = &bufferedSubject{}
		b.subjects[string(op.Subject)] = v
	}
	v.msgs++
	v.schedule = h.Has(api.HeaderSchedule)
	if b.total != nil {
		v.counter, b.total = b.total, nil
	}
}

// admitBuffered checks the stream's limits for the message of a batch that is being decided. It returns an error if the message's
// subject is full.
func (d *Decider) admitBuffered(b *buffered) error {
	c := d.config
	b.size = d.messages.SizeOf(&store.Message{Subject: d.op.Subject, Header: d.op.Header, Payload: d.op.Payload})
	if c.Discard != api.DiscardNew {
		return nil
	}
	if d.overflow(store.Amount{Msgs: uint64(b.msgs) + 1, Bytes: b.bytes + b.size}, store.Amount{}) != nil {
		b.tight = true
	}
	if !c.DiscardNewPerSubject || d.header.Has(api.HeaderRollup) {
		return nil
	}
	on := uint64(0)
	d.messages.Subjects(store.NewFilter(string(d.op.Subject)), func(_ string, msgs uint64) bool {
		on += msgs
		return true
	})
	if v := b.subjects[string(d.op.Subject)]; v != nil {
		on += uint64(v.msgs)
	}
	if on >= uint64(c.MaxMsgsPerSubject) {
		return store.ErrMaxMsgsPerSubject
	}
	return nil
}

// expire abandons batches that have received no message for too long.
func (bs *Batches) expire(now int64, out *Effects) {
	if bs.due == 0 || now < bs.due {
		return
	}
	bs.due = 0
	for _, b := range slices.Clone(bs.atomic) {
		if now >= b.deadline {
			bs.drop(b, "timeout", out, nil)
		} else {
			bs.expect(b.deadline)
		}
	}
	for _, id := range slices.Sorted(maps.Keys(bs.fast)) {
		if b := bs.fast[id]; now >= b.deadline {
			bs.dropFast(b)
		} else {
			bs.expect(b.deadline)
		}
	}
}

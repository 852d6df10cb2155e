package stream

import (
	"bytes"
	"errors"
	"strconv"
	"time"

	"peregrine/codec"
	"peregrine/internal/base/invariant"
	"peregrine/jetstream/api"
	"peregrine/jetstream/internal/base/fastpath"
	"peregrine/jetstream/internal/state/serverheaders"
	"peregrine/jetstream/store"
	"peregrine/sublist/transform"
)

// A Decider checks one message at a time against the configuration and the content of its stream. It turns an accepted message into an
// operation, which the stream applies.
//
// Invariant: it changes no message, no id and no member (I1). assertNothingStored checks that in builds with the tag invariants.
type Decider struct {
	*environment
	ids     *IDs
	members *members

	transform *transform.Transform // for incoming subjects; nil: none
	forbidden fastpath.Paths       // by config

	// These fields hold the message that is being decided.
	op     Op
	header api.Headers
	buffer buffers
}

// buffers holds memory that each decision reuses.
type buffers struct {
	subject []byte
	header  []byte
	spare   []byte // second buffer, for rewriting header
	payload []byte
	batch   []byte
	copyID  []byte

	forwarded []byte
}

// recordBytesMax bounds a message in files, including the reported overhead of a
// record.
const recordBytesMax = 32 << 20

// forget drops the operation of a message: it refers to memory that others share.
func (d *Decider) forget(m *Message) {
	if m.Decision != nil {
		*m.Decision = Decision{string(d.op.Subject), d.op.Kind == OpSkip}
	}
	d.op = Op{}
}

// read parses header into d.header.
func (d *Decider) read(header []byte) {
	d.header.Set = 0
	d.header.Status = false
	if len(header) > 0 {
		d.header.Parse(header)
	}
}

// decide checks a message whose headers are parsed. If the message is accepted, d.op is the
// operation that stores it. batch holds the changes by earlier messages of its atomic
// batch, or is nil.
func (d *Decider) decide(m *Message, now int64, batch *buffered) (ack api.PubAck) {
	if invariant.Enabled {
		defer d.assertNothingStored(d.messages.Bounds())
	}
	op := &d.op
	h := &d.header
	*op = Op{}
	op.Kind = OpStore
	op.Time = now
	op.Subject = m.Subject
	op.Header = m.Header
	op.Payload = m.Payload
	if d.transform != nil && !m.marker {
		op.Subject = d.transformed(op.Subject)
	}
	copied := false
	if batch == nil && h.Has(api.HeaderMsgID) {
		if ack, decided := d.checkID(m, now); decided {
			return ack
		}
		copied = d.isCopy(m)
	}
	if err := d.checkSize(m, m.Sourced || m.hasPath); err != nil {
		return refuse(err)
	}
	if len(op.Header) > 0 {
		if h.NeedsStrip() && (h.Status || !d.keepsSender(m)) {
			d.rewrite(m)
		}
	}
	if batch != nil {
		if err := d.checkBuffered(m, batch); err != nil {
			return refuse(err)
		}
		return api.PubAck{Error: d.checkRoom(m, batch)}
	}
	if err := d.checkConditions(m); err != nil {
		return refuse(err)
	}
	if err := d.checkLate(m, nil); err != nil {
		return refuse(err)
	}
	if d.config.AllowMsgCounter {
		value, err := d.count(m, nil)
		if err != nil {
			return refuse(err)
		}
		ack.Value = value
	}
	if err := d.checkLimits(m, op.limitedSize(d.config.MaxMsgSize, m.Sourced || m.hasPath)); err != nil { // with what was added
		return refuse(err)
	}
	if err := d.checkRoom(m, nil); err != nil {
		return refuse(err)
	}
	if copied {
		op.ID = d.buffer.copyID
	}
	return ack
}

// transformed returns the subject with which a message is stored. It is valid until the next call.
func (d *Decider) transformed(subject []byte) []byte {
	if d.transform == nil || !d.transform.Matches(subject) {
		return subject
	}
	d.buffer.subject = d.transform.Apply(d.buffer.subject[:0], subject, d.options.Random)
	return d.buffer.subject
}

// rollsUp reports whether a message may remove earlier ones.
func (d *Decider) rollsUp() bool { return d.config.AllowRollup && !d.config.DenyPurge }

// checkSize checks the limits that do not depend on headers.
func (d *Decider) checkSize(m *Message, sourced bool) *api.Error {
	const overhead = 34
	op := &d.op
	size := len(op.Header) + len(op.Payload)
	if (d.config.Storage == api.StorageFile && size+len(op.Subject)+overhead > recordBytesMax) ||
		size+len(op.Subject)+2*overhead > store.RecordBytesMax { // the store cannot refuse a part of a batch
		return api.ErrStreamStoreFailed.With("message too large")
	}
	if err := d.checkLimits(m, op.limitedSize(d.config.MaxMsgSize, sourced)); err != nil {
		return err
	}
	if len(op.Header) > api.MaxHeaderSize && op.clientHeaderSize(sourced) > api.MaxHeaderSize {
		return api.ErrStreamHeaderExceedsMaximum.Err()
	}
	return nil
}

// clientHeaderSize returns the size of the header without what servers have added to a copy or a dead letter.
func (op *Op) clientHeaderSize(sourced bool) int {
	if sourced || bytes.HasPrefix(op.Subject, []byte(serverheaders.DeadLetterSpace)) {
		return len(op.Header) - serverheaders.Bytes(op.Header)
	}
	return len(op.Header)
}

// limitedSize returns the size that counts for max_msg_size. For a message that no client has published to this stream, it leaves
// out what servers have added.
func (op *Op) limitedSize(most int32, sourced bool) int {
	size := len(op.Header) + len(op.Payload)
	if sourced && most >= 0 && size > int(most) {
		size -= serverheaders.Bytes(op.Header)
	}
	return size
}

// checkLimits checks whether the configuration admits m, whose header and payload count with that size. Single messages,
// copies and both kinds of batches pass it.
func (d *Decider) checkLimits(m *Message, size int) *api.Error {
	switch {
	case d.config.Sealed:
		return api.ErrStreamSealed.Err()
	case d.config.MaxMsgSize >= 0 && size > int(d.config.MaxMsgSize) && !m.marker:
		return api.ErrStreamMessageExceedsMaximum.Err()
	}
	return nil
}

// rewrite copies the header in its stored form, and parses the copy.
func (d *Decider) rewrite(m *Message) {
	d.buffer.header = d.storedHeader(d.buffer.header, m, 0)
	d.op.Header = d.buffer.header
	d.header.Parse(d.op.Header)
}

// keepsSender reports whether m, whose headers are parsed, has a verified sender.
func (d *Decider) keepsSender(m *Message) bool {
	return d.header.Has(api.HeaderRequestInfo) && d.options.TellsSender != nil && d.options.TellsSender(m.Subject)
}

// storedHeader returns the stored form of m's parsed header, without the lines in drop. It may reuse buffer.
func (d *Decider) storedHeader(buffer []byte, m *Message, drop api.HeaderSet) []byte {
	if !d.keepsSender(m) {
		return api.AppendStored(buffer[:0], m.Header, drop)
	}
	sender := d.header.Value(m.Header, api.HeaderRequestInfo)
	return codec.AppendHeaderLast(nil, api.AppendStored(nil, m.Header, drop), api.HeaderRequestInfo.String(), sender)
}

// setHeader adds a line to the stored header, or replaces the value of a key. For counters, existing lines keep their positions.
func (d *Decider) setHeader(key api.Header, value string) {
	if key == api.HeaderIncr || key == api.HeaderCounterSources {
		d.buffer.spare = codec.AppendHeaderSet(d.buffer.spare[:0], d.op.Header, key.String(), value)
	} else {
		d.buffer.spare = codec.AppendHeaderLast(d.buffer.spare[:0], d.op.Header, key.String(), value)
	}
	d.buffer.header, d.buffer.spare = d.buffer.spare, d.buffer.header
	op := &d.op
	h := &d.header
	op.Header = d.buffer.header
	h.Parse(op.Header)
	op.ID = h.Value(op.Header, api.HeaderMsgID)
	if op.Scheduler != nil {
		op.Scheduler = h.Value(op.Header, api.HeaderScheduler)
	}
}

// conditions are the headers that checkConditions checks.
var conditions = api.SetOf(api.HeaderIncr, api.HeaderExpectedStream, api.HeaderTTL,
	api.HeaderExpectedLastSubjectSeq, api.HeaderExpectedLastSubjectSeqSubject, api.HeaderExpectedLastSeq,
	api.HeaderSchedule, api.HeaderScheduleTimeZone, api.HeaderScheduler, api.HeaderScheduleNext, api.HeaderStreamSource)

// checkConditions checks the message against its headers, and the headers
// themselves, in nats-server's order.
func (d *Decider) checkConditions(m *Message) *api.Error {
	h := &d.header
	if !h.Set.Any(conditions) {
		return nil
	}
	if err := d.checkKind(m, false); err != nil {
		return err
	}
	if err := d.checkSubjectSequence(nil); err != nil {
		return err
	}
	if err := d.checkLastSequence(nil); err != nil {
		return err
	}
	if m.Sourced {
		return nil
	}
	if err := d.checkSchedule(nil); err != nil {
		return err
	}
	if h.Has(api.HeaderStreamSource) {
		return api.ErrMessageSourceHdrNotAllowed.Err()
	}
	return nil
}

// checkBuffered performs the checks of decide for a message of an atomic batch. They are mostly the same, but run in a different order.
func (d *Decider) checkBuffered(m *Message, batch *buffered) *api.Error {
	op := &d.op
	h := &d.header
	if d.plainBatch(h.Set) {
		return nil
	}
	if err := d.checkKind(m, true); err != nil {
		return err
	}
	op.ID = h.Value(op.Header, api.HeaderMsgID)
	if batch.hasID(op.ID) {
		return api.ErrAtomicPublishContainsDuplicateMessage.Err()
	}
	if h.Has(api.HeaderStreamSource) {
		return api.ErrMessageSourceHdrNotAllowed.Err()
	}
	if d.config.AllowMsgCounter {
		if _, err := d.count(m, batch); err != nil {
			return err
		}
	}
	if err := d.checkLastSequence(batch); err != nil {
		return err
	}
	if err := d.checkSubjectSequence(batch); err != nil {
		return err
	}
	if err := d.checkSchedule(batch); err != nil {
		return err
	}
	return d.checkLate(m, batch)
}

// checkKind checks that the stream accepts the kind of message that the headers describe. If strict is set, it also refuses
// an unparsable TTL; otherwise setTTL does.
func (d *Decider) checkKind(m *Message, strict bool) *api.Error {
	op := &d.op
	h := &d.header
	if h.Has(api.HeaderIncr) {
		if err := d.checkIncrement(m); err != nil {
			return err
		}
	}
	if d.forOtherStream(op.Header) {
		return api.ErrStreamNotMatch.Err()
	}
	if m.Sourced || !h.Has(api.HeaderTTL) {
		return nil
	}
	ttl, ok := api.ParseTTL(h.Value(op.Header, api.HeaderTTL))
	switch {
	case !d.config.AllowMsgTTL && ((ok && ttl != api.TTLNone) || (!ok && strict)):
		return api.ErrMessageTTLDisabled.Err()
	case !ok && strict:
		return api.ErrMessageTTLInvalid.Err()
	}
	return nil
}

// checkSubjectSequence compares the newest message of a subject with the one that the publisher
// expects.
func (d *Decider) checkSubjectSequence(batch *buffered) *api.Error {
	op := &d.op
	h := &d.header
	want, some := h.Uint(op.Header, api.HeaderExpectedLastSubjectSeq)
	filter := h.Value(op.Header, api.HeaderExpectedLastSubjectSeqSubject)
	switch {
	case some:
		subject := op.Subject
		if filter != nil {
			subject = filter
		}
		if batch != nil && batch.wrote(subject) {
			return api.ErrStreamWrongLastSequenceConstant.Err()
		}
		last, err := lastOf(&d.messages.Queries, subject)
		if errors.Is(err, store.ErrUnavailable) {
			return api.ErrStreamStoreFailed.WithError(err)
		}
		if err != nil || uint64(last) != want {
			return wrongLast(last)
		}
	case filter != nil:
		return api.ErrStreamExpectedLastSeqPerSubjectInvalid.Err()
	}
	return nil
}

// checkLastSequence compares the stream's last sequence with the one that the publisher expects.
func (d *Decider) checkLastSequence(batch *buffered) *api.Error {
	if want, some := d.header.Uint(d.op.Header, api.HeaderExpectedLastSeq); some {
		_, last := d.messages.Bounds()
		if batch != nil {
			last += store.Seq(batch.msgs)
		}
		if uint64(last) != want {
			return wrongLast(last)
		}
		if batch != nil && batch.msgs > 0 {
			return api.ErrStreamWrongLastSequenceConstant.Err()
		}
	}
	return nil
}

func wrongLast(last store.Seq) *api.Error {
	return api.ErrStreamWrongLastSequence.With(strconv.FormatUint(uint64(last), 10))
}

// checkLate checks the expected message id and the rollup.
func (d *Decider) checkLate(m *Message, batch *buffered) *api.Error {
	op := &d.op
	h := &d.header
	if want := h.Value(op.Header, api.HeaderExpectedLastMsgID); want != nil && !bytes.Equal(want, d.ids.last) {
		return api.ErrStreamWrongLastMsgID.With(string(d.ids.last))
	}
	allowed := d.rollsUp()
	d.endSchedule()
	if !h.Has(api.HeaderRollup) {
		return nil
	}
	if !allowed && !m.Sourced {
		return api.ErrStreamRollupFailed.With("rollup not permitted")
	}
	rollup := h.Rollup(op.Header)
	switch {
	case rollup == api.RollupInvalid:
		text := bytes.ToLower(h.Value(op.Header, api.HeaderRollup))
		return api.ErrStreamRollupFailed.With("rollup value invalid: " + strconv.Quote(string(text)))
	case batch != nil && rollup == api.RollupSubject && batch.wrote(op.Subject):
		return api.ErrStreamRollupFailed.With("batch rollup sub invalid")
	case batch != nil && rollup == api.RollupAll && batch.msgs > 0:
		return api.ErrStreamRollupFailed.With("batch rollup all invalid")
	}
	if allowed {
		op.Rollup = rollup
	}
	return nil
}

// endSchedule lets the last message of a schedule remove that schedule, also in a stream that has
// only copies of both.
func (d *Decider) endSchedule() {
	op := &d.op
	h := &d.header
	if h.Has(api.HeaderScheduleNext) && d.rollsUp() && string(h.Value(op.Header, api.HeaderScheduleNext)) == scheduleEnds {
		op.Scheduler = h.Value(op.Header, api.HeaderScheduler)
	}
}

// checkRoom checks the limits of the account, the server and the stream, and finds the message's TTL. If the stream has
// interest retention and neither a consumer nor the scheduler needs the message, the message only uses up a sequence.
func (d *Decider) checkRoom(m *Message, batch *buffered) *api.Error {
	op := &d.op
	h := &d.header
	if batch != nil { // in a batch, messages without interest count too
		if err := d.admitBuffered(batch); err != nil {
			return api.ErrStreamStoreFailed.WithError(err)
		}
	}
	scheduled := d.config.AllowMsgSchedules && h.Has(api.HeaderSchedule)
	if d.config.Retention == api.RetentionInterest && !scheduled && !d.members.wants(op.Subject) {
		op.Kind = OpSkip
		op.Header = nil
		op.Payload = nil
		return nil
	}
	if h.Has(api.HeaderTTL) {
		if err := d.setTTL(); err != nil {
			return err
		}
	}
	if batch != nil {
		return d.roomInBatch(batch)
	}
	return d.roomForMessage(m)
}

// ReplacesMQTTState reports whether the message for which Options.Room runs replaces the state of an MQTT session that
// exists. See internal/protocols/mqtt/broker.
func (d *Decider) ReplacesMQTTState() bool {
	last, expects := d.header.Uint(d.op.Header, api.HeaderExpectedLastSubjectSeq)
	return d.config.Metadata["peregrine.mqtt.layout"] != "" && d.header.Has(api.HeaderRollup) && (!expects || last > 0)
}

// MovesMQTTEntry reports whether the message for which Options.Room runs is the copy of a message that an MQTT session gives up.
func (d *Decider) MovesMQTTEntry() bool {
	return d.config.Metadata["peregrine.mqtt.layout"] != "" && codec.HeaderGet(d.op.Header, "Nmqtt-Moved") != nil
}

// setTTL sets the TTL from the header. If expired messages leave a marker, the time is at least as long as the marker's.
// Otherwise a marker could outlive later messages.
func (d *Decider) setTTL() *api.Error {
	ttl, ok := api.ParseTTL(d.header.Value(d.op.Header, api.HeaderTTL))
	if !ok {
		return api.ErrMessageTTLInvalid.Err()
	}
	least := api.TTL(d.config.SubjectDeleteMarkerTTL / time.Second)
	if ttl > 0 && ttl < least && d.config.MaxMsgsPerSubject != 1 {
		ttl = least
		d.setHeader(api.HeaderTTL, strconv.FormatInt(int64(ttl), 10))
	}
	d.op.TTL = uint32(min(ttl, store.TTLNever-1))
	if ttl == api.TTLNever {
		d.op.TTL = store.TTLNever
	}
	return nil
}

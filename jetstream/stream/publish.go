package stream

import (
	"bytes"
	"errors"
	"strconv"
	"time"

	"peregrine/codec"
	"peregrine/jetstream/api"
	"peregrine/jetstream/internal/state/serverheaders"
	"peregrine/jetstream/store"
)

// A Message is a message published to one of the stream's subjects. Its bytes are
// borrowed until Publish returns.
type Message struct {
	Subject []byte
	Reply   []byte // subject for the ack; empty: none
	Header  []byte // the complete block; empty: none
	Payload []byte
	// Sourced means that the message was copied from another stream or made by this one, so
	// its headers were checked before.
	Sourced bool
	// Trial means that the message is only checked, not stored.
	Trial bool
	// FromClient means that the publisher is known to be a client, and not a stream or another server.
	FromClient bool
	// Decision, if set, receives the outcome for a message that Publish accepts.
	Decision *Decision

	kept    bool // the subject is in its stored form, so it is not transformed
	copied  bool // another stream has republished or delivered the message
	hasPath bool // the stream has added a header, see path.go
}

// Decision describes the outcome for a message.
type Decision struct {
	Subject string // that it is stored with
	Nobody  bool   // no consumer wants it, so that it is not kept
}

// recordBytesMax bounds a message in files, including the reported overhead of a
// record.
const recordBytesMax = 32 << 20

// AckForm is the form of the acknowledgement for a publisher. It is needed only if the
// message has a reply subject.
type AckForm uint8

const (
	NoAck    AckForm = iota
	FullAck          // with the PubAck
	EmptyAck         // with an empty message
)

// Publish stores a message or refuses it, and returns the ack for its publisher. A
// refused message changes nothing.
func (s *Stream) Publish(m *Message, now int64, out *Effects) (ack api.PubAck, form AckForm) {
	if m.delivered() {
		followed, ok := s.followDelivery(*m, now)
		if !ok {
			return refuse(errOwnOutput), NoAck
		}
		m = &followed
	}
	s.read(m.Header)
	if len(m.Header) > 0 && !m.Sourced && m.forwarded() && s.vouched(m) {
		if err := checkCycle(m, s.config.Name); err != nil {
			return refuse(err), NoAck
		}
		plain := s.withoutInstructions(*m)
		m = &plain
	}
	switch {
	case isFast(m.Reply) && !m.Trial:
		ack, form = s.publishFast(m, now, out)
	case s.header.Has(api.HeaderBatchID) && !m.Sourced && !m.Trial && len(m.Header) <= api.MaxHeaderSize:
		ack, form = s.publishAtomic(m, now, out)
	default:
		ack = s.decide(m, now, nil)
		form = FullAck
		if m.Trial && ack.Error == nil && !ack.Duplicate {
			s.forget(m)
			return ack, NoAck
		}
		if ack.Error == nil && !ack.Duplicate {
			s.carryOut(&ack, out)
		}
	}
	if s.config.NoAck || inDoubt(&ack) {
		form = NoAck
	}
	s.forget(m)
	return ack, form
}

// forget drops the operation of a message: it refers to memory that others share.
func (s *Stream) forget(m *Message) {
	if m.Decision != nil {
		*m.Decision = Decision{string(s.op.Subject), s.op.Kind == OpSkip}
	}
	s.op = Op{}
}

// read parses header into s.header.
func (s *Stream) read(header []byte) {
	s.header.Set = 0
	s.header.Status = false
	if len(header) > 0 {
		s.header.Parse(header)
	}
}

// carryOut applies the operation in s.op, the result of decide, and completes its acknowledgement.
func (s *Stream) carryOut(ack *api.PubAck, out *Effects) {
	seq, _, err := s.change(&s.op, out)
	if err != nil {
		*ack = refuse(api.ErrStreamStoreFailed.WithError(err))
		s.unavailable = errors.Is(err, store.ErrUnavailable)
	}
	ack.Seq = uint64(seq)
}

// inDoubt reports whether the store has failed after it has taken a message. The message may survive, so its publisher must not
// get the error.
func inDoubt(ack *api.PubAck) bool {
	return ack.Error != nil && ack.Seq != 0 && ack.Error.Code == api.ErrStreamStoreFailed
}

func refuse(err *api.Error) api.PubAck { return api.PubAck{Error: err} }

// decide checks a message whose headers are parsed. If the message is accepted, s.op is the
// operation that stores it. batch holds the changes by earlier messages of its atomic
// batch, or is nil.
func (s *Stream) decide(m *Message, now int64, batch *buffered) (ack api.PubAck) {
	op := &s.op
	h := &s.header
	*op = Op{}
	op.Kind = OpStore
	op.Time = now
	op.Subject = m.Subject
	op.Header = m.Header
	op.Payload = m.Payload
	if s.transform != nil && !m.kept {
		op.Subject = s.transformed(op.Subject)
	}
	copied := false
	if batch == nil && h.Has(api.HeaderMsgID) {
		if ack, decided := s.checkID(m, now); decided {
			return ack
		}
		copied = s.isCopy(m)
	}
	if err := s.checkSize(op, m.Sourced || m.hasPath); err != nil {
		return refuse(err)
	}
	if len(op.Header) > 0 {
		if h.NeedsStrip() && (h.Status || !s.keepsSender(m)) {
			s.rewrite(m)
		}
	}
	if batch != nil {
		if err := s.checkBuffered(m, batch); err != nil {
			return refuse(err)
		}
		return api.PubAck{Error: s.checkRoom(batch)}
	}
	if err := s.checkConditions(m); err != nil {
		return refuse(err)
	}
	if err := s.checkLate(m, nil); err != nil {
		return refuse(err)
	}
	if s.config.AllowMsgCounter {
		value, err := s.count(m, nil)
		if err != nil {
			return refuse(err)
		}
		ack.Value = value
	}
	if err := s.checkLimits(op.limitedSize(s.config.MaxMsgSize, m.Sourced || m.hasPath)); err != nil { // with what was added
		return refuse(err)
	}
	if err := s.checkRoom(nil); err != nil {
		return refuse(err)
	}
	if copied {
		op.ID = s.buffer.copyID
	}
	return ack
}

// transformed returns the subject with which a message is stored. It is valid until the next call.
func (s *Stream) transformed(subject []byte) []byte {
	if s.transform == nil || !s.transform.Matches(subject) {
		return subject
	}
	s.buffer.subject = s.transform.Apply(s.buffer.subject[:0], subject, s.options.Random)
	return s.buffer.subject
}

// rollsUp reports whether a message may remove earlier ones.
func (s *Stream) rollsUp() bool { return s.config.AllowRollup && !s.config.DenyPurge }

// checkSize checks the limits that do not depend on headers.
func (s *Stream) checkSize(op *Op, sourced bool) *api.Error {
	const overhead = 34
	size := len(op.Header) + len(op.Payload)
	if (s.config.Storage == api.StorageFile && size+len(op.Subject)+overhead > recordBytesMax) ||
		size+len(op.Subject)+2*overhead > store.RecordBytesMax { // the store cannot refuse a part of a batch
		return api.ErrStreamStoreFailed.With("message too large")
	}
	if err := s.checkLimits(op.limitedSize(s.config.MaxMsgSize, sourced)); err != nil {
		return err
	}
	if len(op.Header) > api.MaxHeaderSize && op.clientHeaderSize(sourced) > api.MaxHeaderSize {
		return api.ErrStreamHeaderExceedsMaximum.Err()
	}
	return nil
}

// clientHeaderSize returns the size of the header without what servers have added to a copy or a dead letter.
func (op *Op) clientHeaderSize(sourced bool) int {
	if sourced || bytes.HasPrefix(op.Subject, []byte(serverheaders.LetterSpace)) {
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

// checkLimits checks whether the configuration admits any message whose header and payload have that size. Single messages,
// copies and both kinds of batches pass it.
func (s *Stream) checkLimits(size int) *api.Error {
	switch {
	case s.config.Sealed:
		return api.ErrStreamSealed.Err()
	case s.config.MaxMsgSize >= 0 && size > int(s.config.MaxMsgSize) && !s.marking:
		return api.ErrStreamMessageExceedsMaximum.Err()
	}
	return nil
}

// rewrite copies the header in its stored form, and parses the copy.
func (s *Stream) rewrite(m *Message) {
	s.buffer.header = s.storedHeader(s.buffer.header, m, 0)
	s.op.Header = s.buffer.header
	s.header.Parse(s.op.Header)
}

// keepsSender reports whether m, whose headers are parsed, has a verified sender.
func (s *Stream) keepsSender(m *Message) bool {
	return s.header.Has(api.HeaderRequestInfo) && s.options.TellsSender != nil && s.options.TellsSender(m.Subject)
}

// storedHeader returns the stored form of m's parsed header, without the lines in drop. It may reuse buffer.
func (s *Stream) storedHeader(buffer []byte, m *Message, drop api.HeaderSet) []byte {
	if !s.keepsSender(m) {
		return api.AppendStored(buffer[:0], m.Header, drop)
	}
	sender := s.header.Value(m.Header, api.HeaderRequestInfo)
	return codec.AppendHeaderLast(nil, api.AppendStored(nil, m.Header, drop), api.HeaderRequestInfo.String(), sender)
}

// setHeader adds a line to the stored header, or replaces the value of a key. For counters, existing lines keep their positions.
func (s *Stream) setHeader(key api.Header, value string) {
	if key == api.HeaderIncr || key == api.HeaderCounterSources {
		s.buffer.spare = codec.AppendHeaderSet(s.buffer.spare[:0], s.op.Header, key.String(), value)
	} else {
		s.buffer.spare = codec.AppendHeaderLast(s.buffer.spare[:0], s.op.Header, key.String(), value)
	}
	s.buffer.header, s.buffer.spare = s.buffer.spare, s.buffer.header
	op := &s.op
	h := &s.header
	op.Header = s.buffer.header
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
func (s *Stream) checkConditions(m *Message) *api.Error {
	h := &s.header
	if !h.Set.Any(conditions) {
		return nil
	}
	if err := s.checkKind(m, false); err != nil {
		return err
	}
	if err := s.checkSubjectSequence(nil); err != nil {
		return err
	}
	if err := s.checkLastSequence(nil); err != nil {
		return err
	}
	if m.Sourced {
		return nil
	}
	if err := s.checkSchedule(nil); err != nil {
		return err
	}
	if h.Has(api.HeaderStreamSource) {
		return api.ErrMessageSourceHdrNotAllowed.Err()
	}
	return nil
}

// checkBuffered performs the checks of decide for a message of an atomic batch. They are mostly the same, but run in a different order.
func (s *Stream) checkBuffered(m *Message, batch *buffered) *api.Error {
	op := &s.op
	h := &s.header
	if s.plainBatch(h.Set) {
		return nil
	}
	if err := s.checkKind(m, true); err != nil {
		return err
	}
	op.ID = h.Value(op.Header, api.HeaderMsgID)
	if batch.hasID(op.ID) {
		return api.ErrAtomicPublishContainsDuplicateMessage.Err()
	}
	if h.Has(api.HeaderStreamSource) {
		return api.ErrMessageSourceHdrNotAllowed.Err()
	}
	if s.config.AllowMsgCounter {
		if _, err := s.count(m, batch); err != nil {
			return err
		}
	}
	if err := s.checkLastSequence(batch); err != nil {
		return err
	}
	if err := s.checkSubjectSequence(batch); err != nil {
		return err
	}
	if err := s.checkSchedule(batch); err != nil {
		return err
	}
	return s.checkLate(m, batch)
}

// checkKind checks that the stream accepts the kind of message that the headers describe. If strict is set, it also refuses
// an unparsable TTL; otherwise setTTL does.
func (s *Stream) checkKind(m *Message, strict bool) *api.Error {
	op := &s.op
	h := &s.header
	if h.Has(api.HeaderIncr) {
		if err := s.checkIncrement(m); err != nil {
			return err
		}
	}
	if s.forOtherStream(op.Header) {
		return api.ErrStreamNotMatch.Err()
	}
	if m.Sourced || !h.Has(api.HeaderTTL) {
		return nil
	}
	ttl, ok := api.ParseTTL(h.Value(op.Header, api.HeaderTTL))
	switch {
	case !s.config.AllowMsgTTL && ((ok && ttl != api.TTLNone) || (!ok && strict)):
		return api.ErrMessageTTLDisabled.Err()
	case !ok && strict:
		return api.ErrMessageTTLInvalid.Err()
	}
	return nil
}

// checkSubjectSequence compares the newest message of a subject with the one that the publisher
// expects.
func (s *Stream) checkSubjectSequence(batch *buffered) *api.Error {
	op := &s.op
	h := &s.header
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
		last, err := lastOf(&s.messages.Queries, subject)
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
func (s *Stream) checkLastSequence(batch *buffered) *api.Error {
	if want, some := s.header.Uint(s.op.Header, api.HeaderExpectedLastSeq); some {
		_, last := s.messages.Bounds()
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
func (s *Stream) checkLate(m *Message, batch *buffered) *api.Error {
	op := &s.op
	h := &s.header
	if want := h.Value(op.Header, api.HeaderExpectedLastMsgID); want != nil && !bytes.Equal(want, s.ids.last) {
		return api.ErrStreamWrongLastMsgID.With(string(s.ids.last))
	}
	allowed := s.rollsUp()
	s.endSchedule()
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
func (s *Stream) endSchedule() {
	op := &s.op
	h := &s.header
	if h.Has(api.HeaderScheduleNext) && s.rollsUp() && string(h.Value(op.Header, api.HeaderScheduleNext)) == scheduleEnds {
		op.Scheduler = h.Value(op.Header, api.HeaderScheduler)
	}
}

// checkRoom checks the limits of the account, the server and the stream, and finds the message's TTL. If the stream has
// interest retention and neither a consumer nor the scheduler needs the message, the message only uses up a sequence.
func (s *Stream) checkRoom(batch *buffered) *api.Error {
	op := &s.op
	h := &s.header
	if batch != nil { // in a batch, messages without interest count too
		if err := s.admitBuffered(batch); err != nil {
			return api.ErrStreamStoreFailed.WithError(err)
		}
	}
	scheduled := s.config.AllowMsgSchedules && h.Has(api.HeaderSchedule)
	if s.config.Retention == api.RetentionInterest && !scheduled && len(s.members.match(op.Subject)) == 0 {
		op.Kind = OpSkip
		op.Header = nil
		op.Payload = nil
		return nil
	}
	if h.Has(api.HeaderTTL) {
		if err := s.setTTL(); err != nil {
			return err
		}
	}
	if batch != nil {
		return s.roomInBatch(batch)
	}
	return s.roomForMessage()
}

// ReplacesMQTTState reports whether the message for which Options.Room runs replaces the state of an MQTT session that
// exists. See internal/protocols/mqtt/broker.
func (s *Stream) ReplacesMQTTState() bool {
	last, expects := s.header.Uint(s.op.Header, api.HeaderExpectedLastSubjectSeq)
	return s.config.Metadata["peregrine.mqtt.layout"] != "" && s.header.Has(api.HeaderRollup) && (!expects || last > 0)
}

// MovesMQTTEntry reports whether the message for which Options.Room runs is the copy of a message that an MQTT session gives up.
func (s *Stream) MovesMQTTEntry() bool {
	return s.config.Metadata["peregrine.mqtt.layout"] != "" && codec.HeaderGet(s.op.Header, "Nmqtt-Moved") != nil
}

// setTTL sets the TTL from the header. If expired messages leave a marker, the time is at least as long as the marker's.
// Otherwise a marker could outlive later messages.
func (s *Stream) setTTL() *api.Error {
	ttl, ok := api.ParseTTL(s.header.Value(s.op.Header, api.HeaderTTL))
	if !ok {
		return api.ErrMessageTTLInvalid.Err()
	}
	least := api.TTL(s.config.SubjectDeleteMarkerTTL / time.Second)
	if ttl > 0 && ttl < least && s.config.MaxMsgsPerSubject != 1 {
		ttl = least
		s.setHeader(api.HeaderTTL, strconv.FormatInt(int64(ttl), 10))
	}
	s.op.TTL = uint32(min(ttl, store.TTLNever-1))
	if ttl == api.TTLNever {
		s.op.TTL = store.TTLNever
	}
	return nil
}

package httpapi

import (
	"bytes"
	"cmp"
	"crypto/rand"
	"errors"
	"net/http"
	"strconv"
	"strings"
	"time"
	"unsafe"

	"peregrine/codec"
)

const (
	streamInfo = "$JS.API.STREAM.INFO."

	heartbeat = 5 * time.Second
	// silenceMax is the time without a message or a heartbeat after which a consumer counts as lost.
	silenceMax = heartbeat + 2*time.Second
	// consumerLinger is the time after which the server removes a consumer without a reader.
	consumerLinger = 30 * time.Second
	// The pause before the next attempt to create a consumer doubles between these two.
	retryMin, retryMax = 50 * time.Millisecond, 2 * time.Second
)

// feed reads a stream in order, with a push consumer in memory that needs no acknowledgements. If a delivery is missing or the
// consumer is silent, the feed makes another one at its position (I5).
type feed struct {
	*streaming
	stream, filter string    // without a filter, each missing sequence is a gap
	prefix         string    // of the subjects of a bucket; "" for other streams
	removals       *removals // nil unless the feed watches a bucket
	start          start
	listing        bool                               // the feed reads headers only, sends no events, and ends at the present
	expect         func(pending uint64) error         // runs before each consumer is read; may be nil
	take           func(*codec.Frame, delivery) error // gets each message; an error ends the response
	caughtUp       func() (goOn bool)                 // runs when the reader has reached the present; may be nil

	inbox      string // ends with a dot
	asked      uint64 // counts requests, and so names inboxes and subscriptions
	at         position
	valuesUpTo uint64 // with startValues: the messages up to here were written before the reader began
	backlog    backlog
	behind     bool // caughtUp is still due
	replicated bool // the account allows no consumer with fewer replicas than the stream has

	sid        string // of the consumer's deliveries; "": there is no consumer
	delivered  uint64
	early      []codec.Frame // deliveries that have come during createConsumer
	earlyBytes int64         // reserved for early
}

// prepare checks what depends on the limits of the server.
func (f *feed) prepare(x *exchange) error {
	prefix, err := x.inbox()
	f.inbox = newInbox(prefix)
	f.behind = true
	return cmp.Or(err, x.checkLength(f.createSubject(rand.Text()), prefix))
}

func (f *feed) createSubject(consumer string) string {
	subject := "$JS.API.CONSUMER.CREATE." + f.stream + "." + consumer
	if f.filter != "" {
		subject += "." + f.filter // permissions can then limit the filter
	}
	return subject
}

var (
	errConsumerLost = failf(http.StatusServiceUnavailable, "the stream does not deliver")
	errComplete     = errors.New("the response is complete")
	errWorkQueue    = failf(http.StatusBadRequest,
		"a work queue cannot be followed, because each of its messages goes to one worker; let it republish to another stream, and follow that")
)

// run returns when the reader has gone, or nothing can be read any more.
func (f *feed) run() error {
	defer f.dropConsumer()
	if err := f.pipe.confirm(codec.AppendPing(codec.AppendSub(nil, []byte(f.inbox+"*"), nil, []byte("0")))); err != nil {
		return err
	}
	pause := retryMin
	workedAt := time.Now()
	for {
		err := f.createConsumer()
		if err == nil {
			err = f.read()
			workedAt = time.Now()
			if f.delivered > 0 {
				pause = retryMin
			}
		}
		switch {
		case errors.Is(err, errComplete):
			return nil
		case !f.passes(err):
			return err
		case f.events && f.at.created != 0 && !f.headOnly():
			f.begin() // an EventSource that returns would give up at any other status
		case time.Since(workedAt) > answerTimeout || (!f.begun && errors.Is(err, errNoJetStream)):
			return err
		}
		f.dropConsumer()
		if err := f.wait(pause); err != nil {
			return err
		}
		pause = min(2*pause, retryMax)
	}
}

// passes reports whether an error may be over at the next attempt.
func (f *feed) passes(err error) bool {
	e, ok := errors.AsType[*failure](err)
	awaitsStream := f.events && f.removals == nil // the reader of a watch would keep the keys of a deleted bucket
	return ok && (e.Code >= http.StatusInternalServerError || (f.begun && (e.busy || (e.ErrCode == codeNoStream && awaitsStream))))
}

func (f *feed) wait(d time.Duration) error {
	for until := time.Now().Add(d); ; {
		if m, err := f.next(until); m == nil {
			return err
		}
	}
}

// send publishes a request and returns its reply subject. An error shows at the next read.
func (f *feed) send(subject string, body []byte) (reply string) {
	f.asked++
	m := message{subject: subject, reply: f.inbox + strconv.FormatUint(f.asked, 10), data: body}
	_, _ = f.pipe.Write(m.appendTo(nil))
	return m.reply
}

// ask sends a request to JetStream and reads the answer into v.
func (f *feed) ask(subject string, body []byte, v any) error {
	reply := f.send(subject, body)
	until := time.Now().Add(answerTimeout)
	for {
		switch m, err := f.next(until); {
		case err != nil:
			return err
		case m == nil:
			return errTimeout
		case isMessage(m) && string(m.Subject) == reply:
			answer, err := answerIn(m)
			return decodeAnswer(answer, err, v)
		case isMessage(m) && string(m.SID) == f.sid:
			if !f.keepEarly(m) {
				return errResponseMemory
			}
		}
	}
}

// keepEarly copies a delivery for later. It returns false if the budget has no room.
func (f *feed) keepEarly(m *codec.Frame) bool {
	size := 2*int64(unsafe.Sizeof(*m)) + int64(len(m.Subject)+len(m.Reply)+len(m.Payload)) // the list grows by doubling
	if !f.addState(size) {
		return false
	}
	f.earlyBytes += size
	f.early = append(f.early, codec.Frame{
		Op: m.Op, Subject: bytes.Clone(m.Subject), SID: []byte(f.sid), Reply: bytes.Clone(m.Reply),
		Payload: bytes.Clone(m.Payload), HeaderLen: m.HeaderLen, Size: m.Size,
	})
	return true
}

func (f *feed) dropEarly() {
	f.returnState(f.earlyBytes)
	f.earlyBytes = 0
	f.early = nil
}

// dropConsumer ends the deliveries. The server removes the consumer later, because the client may lack the permission for that.
func (f *feed) dropConsumer() {
	if f.sid != "" {
		_, _ = f.pipe.Write(codec.AppendUnsub(nil, []byte(f.sid), 0))
	}
	f.sid = ""
	f.dropEarly()
}

// listenTo subscribes to the deliveries of a consumer, once.
func (f *feed) listenTo(deliver string) {
	if f.sid == "" {
		f.sid = strconv.FormatUint(f.asked, 10)
		_, _ = f.pipe.Write(codec.AppendSub(nil, []byte(deliver), nil, []byte(f.sid)))
	}
}

// holesMax bounds the list of removed sequences that a watch asks for. With more of them, it assumes that it has missed one.
const holesMax = 20_000

// readState reads the state of the stream. A watch that resumes also needs the removed sequences, because any of them may have been
// the only trace of a deletion.
func (f *feed) readState(s *streamState) error {
	err := f.ask(streamInfo+f.stream, nil, s)
	resumes := f.start.policy == startValues && !f.listing && f.at.created != 0
	if err != nil || !resumes || f.at.sequence >= s.State.Last || s.State.Holes == 0 || s.State.Holes > holesMax {
		return err
	}
	*s = streamState{}
	return f.ask(streamInfo+f.stream, []byte(`{"deleted_details":true}`), s)
}

// createConsumer makes a consumer at the feed's position, and subscribes to it. The stream's state before and after shows whether
// the consumer belongs to the expected stream.
func (f *feed) createConsumer() error {
	var before, after streamState
	if err := f.readState(&before); err != nil {
		return err
	}
	if before.Config.Retention == "workqueue" {
		return errWorkQueue
	} else if f.headOnly() {
		return errComplete
	}
	if f.prefix != "" {
		keys := strings.TrimPrefix(f.filter, f.prefix)
		f.prefix = before.subjectPrefix(f.stream)
		f.filter = f.prefix + keys
	}
	if f.removals != nil {
		f.removals.compare(&before, f.at)
	}
	from := f.resumeAt(&before)
	name := rand.Text()
	deliver := f.inbox + "to." + strconv.FormatUint(f.asked, 10)
	var created struct {
		Pending   uint64 `json:"num_pending"`
		Delivered struct {
			Sequence uint64 `json:"stream_seq"`
		} `json:"delivered"`
	}
	if limit := before.Config.Limits.Inactive; limit > 0 && limit < 2*answerTimeout {
		f.listenTo(deliver) // otherwise the consumer may be removed before the next two answers have come
	}
	err := f.ask(f.createSubject(name), f.createRequest(name, deliver, from, &before), &created)
	if hasCode(err, codeNoLimits) && !f.replicated {
		f.replicated = true
		f.dropConsumer()
		return f.createConsumer()
	} else if err != nil {
		return explainRefusal(err)
	}
	if err := f.readState(&after); err != nil {
		return err
	}
	if !after.Created.Equal(before.Created) || f.resumeAt(&after).policy != from.policy || after.isOther(f.at) != before.isOther(f.at) {
		return errConsumerLost
	}
	if f.listing && after.isOther(f.at) {
		return failf(http.StatusConflict, "the bucket was created again")
	}
	if f.expect != nil {
		if err := f.expect(created.Pending); err != nil {
			return err
		}
	}
	f.delivered = 0
	f.backlog = newBacklog(from, &before, created.Pending)
	f.listenTo(deliver)
	f.begin()
	f.moveTo(from, &before, &after, created.Delivered.Sequence)
	if created.Pending == 0 {
		return f.reachedPresent()
	}
	return nil
}

// explainRefusal words the errors about a consumer for the reader, who has asked for none.
func explainRefusal(err error) error {
	switch {
	case hasCode(err, codeConsumersMax):
		return &failure{Code: http.StatusTooManyRequests, ErrCode: codeConsumersMax, busy: true,
			Description: "the stream has no room for another reader: each one counts against max_consumers of the stream and its account"}
	case hasCode(err, codeDeliverCycle):
		return &failure{Code: http.StatusBadRequest, ErrCode: codeDeliverCycle,
			Description: "the stream would store its own deliveries: choose an " + inboxPrefix + " outside its subjects"}
	}
	return err
}

// resumeAt returns the start of the next consumer.
func (f *feed) resumeAt(s *streamState) start {
	placed := f.at.created != 0
	switch {
	case f.removals != nil && f.removals.found:
		return f.start
	case f.start.policy == startValues && (!placed || f.listing || s.isOther(f.at) || s.lastMissing() > f.at.sequence):
		return f.start
	case s.isOther(f.at), !placed && f.start.policy == startSequence && f.start.sequence == 0:
		return start{policy: startSequence, sequence: s.removed() + 1}
	case placed:
		return start{policy: startSequence, sequence: f.at.sequence + 1}
	case f.start.policy == startNew, f.start.sequence > s.State.Last:
		return start{policy: startSequence, sequence: s.State.Last + 1}
	}
	return f.start
}

// createRequest describes a consumer that fits the stream.
func (f *feed) createRequest(name, deliver string, from start, s *streamState) []byte {
	type config struct {
		Name        string        `json:"name"`
		Description string        `json:"description"`
		Deliver     string        `json:"deliver_subject"`
		Filter      string        `json:"filter_subject,omitempty"`
		Policy      string        `json:"deliver_policy"`
		Sequence    uint64        `json:"opt_start_seq,omitempty"`
		Time        time.Time     `json:"opt_start_time,omitzero"`
		AckPolicy   string        `json:"ack_policy"`
		MaxDeliver  int           `json:"max_deliver"`
		MaxPending  int           `json:"max_ack_pending"`
		FlowControl bool          `json:"flow_control"`
		Heartbeat   time.Duration `json:"idle_heartbeat"`
		Inactive    time.Duration `json:"inactive_threshold"`
		HeadersOnly bool          `json:"headers_only,omitempty"`
		Replicas    int           `json:"num_replicas"`
		InMemory    bool          `json:"mem_storage"`
	}
	linger := consumerLinger
	replicas := 1
	if limit := s.Config.Limits.Inactive; limit > 0 {
		linger = min(linger, limit)
	}
	if f.replicated || s.Config.Retention == "interest" {
		replicas = s.Config.Replicas
	}
	return encode(map[string]any{"stream_name": f.stream, "config": config{
		Name: name, Description: "HTTP", Deliver: deliver, Filter: f.filter, Policy: from.policy, Sequence: from.sequence, Time: from.time,
		AckPolicy: "none", MaxDeliver: 1, FlowControl: true, Heartbeat: heartbeat, Inactive: linger, HeadersOnly: f.listing,
		Replicas: replicas, InMemory: true,
		MaxPending: -1, // 0 would inherit the stream's limit, which needs acknowledgements
	}})
}

// moveTo sets the position for a new consumer, and tells the reader what it has missed. skipped is the sequence before the
// consumer's first one.
func (f *feed) moveTo(from start, before, after *streamState, skipped uint64) {
	was := f.at
	f.at.created = after.Created.UnixNano()
	if f.listing {
		return
	}
	switch from.policy {
	case startValues:
		f.at.sequence = 0
		f.valuesUpTo = before.State.Last
		f.behind = true
	case startSequence:
		f.at.sequence = from.sequence - 1
	default:
		f.at.sequence = skipped
	}
	switch {
	case after.isOther(was):
		f.event("gap", f.at.String(), []byte(`{"reason":"recreated"}`))
	case from.policy == startValues && was.created != 0 && after.lastMissing() > was.sequence:
		f.gap(was.sequence+1, after.lastMissing())
	case from.policy == startValues && was.created != 0:
		f.gap(min(f.removals.first, was.sequence), was.sequence)
	case from.policy == startSequence && after.removed() > f.at.sequence:
		f.skipTo(after.removed())
	case from.policy != startValues:
		f.tellPosition()
	}
	if from.policy == startValues {
		f.removals.restart(before)
	}
}

// skipTo moves the position over removed messages.
func (f *feed) skipTo(sequence uint64) {
	first := f.at.sequence + 1
	f.at.sequence = sequence
	f.gap(first, sequence)
}

func (f *feed) gap(first, last uint64) {
	f.event("gap", f.at.String(), encode(map[string]any{"reason": "removed", "first": first, "last": last}))
}

// tellPosition gives the reader an id without an event, so that it misses nothing if it returns before the next message.
func (f *feed) tellPosition() { f.add("id: " + f.at.String() + "\n\n") }

func (f *feed) reachedPresent() error {
	if !f.behind || f.caughtUp == nil {
		return nil
	}
	f.behind = false
	if !f.caughtUp() {
		return errComplete
	}
	return nil
}

// read passes on the deliveries of the consumer until that is lost.
func (f *feed) read() error {
	for {
		m, err := f.nextDelivery()
		switch {
		case err != nil:
		case m == nil:
			err = errConsumerLost
		case isMessage(m) && string(m.SID) == f.sid:
			if d, ok := parseDelivery(m.Reply); ok {
				err = f.deliver(m, d)
			} else {
				err = f.control(m)
			}
		}
		if err == nil && f.removals != nil {
			err = f.checkRemovals(m)
		}
		if err != nil {
			return err
		}
	}
}

// checkRemovals asks for the state of a watched bucket when that is due, and gives up the consumer if the answer m shows removed keys.
func (f *feed) checkRemovals(m *codec.Frame) error {
	r := f.removals
	if isMessage(m) && string(m.Subject) == r.reply {
		var s streamState
		answer, err := answerIn(m)
		if err = decodeAnswer(answer, err, &s); err == nil {
			r.compare(&s, f.at)
		}
		if r.found || hasCode(err, codeNoStream) {
			return errConsumerLost
		}
	} else if now := time.Now(); now.Sub(r.asked) >= stateInterval {
		r.asked = now
		r.reply = f.send(streamInfo+f.stream, nil)
	}
	return nil
}

// nextDelivery returns the next frame; nil after silenceMax.
func (f *feed) nextDelivery() (*codec.Frame, error) {
	if len(f.early) == 0 {
		f.dropEarly()
		return f.next(time.Now().Add(silenceMax))
	}
	m := &f.early[0]
	f.early = f.early[1:]
	return m, nil
}

func (f *feed) deliver(m *codec.Frame, d delivery) error {
	if d.number != f.delivered+1 {
		return errConsumerLost
	}
	f.delivered++
	if d.sequence > f.at.sequence {
		if f.filter == "" && d.sequence > f.at.sequence+1 {
			f.skipTo(d.sequence - 1)
		}
		f.at.sequence = d.sequence
		if err := f.take(m, d); err != nil {
			return err
		}
	}
	isRead := f.backlog.count(d)
	if d.pending == 0 || (isRead && !f.listing) {
		return f.reachedPresent()
	}
	return nil
}

// control handles flow control, heartbeats, and the statuses that end a consumer.
func (f *feed) control(m *codec.Frame) error {
	header := m.Header()
	if code, _ := codec.HeaderStatus(header); string(code) != "100" {
		return errConsumerLost
	}
	number := func(key string) uint64 {
		n, _ := strconv.ParseUint(string(codec.HeaderGet(header, key)), 10, 63)
		return n
	}
	if len(m.Reply) == 0 && number("Nats-Last-Consumer") != f.delivered {
		return errConsumerLost
	}
	if resume := cmp.Or(string(m.Reply), string(codec.HeaderGet(header, "Nats-Consumer-Stalled"))); plain(resume) {
		_, _ = f.pipe.Write(codec.AppendPub(nil, []byte(resume), nil, nil))
		return nil
	}
	if last := number("Nats-Last-Stream"); f.events && f.filter != "" && last > f.at.sequence {
		f.at.sequence = last // the messages up to there do not match
		f.tellPosition()
	}
	return f.reachedPresent()
}

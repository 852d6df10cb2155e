package broker

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"

	"peregrine/codec"
	"peregrine/internal/protocols/mqtt/message"
	"peregrine/jetstream/api"
)

var (
	errMore         = errors.New("more answers follow")
	errTimeout      = errors.New("JetStream has not answered within js_api_timeout")
	errNoResponders = errors.New("JetStream or the stream is not available")
	errAnswer       = errors.New("JetStream has sent an answer that cannot be read")
	errTooLarge     = errors.New("the message is too large for the link to JetStream")
)

// request is a message to JetStream that waits for its answer. It has either a written entry, or one of the two functions.
type request struct {
	deadline int64 // 0: finished
	size     int   // counts in Broker.writing
	slot     int
	// shared means that the streams of other domains may answer, too.
	shared bool
	kind   requestKind
	again  *repetition // nil: the request is sent once

	written written
	// stored takes the sequence of a write.
	stored func(seq uint64, err error)
	// handle takes any other answer, which is borrowed, or an error. It returns errMore if more answers follow.
	handle func(m *message.Message, err error) error
}

// requestKind says who needs the answer to a request.
type requestKind uint8

const (
	sessionRequest requestKind = iota // the server does not stop before the answer
	syncRequest                       // Broker.sync, and the records of tenures
	lookupRequest                     // Broker.open
)

// requests holds the open requests in the order of their ids, which is also the order of their deadlines.
//
// Requests use a few reply subjects again and again, because the server caches the receivers of each subject. A slot is free
// after its last answer. If another answer may still come, for example after a timeout, the slot gets a new subject first.
type requests struct {
	open  []request
	head  int    // the requests before this index are finished
	first uint64 // id of open[0]
	slots []slot
	free  []int
	inbox string // precedes round × slotsMax + index of a slot in its subject
	reply []byte

	needed   int   // open requests of the kind sessionRequest
	repeatAt int64 // no request is sent again before this time; 0: none is
}

// slot is a reply subject.
type slot struct {
	request uint64 // 0: free
	round   uint64
}

// slotsMax is more than the requests that writingMax and the connections of a server can cause.
const slotsMax = 1 << 24

func (r *requests) deadline() int64 {
	if r.head == len(r.open) {
		return 0
	}
	return r.open[r.head].deadline
}

// next returns the id that the next request gets.
func (r *requests) next() uint64 { return r.first + uint64(len(r.open)) }

// add gives q a slot, and returns its reply subject. The subject is valid until the next call.
func (r *requests) add(q *request) []byte {
	if len(r.free) == 0 {
		r.free, r.slots = append(r.free, len(r.slots)), append(r.slots, slot{})
	}
	q.slot, r.free = r.free[len(r.free)-1], r.free[:len(r.free)-1]
	r.slots[q.slot].request = r.next()
	if r.open = append(r.open, *q); q.kind == sessionRequest {
		r.needed++
	}
	return r.replyOf(q.slot)
}

func (r *requests) replyOf(slot int) []byte {
	r.reply = codec.AppendUint(append(r.reply[:0], r.inbox...), r.slots[slot].round*slotsMax+uint64(slot))
	return r.reply
}

// find returns the id of the request with that last token in its reply subject, or 0.
func (r *requests) find(token []byte) uint64 {
	n := leadingNumber(token)
	if i := int(n % slotsMax); i < len(r.slots) && r.slots[i].round == n/slotsMax {
		return r.slots[i].request
	}
	return 0
}

// remove finishes a request. more means that further answers may come.
func (r *requests) remove(id uint64, more bool) {
	q := &r.open[id-r.first]
	if q.kind == sessionRequest {
		r.needed--
	}
	if r.slots[q.slot].request, r.free = 0, append(r.free, q.slot); more {
		r.slots[q.slot].round++
	}
	for *q = (request{}); r.head < len(r.open) && r.open[r.head].deadline == 0; {
		r.head++
	}
	if r.head > len(r.open)/2 {
		n := copy(r.open, r.open[r.head:])
		clear(r.open[n:])
		r.open, r.first, r.head = r.open[:n], r.first+uint64(r.head), 0
	}
	if len(r.open) == 0 && cap(r.open) > requestsKept {
		r.open = nil
	}
}

// ask publishes a request. Its parts are borrowed.
func (b *Broker) ask(subject, header, payload []byte, q request) {
	if q.size += len(payload); !b.settings.Linked {
		reply, id := b.register(&q)
		b.publish(subject, reply, header, payload, id)
		return
	}
	m := (&message.Message{Subject: subject, Header: header, Payload: payload}).Clone()
	q.again = &repetition{send: func(reply []byte, id uint64) { b.publish(m.Subject, reply, m.Header, m.Payload, id) }}
	b.start(q)
}

// start makes the first attempt of a request with a repetition.
func (b *Broker) start(q request) {
	q.again.until = b.now.Nanos + int64(repeatTime)
	b.repeatIn(q.again, silenceDelay)
	q.again.send(b.register(&q))
}

// register opens a request. The reply subject is valid until the next request.
func (b *Broker) register(q *request) (reply []byte, id uint64) {
	r := &b.requests
	if r.inbox == "" {
		r.inbox, r.first = "$MQTT.JSA."+b.boot+".", 1
		b.host.Listen(r.inbox + "*")
	}
	id = r.next()
	q.deadline, q.size = b.now.Nanos+int64(b.settings.Timeout), q.size+requestCost
	b.writing += q.size
	return r.add(q), id
}

// requestsKept bounds the requests for which an idle broker keeps memory.
const requestsKept = 4096

// requestCost is the memory of a request without its payload, in bytes.
const requestCost = 256

func (b *Broker) publish(subject, reply, header, payload []byte, request uint64) {
	b.outgoing = message.Message{Subject: subject, Reply: reply, Header: header, Payload: payload}
	b.host.Publish(&b.outgoing, request)
}

// fits reports whether a message of size bytes can reach the streams.
func (b *Broker) fits(size int) bool {
	return b.settings.StoredMax == 0 || size <= b.settings.StoredMax
}

// Receive takes a message on a subject of Host.Listen. m is borrowed.
func (b *Broker) Receive(m *message.Message) {
	if token, ok := cutPrefix(m.Subject, b.requests.inbox); ok {
		if unserved(m) {
			b.Unreached(b.requests.find(token))
		} else {
			b.answered(b.requests.find(token), m, nil)
		}
	} else if key, ok := cutPrefix(m.Subject, b.streams.messages.republished); ok {
		b.pushed(key, m)
	} else if _, ok := cutPrefix(m.Subject, b.streams.sessions.republished); ok {
		b.news(m)
	} else if string(m.Subject) == b.directory.announcements {
		b.announced(m.Payload)
	} else if _, ok := cutPrefix(m.Subject, electedPrefix); ok {
		b.elected()
	}
}

func cutPrefix(subject []byte, prefix string) ([]byte, bool) {
	if prefix == "" || len(subject) < len(prefix) || string(subject[:len(prefix)]) != prefix {
		return nil, false
	}
	return subject[len(prefix):], true
}

// Unreached reports that a request had no receiver.
func (b *Broker) Unreached(request uint64) {
	b.suspectStreams()
	b.answered(request, nil, errNoResponders)
}

func (b *Broker) expireRequests() {
	for r := &b.requests; r.deadline() != 0 && r.deadline() <= b.now.Nanos; {
		b.suspectStreams()
		b.answered(r.first+uint64(r.head), nil, errTimeout)
	}
}

func (b *Broker) answered(id uint64, m *message.Message, err error) {
	r := &b.requests
	if id < r.first || id >= r.next() || r.open[id-r.first].deadline == 0 {
		return
	}
	q := r.open[id-r.first]
	if q.again != nil && q.passes(m, err) && b.repeatIn(q.again, refusalDelay) {
		return
	}
	if m != nil {
		b.directory.failure = nil
	}
	if q.handle != nil {
		if err = q.handle(m, err); err == errMore {
			return
		}
	} else if q.shared && err == nil && domainOf(m.Payload) != b.streams.domain {
		return
	} else {
		var seq uint64
		if seq, err = storedAt(m, err); q.stored != nil {
			q.stored(seq, err)
		} else {
			b.entryStored(&q.written, seq, err)
		}
	}
	b.writing -= q.size
	r.remove(id, err != nil || q.shared || q.again != nil && q.again.count > 0)
}

// write stores a message, and calls done with its sequence.
func (b *Broker) write(subject, header, payload []byte, done func(seq uint64, err error)) {
	b.ask(subject, header, payload, request{stored: done})
}

// storedAt reads the answer to a write.
func storedAt(m *message.Message, err error) (uint64, error) {
	if err != nil {
		return 0, err
	}
	if _, digits, ok := bytes.Cut(m.Payload, []byte(`"seq":`)); ok && bytes.HasPrefix(m.Payload, []byte(`{"stream":`)) {
		if seq := leadingNumber(digits); seq > 0 {
			return seq, nil
		}
	}
	if err := apiError(m.Payload); err != nil {
		return 0, err
	}
	return 0, errAnswer
}

// domainOf returns the domain that has sent an answer.
func domainOf(answer []byte) string {
	var a struct{ Domain string }
	_ = json.Unmarshal(answer, &a) // an answer that cannot be read has no domain
	return a.Domain
}

// leadingNumber returns the decimal number at the start of b, or 0.
func leadingNumber(b []byte) (n uint64) {
	for i := 0; i < min(len(b), 19) && '0' <= b[i] && b[i] <= '9'; i++ {
		n = n*10 + uint64(b[i]-'0')
	}
	return n
}

func headerNumber(header []byte, key string) uint64 {
	return leadingNumber(codec.HeaderGet(header, key))
}

func apiError(body []byte) error {
	var r api.Response
	switch {
	case json.Unmarshal(body, &r) != nil:
		return errAnswer
	case r.Error != nil:
		return r.Error
	}
	return nil
}

// call sends a request to an endpoint of the API. body is nil, or is encoded as JSON. The answer is borrowed.
func (b *Broker) call(endpoint string, body any, done func(answer []byte, err error)) {
	b.callAs(sessionRequest, endpoint, body, done)
}

func (b *Broker) callAs(kind requestKind, endpoint string, body any, done func(answer []byte, err error)) {
	b.ask([]byte(b.settings.APIPrefix+endpoint), nil, encoded(body), request{kind: kind, handle: func(m *message.Message, err error) error {
		var answer []byte
		if err == nil {
			answer, err = m.Payload, apiError(m.Payload)
		}
		done(answer, err)
		return err
	}})
}

// encoded returns the JSON text of one of this package's own values, which cannot fail.
func encoded(body any) []byte {
	if body == nil {
		return nil
	}
	var text bytes.Buffer
	e := json.NewEncoder(&text)
	e.SetEscapeHTML(false)
	if err := e.Encode(body); err != nil {
		panic(fmt.Sprintf("mqtt: encoding %T: %v", body, err))
	}
	return bytes.TrimSuffix(text.Bytes(), []byte{'\n'})
}

// Limits of direct gets. The answers that are on their way take at most fetchesMax × fetchBytes, and one message each.
const (
	fetchBytes = 512 << 10
	fetchesMax = 64
)

// fetch reads messages from a stream. each gets them in order, with their stored subjects; they are borrowed.
// done gets the number of matching messages behind them.
func (b *Broker) fetch(stream string, r api.MsgGetRequest, each func(seq uint64, m *message.Message), done func(pending uint64, err error)) {
	b.fetches++
	r.MaxBytes = cmp.Or(r.MaxBytes, fetchBytes)
	previous, kind := uint64(0), sessionRequest
	if stream == b.streams.sessions.name {
		kind = syncRequest
	}
	b.ask([]byte(b.settings.APIPrefix+"DIRECT.GET."+stream), nil, encoded(&r), request{kind: kind, handle: func(m *message.Message, err error) error {
		pending := uint64(0)
		if err == nil {
			status, text := codec.HeaderStatus(m.Header)
			switch string(status) {
			case "":
				// Messages may be lost when a link to another server breaks (I6).
				seq, before, subject := origin(m.Header)
				if seq > previous && (before == previous || previous == 0 && before < max(r.Seq, 1) || r.MultiLast != nil) {
					previous, m.Subject = seq, subject
					each(seq, m)
					return errMore
				}
				if seq != 0 && seq <= previous { // the answer to a second attempt
					return errMore
				}
				err = errAnswer
			case "204":
				if pending = headerNumber(m.Header, "Nats-Num-Pending"); headerNumber(m.Header, "Nats-Last-Sequence") != previous {
					pending++
				}
			case "404":
			default:
				err = fmt.Errorf("direct get: %s %s", status, text)
			}
		}
		b.fetches--
		done(pending, err)
		return err
	}})
}

// origin reads the lines that JetStream adds to a stored message. before is the sequence of the previous message.
// The last line of each name counts, because the stored header may contain the same names.
func origin(header []byte) (seq, before uint64, subject []byte) {
	for lines := codec.Headers(header); ; {
		key, value, ok := lines.Next()
		if !ok {
			return seq, before, subject
		}
		switch string(key) {
		case "Nats-Sequence":
			seq = leadingNumber(value)
		case "Nats-Last-Sequence":
			before = leadingNumber(value)
		case "Nats-Subject":
			subject = value
		}
	}
}

// mayFetch reports whether s may start a direct get now. Otherwise s is touched when its turn has come.
func (b *Broker) mayFetch(s *session) bool {
	if b.fetches < fetchesMax && !b.full() {
		return true
	}
	if !s.starved {
		s.starved = true
		b.starved = append(b.starved, s)
	}
	return false
}

func (b *Broker) feedStarved() {
	for len(b.starved) > 0 && b.fetches < fetchesMax && !b.full() {
		s := b.starved[0]
		b.starved[0], b.starved = nil, b.starved[1:]
		s.starved = false
		b.pump(s)
	}
}

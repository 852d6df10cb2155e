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
	heardAt  int64 // time of its last answer; it stays when the request is finished
	size     int   // counts in requests.writing
	slot     int
	// shared means that the streams of other domains may answer, too.
	shared bool
	fetch  bool // a direct get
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
	syncRequest                       // directory.sync, and the records of leases
	lookupRequest                     // streams.open
)

// requests holds the open requests in the order of their ids, which is also the order of their deadlines.
//
// A busy JetStream is not an absent one. While answers to earlier requests arrive, a request only waits in line. So its time
// counts from the last answer to it or to an earlier one. Answers to later requests do not keep a lost one open.
//
// Requests use a few reply subjects again and again, because the server caches the receivers of each subject. A slot is free
// after its last answer. If another answer may still come, for example after a timeout, the slot gets a new subject first.
type requests struct {
	*env
	broker    *Broker
	directory *directory
	streams   *streams

	open  []request
	head  int    // the requests before this index are finished
	first uint64 // id of open[0]
	slots []slot
	free  []int
	inbox string // precedes round × slotsMax + index of a slot in its subject
	reply []byte

	writing  int   // bytes of writes without an answer
	fetches  int   // direct gets without their last answer
	needed   int   // open requests of the kind sessionRequest
	movedAt  int64 // latest heardAt of the requests before head
	repeatAt int64 // no request is sent again before this time; 0: none is
}

// slot is a reply subject.
type slot struct {
	request uint64 // 0: free
	round   uint64
}

const inboxPrefix = "$MQTT.JSA."

// slotsMax is more than the requests that ShareMax and the connections of a server can cause.
const slotsMax = 1 << 24

func (rq *requests) deadline() int64 {
	if rq.head == len(rq.open) {
		return 0
	}
	q := &rq.open[rq.head]
	return max(q.deadline, max(rq.movedAt, q.heardAt)+int64(rq.settings.Timeout))
}

// next returns the id that the next request gets.
func (rq *requests) next() uint64 { return rq.first + uint64(len(rq.open)) }

// add gives q a slot, and returns its reply subject. The subject is valid until the next call.
func (rq *requests) add(q *request) []byte {
	if len(rq.free) == 0 {
		rq.free = append(rq.free, len(rq.slots))
		rq.slots = append(rq.slots, slot{})
	}
	q.slot = rq.free[len(rq.free)-1]
	rq.free = rq.free[:len(rq.free)-1]
	rq.slots[q.slot].request = rq.next()
	rq.open = append(rq.open, *q)
	if q.kind == sessionRequest {
		rq.needed++
	}
	return rq.replyOf(q.slot)
}

func (rq *requests) replyOf(slot int) []byte {
	rq.reply = codec.AppendUint(append(rq.reply[:0], rq.inbox...), rq.slots[slot].round*slotsMax+uint64(slot))
	return rq.reply
}

// find returns the id of the request with that last token in its reply subject, or 0.
func (rq *requests) find(token []byte) uint64 {
	n := leadingNumber(token)
	if i := int(n % slotsMax); i < len(rq.slots) && rq.slots[i].round == n/slotsMax {
		return rq.slots[i].request
	}
	return 0
}

// remove finishes a request. more means that further answers may come.
func (rq *requests) remove(id uint64, more bool) {
	q := &rq.open[id-rq.first]
	if q.kind == sessionRequest {
		rq.needed--
	}
	rq.slots[q.slot].request = 0
	rq.free = append(rq.free, q.slot)
	if more {
		rq.slots[q.slot].round++
	}
	for *q = (request{heardAt: q.heardAt}); rq.head < len(rq.open) && rq.open[rq.head].deadline == 0; {
		rq.movedAt = max(rq.movedAt, rq.open[rq.head].heardAt)
		rq.head++
	}
	if rq.head > len(rq.open)/2 {
		n := copy(rq.open, rq.open[rq.head:])
		clear(rq.open[n:])
		rq.open = rq.open[:n]
		rq.first += uint64(rq.head)
		rq.head = 0
	}
	if len(rq.open) == 0 && cap(rq.open) > requestsKept {
		rq.open = nil
	}
}

// ask publishes a request. Its parts are borrowed.
func (rq *requests) ask(subject, header, payload []byte, q request) {
	q.size += len(payload)
	if !rq.settings.Linked {
		reply, id := rq.register(&q)
		rq.publish(subject, reply, header, payload, id)
		return
	}
	m := (&message.Message{Subject: subject, Header: header, Payload: payload}).Clone()
	q.again = &repetition{send: func(reply []byte, id uint64) { rq.attempt(m.Subject, reply, m.Header, m.Payload, id) }}
	rq.start(q)
}

// start makes the first attempt of a request with a repetition.
func (rq *requests) start(q request) {
	q.again.until = rq.now.Nanos + int64(repeatTime)
	rq.repeatIn(q.again, silenceDelay)
	q.again.send(rq.register(&q))
}

// register opens a request. The reply subject is valid until the next request.
func (rq *requests) register(q *request) (reply []byte, id uint64) {
	if rq.inbox == "" {
		rq.inbox = inboxPrefix + rq.boot + "."
		rq.first = 1
		rq.host.Listen(rq.inbox + "*")
	}
	id = rq.next()
	q.deadline = rq.now.Nanos + int64(rq.settings.Timeout)
	q.size += requestCost
	rq.writing += q.size
	return rq.add(q), id
}

// requestsKept bounds the requests for which an idle broker keeps memory.
const requestsKept = 4096

// requestCost is the memory of a request without its payload, in bytes.
const requestCost = 256

// Receive takes a message on a subject of Host.Listen. m is borrowed.
func (b *Broker) Receive(m *message.Message) {
	if token, ok := cutPrefix(m.Subject, b.requests.inbox); ok {
		if unserved(m) {
			b.Unreached(b.requests.find(token))
		} else {
			b.requests.answered(b.requests.find(token), m, nil)
		}
	} else if key, ok := cutPrefix(m.Subject, b.streams.messages.republished); ok {
		b.pushed(key, m)
	} else if _, ok := cutPrefix(m.Subject, b.streams.sessions.republished); ok {
		b.directory.takeRepublished(m)
	} else if string(m.Subject) == b.directory.announcements {
		b.announced(m.Payload)
	} else if _, ok := cutPrefix(m.Subject, b.directory.announcements); ok {
		b.serveCall(m.Payload)
	} else if _, ok := cutPrefix(m.Subject, electedPrefix); ok {
		b.streams.elected()
	} else if _, ok := cutPrefix(m.Subject, createdPrefix); ok {
		b.streams.elected()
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
	b.streams.suspect()
	b.requests.answered(request, nil, errNoResponders)
}

func (rq *requests) expire() {
	for rq.deadline() != 0 && rq.deadline() <= rq.now.Nanos {
		rq.streams.suspect()
		rq.answered(rq.first+uint64(rq.head), nil, errTimeout)
	}
}

func (rq *requests) answered(id uint64, m *message.Message, err error) {
	if id < rq.first || id >= rq.next() || rq.open[id-rq.first].deadline == 0 {
		return
	}
	q := rq.open[id-rq.first]
	if q.again != nil && q.passes(m, err) && rq.repeatIn(q.again, refusalDelay) {
		return
	}
	if m != nil {
		rq.directory.failure = nil
		rq.open[id-rq.first].heardAt = rq.now.Nanos
	}
	if q.handle != nil {
		if err = q.handle(m, err); err == errMore {
			return
		}
	} else if q.shared && err == nil && domainOf(m.Payload) != rq.streams.domain {
		return
	} else {
		var seq uint64
		seq, err = storedAt(m, err)
		if q.stored != nil {
			q.stored(seq, err)
		} else {
			rq.broker.entryStored(&q.written, seq, err)
		}
	}
	rq.writing -= q.size
	rq.remove(id, err != nil || q.shared || (q.again != nil && q.again.count > 0))
}

// write stores a message, and calls done with its sequence.
func (rq *requests) write(subject, header, payload []byte, done func(seq uint64, err error)) {
	rq.ask(subject, header, payload, request{stored: done})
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
func (rq *requests) call(endpoint string, body any, done func(answer []byte, err error)) {
	rq.callAs(sessionRequest, endpoint, body, done)
}

func (rq *requests) callAs(kind requestKind, endpoint string, body any, done func(answer []byte, err error)) {
	rq.ask([]byte(rq.settings.APIPrefix+endpoint), nil, encoded(body), request{kind: kind, handle: func(m *message.Message, err error) error {
		var answer []byte
		if err == nil {
			answer = m.Payload
			err = apiError(m.Payload)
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

// fetchesMax bounds the direct gets. The answers that are on their way take about Settings.Share, and one message each.
const fetchesMax = 64

func (e *env) fetchBytes() int { return max(e.share()/fetchesMax, 32<<10) }

// fetch reads messages from a stream. each gets them in order, with their stored subjects; they are borrowed.
// done gets the number of matching messages behind them.
func (rq *requests) fetch(stream string, r api.MsgGetRequest, each func(seq uint64, m *message.Message),
	done func(pending uint64, err error)) {
	rq.fetches++
	r.MaxBytes = cmp.Or(r.MaxBytes, rq.fetchBytes())
	previous := uint64(0)
	kind := sessionRequest
	if stream == rq.streams.sessions.name {
		kind = syncRequest
	}
	rq.ask([]byte(rq.settings.APIPrefix+"DIRECT.GET."+stream), nil, encoded(&r),
		request{kind: kind, fetch: true, handle: func(m *message.Message, err error) error {
			pending := uint64(0)
			if err == nil {
				status, text := codec.HeaderStatus(m.Header)
				switch string(status) {
				case "":
					// Messages may be lost when a link to another server breaks (I6).
					seq, before, subject := origin(m.Header)
					if seq > previous && (before == previous || (previous == 0 && before < max(r.Seq, 1)) || r.MultiLast != nil) {
						previous = seq
						m.Subject = subject
						each(seq, m)
						return errMore
					}
					if seq != 0 && seq <= previous { // the answer to a second attempt
						return errMore
					}
					err = errAnswer
				case "204":
					pending = headerNumber(m.Header, "Nats-Num-Pending")
					if headerNumber(m.Header, "Nats-Last-Sequence") != previous {
						pending++
					}
				case "404":
				default:
					err = fmt.Errorf("direct get: %s %s", status, text)
				}
			}
			rq.fetches--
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

package broker

import (
	"bytes"
	"errors"
	"slices"
	"time"

	"peregrine/codec"
	"peregrine/internal/protocols/mqtt/message"
	"peregrine/jetstream/api"
)

// On a server with links, an election or a broken link can lose a request or its answer. So the broker sends a request again
// until its deadline. All attempts have the same reply subject, and the first answer counts. Each request must have
// the same effect when it arrives twice.

// repetition is the state of a request that may be sent again.
type repetition struct {
	send  func(reply []byte, request uint64)
	at    int64 // of the next attempt; 0: never
	until int64
	count int // of the attempts after the first one
}

const (
	// silenceDelay is the time without an answer after which a request is sent again. Later attempts wait twice as long.
	silenceDelay = time.Second
	// refusalDelay is the time after an answer that JetStream is not ready.
	refusalDelay = 100 * time.Millisecond
	// repeatTime bounds the attempts, so that the stream still knows the message id of the first one.
	repeatTime = time.Minute
)

// repeatIn schedules the next attempt. It returns false if there is none.
func (rq *requests) repeatIn(a *repetition, d time.Duration) bool {
	if a.at = rq.now.Nanos + int64(d); a.at > a.until {
		a.at = 0
	}
	rq.repeatAt = earlier(rq.repeatAt, a.at)
	return a.at != 0
}

// repeat sends the requests again that are due. With all, it does not wait for their time.
func (rq *requests) repeat(all bool) {
	if rq.repeatAt == 0 || (!all && rq.repeatAt > rq.now.Nanos) {
		return
	}
	rq.repeatAt = 0
	for i, movedAt := rq.head, rq.movedAt; i < len(rq.open); i++ {
		movedAt = max(movedAt, rq.open[i].heardAt)
		switch a := rq.open[i].again; {
		case a == nil || a.at == 0:
		case !all && rq.open[i].fetch && max(a.at, rq.now.Nanos) < movedAt+int64(silenceDelay): // a second answer would lengthen the line
			rq.repeatIn(a, time.Duration(movedAt-rq.now.Nanos)+silenceDelay)
		case all || a.at <= rq.now.Nanos:
			a.count++
			a.send(rq.replyOf(rq.open[i].slot), rq.first+uint64(i))
			rq.repeatIn(a, 2*silenceDelay)
		default:
			rq.repeatAt = earlier(rq.repeatAt, a.at)
		}
	}
	if rq.repeatAt != 0 { // the requests of a burst share one pass
		rq.repeatAt = max(rq.repeatAt, rq.now.Nanos+int64(refusalDelay/2))
	}
}

// abandon fails the open requests for streams that have gone.
func (rq *requests) abandon() {
	for id, end := rq.first+uint64(rq.head), rq.next(); id < end; id++ {
		if id >= rq.first && rq.open[id-rq.first].kind != lookupRequest {
			rq.answered(id, nil, errGone)
		}
	}
}

// passingCodes are the errors of a stream that changes its leader or has too much work.
var passingCodes = [...]api.Code{
	api.ErrClusterNotAvail, api.ErrStreamOffline, api.ErrStreamTooManyRequests,
	api.ErrAtomicPublishIncompleteBatch, api.ErrAtomicPublishTooManyInflight,
}

// passes reports whether an answer says only that the request cannot be served at the moment.
func (q *request) passes(m *message.Message, err error) bool {
	switch {
	case q.kind == lookupRequest: // open has its own attempts
		return false
	case err != nil:
		return err == errNoResponders
	case len(m.Header) > 0 || !bytes.Contains(m.Payload, []byte(`"error"`)): // the answers to direct gets have headers
		return false
	}
	err = apiError(m.Payload)
	return slices.ContainsFunc(passingCodes[:], func(code api.Code) bool { return errors.Is(err, code) })
}

// unserved reports whether m is the status "no responders". A former leader answers so.
func unserved(m *message.Message) bool {
	if len(m.Payload) > 0 {
		return false
	}
	status, _ := codec.HeaderStatus(m.Header)
	return string(status) == "503"
}

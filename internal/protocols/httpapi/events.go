package httpapi

import (
	"bytes"
	"context"
	"errors"
	"net/http"
	"os"
	"sync"
	"time"

	"peregrine/codec"
)

const (
	// keepAlive is the longest time without bytes for the reader. Proxies close silent connections.
	keepAlive = 15 * time.Second
	// eventsFlush is the size in bytes from which gathered events are sent, unless memory has a hard limit.
	eventsFlush = 32 << 10
)

// streaming is an exchange whose response has no known end, with its session.
type streaming struct {
	*exchange
	pipe     *pipe
	reader   context.Context // its end interrupts the pipe
	detach   func() bool     // keeps it from doing that
	text     bool            // the data of an event is the payload itself
	begun    bool
	events   bool    // the response is server-sent events
	gathered *[]byte // nil: nothing
	flushAt  int     // size of gathered in bytes
	wroteAt  time.Time
}

var buffers = sync.Pool{New: func() any { return new([]byte) }}

// openEvents logs in for an exchange with events. The caller has to end the result.
func (x *exchange) openEvents() (*streaming, error) {
	format := x.query.Get("format")
	if format != "" && format != "json" && format != "text" {
		return nil, failf(http.StatusBadRequest, "format must be json or text")
	}
	s, err := x.openStreaming(x.settings.Cookies)
	if err == nil {
		s.text, s.events = format == "text", true
	} else if x.shouldReconnect(failureOf(err)) {
		panic(http.ErrAbortHandler) // an EventSource tries again after a broken connection, but never after a status
	}
	return s, err
}

// shouldReconnect reports whether a reader of events must try again after the failure.
func (x *exchange) shouldReconnect(f *failure) bool {
	switch {
	case x.api.leaving.Load(), f.Description == LoginUnavailable:
		return true
	case x.r.Header.Get(lastEventHeader) != "":
		return f.Code >= http.StatusInternalServerError
	}
	return x.refusesEventSource(f)
}

// refusesEventSource reports whether the failure is a lack of memory, and the reader may be an EventSource without an id.
func (x *exchange) refusesEventSource(f *failure) bool {
	isFull := f == errResponseMemory || f == errNoSession || f.ErrCode == codeNoResources
	return isFull && x.r.Header.Get("Accept") == "text/event-stream"
}

func (x *exchange) openStreaming(cookies Cookies) (*streaming, error) {
	p, err := x.openPipe(cookies)
	if err != nil {
		return nil, err
	}
	s := &streaming{exchange: x, pipe: p, reader: x.ctx, flushAt: eventsFlush}
	if !s.reserveBuffers() {
		p.Close()
		return nil, errResponseMemory
	}
	s.detach = context.AfterFunc(x.ctx, p.interrupt)
	return s, nil
}

// headOnly reports whether the client wants only the status and the headers.
func (s *streaming) headOnly() bool { return s.r.Method == http.MethodHead }

// begin sends the status, once.
func (s *streaming) begin() {
	if s.begun {
		return
	}
	s.begun = true
	s.wroteAt = time.Now()
	if !s.events {
		s.setType(typeJSON)
		s.status(http.StatusOK)
		return
	}
	s.setType("text/event-stream")
	s.w.Header().Set("X-Accel-Buffering", "no") // for nginx
	s.status(http.StatusOK)
	s.api.openEvents.Add(1)
	s.add("retry: 500\n\n")
	// From here on, only the end of the input tells that the reader has left. A member of a queue group must leave at once.
	s.detach()
	s.reader = s.r.Context()
	s.detach = context.AfterFunc(s.reader, s.pipe.interrupt)
}

// end closes the session. It returns the error for the response if that has not begun.
func (s *streaming) end(why error) error {
	if why == nil {
		s.begin() // for HEAD
	}
	s.detach()
	s.pipe.Close()
	switch {
	case !s.begun && s.events && s.refusesEventSource(failureOf(why)):
		panic(http.ErrAbortHandler)
	case !s.begun:
		return why
	case s.events:
		s.api.openEvents.Add(-1)
		if why != nil && s.reader.Err() != nil {
			s.hangUp() // a reader with a half-closed connection must not take the events for complete
		} else if f := failureOf(why); f != errSessionEnded {
			s.event("end", "", f.body())
		}
	case why != nil:
		panic(http.ErrAbortHandler) // a list that is cut must not look complete
	}
	if s.flush() == nil { // net/http has yet to write the end of the response
		_ = http.NewResponseController(s.w).SetWriteDeadline(time.Now().Add(s.settings.WriteDeadline))
	}
	return nil
}

func (s *streaming) buffer() *[]byte {
	if s.gathered == nil {
		s.gathered = buffers.Get().(*[]byte)
	}
	return s.gathered
}

func (s *streaming) add(text string) {
	b := s.buffer()
	*b = append(*b, text...)
}

func (s *streaming) event(name, id string, data []byte) {
	b := s.buffer()
	*b = appendEvent(*b, name, id, data)
}

// appendEvent appends an event. Each line of data gets a field of its own, so data cannot end the event or add a field (I3).
func appendEvent(b []byte, name, id string, data []byte) []byte {
	b = append(append(append(b, "event: "...), name...), '\n')
	if id != "" {
		b = append(append(append(b, "id: "...), id...), '\n')
	}
	for {
		end := bytes.IndexAny(data, "\r\n")
		if end < 0 {
			return append(append(append(b, "data: "...), data...), "\n\n"...)
		}
		b = append(append(append(b, "data: "...), data[:end]...), '\n')
		if bytes.HasPrefix(data[end:], []byte("\r\n")) {
			end++
		}
		data = data[end+1:]
	}
}

// messageEvent is the data of an event msg.
type messageEvent struct {
	Subject   string              `json:"subject"`
	Reply     string              `json:"reply,omitempty"`
	Header    map[string][]string `json:"header,omitempty"`
	Data      []byte              `json:"data"`
	Sequence  uint64              `json:"seq,omitempty"`
	Time      time.Time           `json:"time,omitzero"`
	Key       string              `json:"key,omitempty"`
	Revision  uint64              `json:"revision,omitempty"`
	Operation string              `json:"operation,omitempty"`
}

// message adds the event for a frame. e has the members that the frame does not tell.
func (s *streaming) message(f *codec.Frame, id string, e messageEvent) error {
	data, size := s.eventData(f, e)
	if !s.exceedsBuffers(size) {
		s.event("msg", id, data)
		return nil
	}
	if err := s.flush(); err != nil {
		return err
	}
	release, ok := s.reserveExpanded(size)
	if !ok {
		return s.reader.Err()
	}
	defer release()
	data, _ = s.eventData(f, e) // the first copy had no reservation for a wait
	s.event("msg", id, data)
	return s.flush()
}

// eventData returns the data of a frame's event, and at least its size after appendEvent has split it into lines.
func (s *streaming) eventData(f *codec.Frame, e messageEvent) (data []byte, size int) {
	if s.text {
		data = f.Body()
		breaks := bytes.Count(data, []byte("\n")) + bytes.Count(data, []byte("\r"))
		return data, len(data) + breaks*len("data: ")
	}
	e.Subject = string(f.Subject)
	e.Header = headerMap(f.Header())
	e.Data = append([]byte{}, f.Body()...)
	data = encode(&e)
	return data, len(data)
}

var errReaderGone = errors.New("the reader has gone")

// flush sends what is gathered. A reader that does not take it within write_deadline is a slow consumer.
func (s *streaming) flush() error {
	b := s.gathered
	if b == nil {
		return nil
	}
	control := http.NewResponseController(s.w)
	s.gathered = nil
	s.wroteAt = time.Now()
	deadline := s.wroteAt.Add(s.settings.WriteDeadline)
	err := control.SetWriteDeadline(deadline)
	if err == nil {
		_, err = s.w.Write(*b)
	}
	if err == nil {
		err = errors.Join(control.Flush(), control.SetWriteDeadline(time.Time{})) // HTTP/2 would end an idle stream at the deadline
	}
	if *b = (*b)[:0]; cap(*b) <= 2*s.flushAt {
		buffers.Put(b)
	}
	if err == nil {
		return nil
	}
	if errors.Is(err, os.ErrDeadlineExceeded) || time.Now().After(deadline) {
		s.pipe.CloseSlow()
	}
	return errReaderGone
}

// next returns the next frame of the session; nil when until has come. A zero until is never. Meanwhile it sends the gathered
// events, and comments to keep the connection.
func (s *streaming) next(until time.Time) (*codec.Frame, error) {
	deadline := func() time.Time {
		if at := s.wroteAt.Add(keepAlive); s.begun && s.events && (until.IsZero() || at.Before(until)) {
			return at
		}
		return until
	}
	for {
		if s.gathered != nil && len(*s.gathered) >= s.flushAt {
			if err := s.flush(); err != nil {
				return nil, err
			}
		}
		f, err := s.pipe.nextUntil(s.reader, deadline, s.flush)
		if f != nil || err != nil || (!until.IsZero() && !time.Now().Before(until)) {
			return f, err
		}
		s.add(":\n\n")
	}
}

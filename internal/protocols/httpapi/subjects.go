package httpapi

import (
	"cmp"
	"net/http"
	"time"

	"peregrine/codec"
)

// Times for the answer to a request.
const (
	answerTimeout    = 5 * time.Second
	answerTimeoutMax = 2 * time.Minute
)

// publish serves PUT on a subject, and POST with wait=false.
func (x *exchange) publish(subject string) error {
	reply := x.query.Get("reply")
	if err := cmp.Or(checkLiteral("subject", subject), x.checkLength(subject, reply)); err != nil {
		return err
	}
	if x.query.Has("reply") {
		if err := checkLiteral("reply subject", reply); err != nil {
			return err
		}
	}
	m, err := x.readMessage()
	if err != nil {
		return err
	}
	m.subject, m.reply = subject, reply
	x.identify(&m)
	if err := x.call(func(c *caller) error { return c.publish(x.ctx, &m) }); err != nil {
		return err
	}
	x.status(http.StatusNoContent)
	return nil
}

// post serves POST on a subject. Senders of webhooks know no other method, so it can also be a plain publish.
func (x *exchange) post(subject string) error {
	switch wait := x.query.Get("wait"); {
	case wait == "false" && x.query.Has("timeout"):
		return failf(http.StatusBadRequest, "timeout has no effect with wait=false")
	case wait == "false":
		return x.publish(subject)
	case wait != "true" && x.query.Has("wait"):
		return failf(http.StatusBadRequest, "wait must be true or false")
	case x.query.Has("reply"):
		return failf(http.StatusBadRequest, "reply needs wait=false, because a request has a reply subject of its own")
	}
	return x.request(subject)
}

// request responds with the first answer to a message.
func (x *exchange) request(subject string) error {
	timeout := answerTimeout
	if x.query.Has("timeout") {
		var err error
		if timeout, err = time.ParseDuration(x.query.Get("timeout")); err != nil || timeout <= 0 || timeout > answerTimeoutMax {
			return failf(http.StatusBadRequest, "timeout must be a duration such as 500ms or 10s, up to %v", answerTimeoutMax)
		}
	}
	if err := checkLiteral("subject", subject); err != nil {
		return err
	}
	m, err := x.readMessage()
	if err != nil {
		return err
	}
	m.subject = subject
	x.identify(&m)
	if isPull(subject) {
		if err := checkPull(m.data); err != nil {
			return err
		}
		stop := x.endWithInput()
		defer stop()
	}
	answer, err := x.ask(m, timeout)
	if err != nil {
		return err
	}
	addHeaders(x.w.Header(), answer.header)
	if answer.reply != "" { // a pulled message, which may have any content
		x.w.Header().Set(subjectHeader, answer.subject)
		x.w.Header().Set(replyHeader, answer.reply)
	} else if f := failureIn(subject, answer); f != nil {
		return f
	}
	x.respond(http.StatusOK, typeBytes, answer.data)
	return nil
}

// ask sends a request as the client of the exchange.
func (x *exchange) ask(m message, timeout time.Duration) (answer *message, err error) {
	prefix, err := x.inbox()
	if err = cmp.Or(err, x.checkLength(m.subject, prefix)); err != nil {
		return nil, err
	}
	err = x.call(func(c *caller) (err error) {
		answer, err = c.request(x.ctx, m, prefix, timeout)
		return err
	})
	return answer, err
}

// subscribe serves GET on a subject.
func (x *exchange) subscribe(subject string) error {
	var queue []byte
	if x.query.Has("queue") {
		if queue = []byte(x.query.Get("queue")); !plain(string(queue)) {
			return failf(http.StatusBadRequest, "queue must be a name without blanks")
		}
	}
	if err := cmp.Or(checkFilter("subject", subject), x.checkLength(subject, string(queue)), x.checkSubscriber()); err != nil {
		return err
	}
	s, err := x.openEvents()
	if err != nil {
		return err
	}
	return s.end(s.relay(subject, queue))
}

// relay turns the messages of a subscription into events. The response begins when the subscription exists.
func (s *streaming) relay(subject string, queue []byte) error {
	if s.headOnly() && queue != nil { // a member would take messages from the others
		return nil
	}
	_, _ = s.pipe.Write(codec.AppendPing(codec.AppendSub(nil, []byte(subject), queue, []byte("1")))) // an error shows at the next read
	for {
		f, err := s.next(time.Time{})
		if err != nil || s.headOnly() {
			return err
		}
		s.begin()
		if !isMessage(f) {
			continue
		}
		if err := s.message(f, "", messageEvent{Reply: string(f.Reply)}); err != nil {
			return err
		}
	}
}

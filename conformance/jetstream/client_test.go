package jetstream

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"
)

// client asks one server, with headers that are sent byte for byte. One goroutine uses it.
type client struct {
	*wire
	t       testing.TB
	answers *box // to requests
	asked   int  // requests so far
}

// answerPrefix begins the reply subjects of requests.
const answerPrefix = "_INBOX.a."

// errSilent tells that nothing came.
var errSilent = errors.New("no answer")

func dial(t testing.TB, address, user string) *client {
	t.Helper()
	w, err := dialWire(address, user)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { w.conn.Close() })
	c := &client{wire: w, t: t}
	c.answers = w.subscribe(answerPrefix+"*", "")
	return c
}

func (c *client) sync() {
	c.t.Helper()
	if err := c.wire.sync(); err != nil {
		c.t.Fatal(err)
	}
}

// send publishes a message and returns the subject that its answers come to.
func (c *client) send(subject, header, body string) (inbox string) {
	c.asked++
	inbox = fmt.Sprint(answerPrefix, c.asked)
	c.publishBlock(subject, inbox, header, body)
	return inbox
}

// request sends a message and returns the first answer, or errSilent after the given time.
func (c *client) request(subject, header, body string, wait time.Duration) (*frame, error) {
	c.t.Helper()
	inbox := c.send(subject, header, body)
	for end := time.Now().Add(wait); ; {
		m, err := next(c.answers, time.Until(end))
		// A message that a stream has sent keeps its subject.
		if err != nil || m.subject == inbox || !strings.HasPrefix(m.subject, "_INBOX.") {
			return m, err
		}
	}
}

// next returns the next message of a subscription.
func next(b *box, wait time.Duration) (*frame, error) {
	timer := time.NewTimer(wait)
	defer timer.Stop()
	select {
	case f := <-b.frames:
		return &f, nil
	case <-timer.C:
		return nil, errSilent
	}
}
